//! The Operations page for administrators: problems, storage usage, and running and scheduled jobs.

mod cache;
mod changes;
mod consumers;
mod cooldown;
mod health;
mod members;
mod plans;
mod replication;
mod trust;

use maud::{Markup, html};
use zot_admin::HealthFinding;
use zot_cluster::AuditedChange;

use crate::{format, frame::PageFrame, storage_overview::StorageOverview};

pub use consumers::{ConsumerKind, ConsumerUsage, TopConsumer};
pub use trust::TrustedKeyView;

/// The state of the registry, for administrators.
#[derive(Debug, Default)]
pub struct OperationsPage {
    /// The findings of `zot doctor`.
    pub findings: Vec<HealthFinding>,
    /// The processes that store images.
    pub overview: StorageOverview,
    /// The largest consumers of this gateway.
    pub consumers: Vec<TopConsumer>,
    /// What to call this gateway, if there may be others.
    pub gateway: Option<String>,
    /// The keys and certificates whose signatures are trusted; nothing if signatures are not
    /// verified.
    pub keys: Option<Vec<TrustedKeyView>>,
    /// Recent entries in the audit logs of all gateways, newest first; nothing if there is no such
    /// log.
    pub changes: Option<Vec<AuditedChange>>,
    /// Whether the administrator may make changes. Otherwise the page has no buttons or forms.
    pub may_change: bool,
}

/// The Operations page.
pub fn operations(frame: &PageFrame, page: &OperationsPage) -> String {
    let OperationsPage { findings, overview, consumers, gateway, keys, changes, may_change } = page;
    let content = html! {
        h1 { "Operations" }
        div data-live="10" {
            (health::findings(findings))
            (cache::deleted_upstream(&overview.deleted_upstream()))
            (health::spaces(&overview.spaces()))
            @if let Some(status) = &overview.status { (members::cluster(overview, status)) }
            (replication::sites(&overview.replication(), frame.now_unix_ms))
            (jobs(overview, frame.now_unix_ms))
            (plans::removals(overview.forecast().as_ref(), frame.now_unix_ms))
            (cooldown::held_back(overview, frame.now_unix_ms, *may_change))
            (plans::copies(&overview.upstreams(), frame.now_unix_ms))
            (cache::savings(&overview.traffic()))
            (consumers::top_consumers(consumers, gateway.as_deref()))
            @if let Some(changes) = changes { (changes::last_changes(changes, frame.now_unix_ms)) }
        }
        @if let Some(keys) = keys { (trust::trusted_keys(frame, keys, *may_change)) }
    };
    frame.page("Operations", &content)
}

/// The jobs: those that failed first, then those that run, then the others in the order in which
/// they run next.
fn jobs(overview: &StorageOverview, now_unix_ms: i64) -> Markup {
    let mut jobs = overview.jobs();
    jobs.sort_by_key(|(_, run)| {
        (!run.has_failed, !run.is_running, run.next_unix_ms == 0, run.next_unix_ms)
    });
    html! {
        h2 id="jobs" { "Jobs" }
        @if jobs.is_empty() {
            p { "None has run yet." }
        } @else {
            div.wide {
                table.stack {
                    thead { tr { th { "Job" } @if overview.status.is_some() { th { "Member" } } th { "Last run" } th { "Next run" } th { "Result" } } }
                    tbody {
                        @for (node, run) in &jobs {
                            tr {
                                td.name { (run.name) @if run.is_running { " " span.badge.added { "running" } } }
                                @if overview.status.is_some() { td { (overview.name_of(*node)) } }
                                td {
                                    @if run.ended_unix_ms > 0 {
                                        (format::ago(run.ended_unix_ms.cast_signed(), now_unix_ms))
                                        @if run.took_ms > 0 { ", " (format::duration(run.took_ms)) }
                                    }
                                }
                                td { @if run.next_unix_ms > 0 && !run.is_running { span.narrow-only { "next run " } (time_left(run.next_unix_ms, now_unix_ms)) } }
                                td.long class=[run.has_failed.then_some("error")] { @if run.has_failed && run.result != "failed" { "failed: " } (format::message(&run.result)) }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// The time until something happens.
fn time_left(at_unix_ms: u64, now_unix_ms: i64) -> String {
    match at_unix_ms.cast_signed() - now_unix_ms {
        left if left <= 0 => "now".to_owned(),
        left @ ..60_000 => format!("in {} s", left / 1000),
        left => format!("in {}", format::duration(left.unsigned_abs())),
    }
}

#[cfg(test)]
mod tests {
    use zot_cluster::{BackgroundActivity, JobRun, LimitedSpace, UpstreamActivity};

    use super::*;

    fn shown(activity: BackgroundActivity) -> String {
        let jobs = activity.jobs.iter().filter_map(|run| HealthFinding::of_job(run, u64::MAX));
        let findings =
            jobs.chain(activity.spaces.iter().filter_map(HealthFinding::of_space)).collect();
        let page =
            OperationsPage { findings, overview: activity.into(), ..OperationsPage::default() };
        operations(&PageFrame::default(), &page)
    }

    #[test]
    fn names_and_reasons_are_text() {
        let upstream = UpstreamActivity {
            name: "<b>hub".to_owned(),
            failed: 1,
            failure: "<script>".to_owned(),
            ..Default::default()
        };
        let page = shown(BackgroundActivity { upstreams: vec![upstream], ..Default::default() });
        assert!(
            page.contains("&lt;b&gt;hub")
                && page.contains("&lt;script&gt;")
                && !page.contains("<b>hub")
        );
    }

    #[test]
    fn the_first_line_says_whether_all_is_well() {
        assert!(shown(BackgroundActivity::default()).contains("No problems"));
        let disk =
            LimitedSpace { name: "/data".to_owned(), is_quota: false, used: Some(95), limit: 100 };
        let job = JobRun {
            name: "sweep".to_owned(),
            has_failed: true,
            failing_since_unix_ms: 1,
            ..JobRun::default()
        };
        let page = shown(BackgroundActivity {
            jobs: vec![job],
            spaces: vec![disk],
            ..BackgroundActivity::default()
        });
        assert!(!page.contains("No problems"));
        assert!(page.contains("<strong>sweep</strong>") && page.contains("95 % full"), "{page}");
    }
}
