//! The garbage collection forecast with its retention policies, and the sync status.

use maud::{Markup, html};
use zot_cluster::{AppliedPolicy, RemovalForecast, RepositoryRemovals, UpstreamActivity};
use zot_contract::HELD_UNTIL_CONFIRMED_UNIX_MS;

use super::time_left;
use crate::{format, link};

/// The content that garbage collection and retention are going to remove.
pub(super) fn removals(forecast: Option<&RemovalForecast>, now_unix_ms: i64) -> Markup {
    html! {
        h2 id="removals" { "Garbage collection forecast" }
        @match forecast {
            None => p { "The forecast is being computed. If " code { "storage.gc" } " is false, nothing is removed." },
            Some(forecast) => {
                p { (summary(forecast, now_unix_ms)) }
                @if !forecast.largest.is_empty() { (largest(forecast, now_unix_ms)) }
                (policies(&forecast.policies))
            }
        }
    }
}

/// How much goes, and when.
fn summary(forecast: &RemovalForecast, now_unix_ms: i64) -> Markup {
    let all = &forecast.all;
    html! {
        @if all.tags + all.content == 0 {
            @if forecast.is_whole { "Nothing to remove. " } @else { "Not all repositories were examined. Those that were have nothing to remove. " }
        } @else {
            @if !forecast.is_whole { "At least " }
            strong { (format::size(all.bytes)) } " will be freed: "
            @if all.tags > 0 { (format::count(all.tags, "tag that", "tags that")) " no policy keeps" }
            @if all.tags > 0 && all.content > 0 { ", and " }
            @if all.content > 0 { (format::count(all.content, "manifest or layer", "manifests and layers")) " that nothing references" }
            ". "
        }
        @if forecast.is_dry_run { strong { "Nothing is removed, because " code { "retention.dryRun" } " is set. " } }
        @else if forecast.next_run_unix_ms > 0 { "The next run begins " (time_left(forecast.next_run_unix_ms, now_unix_ms)) ". " }
        span.quiet { "Computed " (format::ago(forecast.made_unix_ms.cast_signed(), now_unix_ms)) "." }
    }
}

/// The repositories that lose most.
fn largest(forecast: &RemovalForecast, now_unix_ms: i64) -> Markup {
    let further =
        |removals: &RepositoryRemovals| removals.tags.saturating_sub(removals.named.len() as u64);
    html! {
        div.wide {
            table.stack {
                thead { tr { th { "Repository" } th { "Tags" } th { "Manifests and layers" } th { "Size" } th { "When" } } }
                tbody {
                    @for removals in &forecast.largest {
                        tr {
                            td.name { a href=(link::repository(&removals.repository)) { (removals.repository) } }
                            td.long {
                                (removals.named.join(", "))
                                @if further(removals) > 0 { @if !removals.named.is_empty() { " and " } (format::number(further(removals))) " more" }
                            }
                            td { @if removals.content > 0 { (format::number(removals.content)) span.narrow-only { " manifests and layers" } } }
                            td { (format::size(removals.bytes)) }
                            td {
                                @if removals.held_until_unix_ms == HELD_UNTIL_CONFIRMED_UNIX_MS {
                                    span title="A rule has a fault. Correct it, or confirm it with: zot retention confirm" { "held until confirmed" }
                                } @else if removals.held_until_unix_ms > 0 {
                                    span title="The policy may be wrong. Confirm it with: zot retention confirm" { "held, removed " (time_left(removals.held_until_unix_ms, now_unix_ms)) }
                                } @else if forecast.is_dry_run { "never" } @else { "next run" }
                            }
                        }
                    }
                }
            }
        }
        p.quiet { code { "zot gc plan" } " and " code { "zot retention plan" } " list everything that will be removed, and why." }
    }
}

/// The policies of retention with their effect.
fn policies(policies: &[AppliedPolicy]) -> Markup {
    html! {
        h3 id="retention" { "Retention policies" }
        @if policies.is_empty() { p { "There are none, so all tags are kept." } }
        @else {
            div.wide {
                table.stack {
                    thead { tr { th { "Pattern" } th { "Rules" } th { "Repositories" } th { "Tags kept" } th { "Tags removed" } } }
                    tbody {
                        @for policy in policies {
                            tr {
                                td.name { code { (policy.repositories) } }
                                td.long { @for rule in &policy.rules { div { (rule) } } }
                                td { (format::number(policy.matching)) span.narrow-only { @if policy.matching == 1 { " repository" } @else { " repositories" } } }
                                td { (format::number(policy.kept)) span.narrow-only { " tags kept" } }
                                td { (format::number(policy.removed)) span.narrow-only { " removed" } }
                            }
                        }
                    }
                }
            }
            p.quiet { "The first policy that matches a repository applies. Tags of other repositories are kept. These counts include the tags of signatures and attestations, which repository pages leave out." }
        }
    }
}

/// The sync status of upstreams.
pub(super) fn copies(upstreams: &[UpstreamActivity], now_unix_ms: i64) -> Markup {
    html! {
        @if !upstreams.is_empty() {
            h2 { "Upstream registries" }
            div.wide {
                table.stack {
                    thead { tr { th { "Registry" } th { "Repositories" } th { "Synced" } th { "Next sync" } th { "Requests left" } th { "State" } } }
                    tbody {
                        @for upstream in upstreams {
                            tr {
                                td.name { (upstream.name) }
                                // These count scheduled sync only.
                                @let is_synced = upstream.next_unix_ms.is_some() || upstream.repositories + upstream.bytes > 0;
                                td { @if is_synced { (format::number(upstream.repositories)) span.narrow-only { " repositories" } } }
                                td { @if is_synced { (format::size(upstream.bytes)) span.narrow-only { " synced" } } }
                                td { @match upstream.next_unix_ms { Some(next) => (time_left(next, now_unix_ms)), None => "on demand" } }
                                td { span.narrow-only { "requests left: " } @match upstream.requests_left { Some(left) => (format::number(left)), None => "unknown" } }
                                td.long {
                                    @if upstream.running > 0 { (upstream.running) " are syncing. " }
                                    @if upstream.failed > 0 { span.error { (upstream.failed) " failed: " (upstream.failure) } }
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}
