//! The savings of the pull-through cache, and the tags that only it still has.

use maud::{Markup, html};
use zot_cluster::CacheTraffic;

use crate::format;

/// The traffic from each upstream, beside that to clients.
pub(super) fn savings(traffic: &[CacheTraffic]) -> Markup {
    html! {
        @if !traffic.is_empty() {
            h2 id="savings" { "Cache savings" }
            div.wide {
                table.stack {
                    thead { tr { th { "Registry" } th { "To clients" } th { "From upstream" } th { "Saved" } th { "Client requests" } th { "Upstream requests" } } }
                    tbody {
                        @for traffic in traffic {
                            tr {
                                td.name { (traffic.name) }
                                td { (format::size(traffic.served_bytes)) span.narrow-only { " to clients" } }
                                td { (format::size(traffic.upstream_bytes)) span.narrow-only { " from upstream" } }
                                td.added { span.narrow-only { "saved " } (saved(traffic)) }
                                td { (format::number(traffic.served_requests)) span.narrow-only { " client requests" } }
                                td { (format::number(traffic.upstream_requests)) span.narrow-only { " upstream requests" } }
                            }
                        }
                    }
                }
            }
            p.quiet { "Since each process started." }
        }
    }
}

/// The bytes that did not come from the upstream, and their share of those that clients got.
fn saved(traffic: &CacheTraffic) -> String {
    match traffic.served_bytes.saturating_sub(traffic.upstream_bytes) {
        0 => "nothing yet".to_owned(),
        saved => {
            let percent = u128::from(saved) * 100 / u128::from(traffic.served_bytes);
            format!("{} ({percent} %)", format::size(saved))
        }
    }
}

/// The cached tags that clients still pull although their upstream no longer has them.
pub(super) fn deleted_upstream(tags: &[&String]) -> Markup {
    html! {
        @if !tags.is_empty() {
            div.notice.doubtful {
                h2 id="deleted-upstream" { "Tags deleted upstream" }
                p { "Clients still get the cached images of these tags. Their publisher may have withdrawn them." }
                ul { @for tag in tags { li { code { (tag) } } } }
            }
        }
    }
}
