//! Current problems, and storage usage.

use maud::{Markup, html};
use zot_cluster::{LimitedSpace, MemberState};

use crate::{format, storage_overview::StorageOverview};

/// The share of a space from which it counts as full, in percent.
const FULL: u64 = 90;

/// The problems that administrators should look at, or that there are none.
pub(super) fn problems(overview: &StorageOverview, now_unix_ms: i64) -> Markup {
    let mut problems: Vec<Markup> = Vec::new();
    if let Some(status) = &overview.status {
        if status.leader.is_none() {
            problems.push(html! { "The cluster has no leader: a quorum of nodes must be up and reach each other." });
        }
        for member in status.view.members.iter().filter(|member| member.state == MemberState::Down)
        {
            problems.push(html! { strong { (member.name) } " is down." });
        }
    }
    for (_, run) in overview.jobs().iter().filter(|(_, run)| run.has_failed) {
        problems.push(html! {
            strong { (run.name) } " is failing"
            @if run.failing_since_unix_ms > 0 { ", first failed " (format::ago(run.failing_since_unix_ms.cast_signed(), now_unix_ms)) }
            @if !run.result.is_empty() && run.result != "failed" { ": " (format::message(&run.result)) }
        });
    }
    for upstream in overview.upstreams().iter().filter(|upstream| upstream.failed > 0) {
        problems.push(html! { (format::count(upstream.failed, "sync", "syncs")) " from " strong { (upstream.name) } " failed: " (format::message(&upstream.failure)) });
    }
    for site in overview.replication().iter().filter(|site| !site.failure.is_empty()) {
        problems.push(
            html! { "Replication with " strong { (site.name) } " is failing: " (format::message(&site.failure)) },
        );
    }
    for (member, space) in overview.spaces().iter().filter(|(_, space)| percent(space) >= FULL) {
        problems.push(html! { strong { (space.name) } " is " (percent(space)) " % full" @if !member.is_empty() { " on " (member) } "." });
    }
    html! {
        @if problems.is_empty() {
            p.notice.added role="status" { "No problems." }
        } @else {
            div.notice.removed role="status" {
                p { strong { (format::count(problems.len() as u64, "problem", "problems")) } }
                ul.plain { @for problem in problems { li { (problem) } } }
            }
        }
    }
}

/// The disks and quotas with their usage.
pub(super) fn spaces(spaces: &[(String, LimitedSpace)]) -> Markup {
    html! {
        @if !spaces.is_empty() {
            h2 id="space" { "Storage usage" }
            div.wide {
                table.stack {
                    thead { tr { th { "Disk or quota" } th { "Used" } th { "Limit" } th { span.unseen { "Share" } } } }
                    tbody {
                        @for (member, space) in spaces {
                            tr {
                                td.name { @if !member.is_empty() { (member) ": " } (space.name) @if space.is_quota { " " span.badge { "quota" } } }
                                td { @match space.used { Some(used) => (format::size(used)), None => "not counted yet" } }
                                td { span.narrow-only { "of " } (format::size(space.limit)) }
                                td { meter min="0" max="100" high=(FULL) value=(percent(space)) { (percent(space)) " %" } " " (percent(space)) " %" }
                            }
                        }
                    }
                }
            }
            @if spaces.iter().any(|(_, space)| space.is_quota) { p.quiet { "A quota counts each layer once, and deleted images until garbage collection removes them. Of the projects, only the fullest are listed." } }
        }
    }
}

fn percent(space: &LimitedSpace) -> u64 {
    let used = u128::from(space.used.unwrap_or_default()) * 100;
    u64::try_from(used / u128::from(space.limit.max(1))).unwrap_or(u64::MAX)
}
