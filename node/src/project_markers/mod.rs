//! Keeps the repositories of projects closed that the metadata has lost: the stores have a marker for
//! each project, and a marker without its project gets a placeholder. See `docs/design/projects.md`.

mod gate;
mod markers;
mod store;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use tokio::time::{Instant, timeout_at};
use zot_projects::{ProjectDirectory, ProjectSnapshot, placeholder_advice};
use zot_runtime::{
    schedule::{BoxError, Job, JobContext, JobReport, JobScope, JobTiming, JobTrigger, Scheduler},
    tasks::BackgroundTasks,
    telemetry::chain,
};

pub(crate) use self::{gate::MarkedRegistry, markers::ProjectMarkers};

/// The pause between two listings of the markers, and the pause after a failure.
const LIST_EVERY: Duration = Duration::from_secs(15);
const AGAIN_AFTER: Duration = Duration::from_secs(2);

/// A change of the closed projects also starts a report.
const REPORTS: JobTiming =
    JobTiming { period: Duration::from_secs(3600), run_max: Duration::from_secs(60) };

/// The most names in one message.
const NAMED_MAX: usize = 10;

/// Keeps the markers among `tasks`, if there are any, and reports closed projects.
pub(crate) fn start(
    markers: Option<&Arc<ProjectMarkers>>,
    scheduler: &Scheduler,
    tasks: &BackgroundTasks,
) {
    let Some(markers) = markers.cloned() else { return };
    let report = scheduler.start(ReportLostProjects(markers.projects.clone()), REPORTS);
    report.now();
    let stop = tasks.stop();
    tasks.spawn("keep-project-markers", async move {
        stop.run_until_cancelled(keep(&markers, &report)).await;
    });
}

async fn keep(markers: &ProjectMarkers, report: &JobTrigger) {
    let mut changes = markers.projects.changes();
    let (mut next_listing, mut logged) = (Instant::now() + LIST_EVERY, BTreeSet::new());
    let mut failures = 0_u32;
    loop {
        if next_listing <= Instant::now() {
            markers.list().await;
            next_listing = Instant::now() + LIST_EVERY;
        }
        let wake = match markers.close_lost().await {
            Ok(()) => {
                failures = 0;
                next_listing
            }
            Err(error) => {
                failures = failures.saturating_add(1);
                // A node that starts needs a moment to reach the rows.
                if failures == 3 && markers.is_unconfirmed(None) {
                    tracing::warn!(error = %chain(&error), "cannot confirm the projects of this node's stores, retrying; their repositories and the catalog get 503");
                }
                Instant::now() + AGAIN_AFTER
            }
        };
        let closed = closed_projects(&markers.projects.current());
        if closed != logged {
            for project in closed.difference(&logged) {
                tracing::warn!(project, "{}", describe_closed(project));
            }
            logged = closed;
            report.now();
        }
        if failures == 0 {
            markers.confirm().await;
        }
        drop(timeout_at(wake, changes.changed()).await);
    }
}

/// The names of the projects that have a placeholder.
pub(crate) fn closed_projects(snapshot: &ProjectSnapshot) -> BTreeSet<String> {
    let placeholders = snapshot.projects().filter(|entry| entry.info.is_placeholder);
    placeholders.map(|entry| entry.name().to_owned()).collect()
}

/// Says that a project is closed, and what to do.
pub(crate) fn describe_closed(project: &str) -> String {
    let advice = placeholder_advice(project);
    format!(
        "the project `{project}` was lost with the metadata, so its repositories are closed and exempt from retention: {advice}"
    )
}

/// The first of some names, and the number of the others.
pub(crate) fn abbreviate(names: &[&str]) -> String {
    let (first, others) = names.split_at(names.len().min(NAMED_MAX));
    match others.len() {
        0 => first.join(", "),
        others => format!("{} and {others} more", first.join(", ")),
    }
}

/// Names the closed projects in `zot cluster status` and the web UI.
struct ReportLostProjects(ProjectDirectory);

impl Job for ReportLostProjects {
    const NAME: &'static str = "report-lost-projects";
    const SCOPE: JobScope = JobScope::Leader;

    async fn run(&self, _: &JobContext) -> Result<JobReport, BoxError> {
        let closed = closed_projects(&self.0.current());
        let names: Vec<&str> = closed.iter().map(String::as_str).collect();
        Ok(match names.as_slice() {
            [] => JobReport::nothing(),
            [project] => JobReport::did(describe_closed(project)),
            names => JobReport::did(format!(
                "the projects {} were lost with the metadata, so their repositories are closed. For each, {}",
                abbreviate(names),
                placeholder_advice("NAME")
            )),
        })
    }
}

#[cfg(test)]
mod tests;
