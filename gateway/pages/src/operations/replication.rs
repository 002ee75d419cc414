//! The status of replication to other sites and targets.

use maud::{Markup, html};
use zot_cluster::ReplicationActivity;

use crate::format;

/// The sites and targets, with what waits for each.
pub(super) fn sites(sites: &[ReplicationActivity], now_unix_ms: i64) -> Markup {
    let ago = |unix_ms: u64| format::ago(unix_ms.cast_signed(), now_unix_ms);
    html! {
        @if !sites.is_empty() {
            h2 id="replication" { "Replication" }
            div.wide {
                table.stack {
                    thead { tr { th { "Site" } th { "Direction" } th { "Pending" } th { "Last comparison" } th { "State" } } }
                    tbody {
                        @for site in sites {
                            tr {
                                td.name { (site.name) @if site.direction == "target" { " " span.badge { "target" } } }
                                td { @match site.direction.as_str() { "both" => "both ways", "receive" => "inbound", _ => "outbound" } }
                                td {
                                    @if site.waiting > 0 { (format::count(site.waiting, "change", "changes")) ", oldest from " (ago(site.waiting_since_unix_ms)) }
                                    @else { "nothing" span.narrow-only { " pending" } }
                                }
                                td { span.narrow-only { "compared " } @if site.compared_unix_ms > 0 { (ago(site.compared_unix_ms)) } @else { "not yet" } }
                                td.long {
                                    @if site.failure.is_empty() { "OK" } @else { span.error { (site.failure) } }
                                    @if site.conflicts > 0 { div { (format::count(site.conflicts, "conflict", "conflicts")) ", the last: " (site.last_conflict) } }
                                }
                            }
                        }
                    }
                }
            }
            p.quiet { code { "zot replication status" } " shows each repository." }
        }
    }
}
