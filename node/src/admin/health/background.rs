//! The findings about the projects of a node, and about its work in the background.

use zot_admin::{HealthCheck, HealthFinding, ProcessReport};
use zot_projects::{RecordSource, placeholder_advice};
use zot_sync::RegistryCopier;

use crate::{
    StorageNode,
    admin::activity::{job_run, upstream},
    project_markers::closed_projects,
};

/// Adds what this process has in memory to a report.
pub(super) fn describe(node: &StorageNode, report: &mut ProcessReport) {
    if !node.has_seen_quorum() {
        let cause = "the node has seen no quorum since it started";
        report.findings.push(HealthCheck::QUORUM.warning("", cause));
    }
    let projects = node.projects().current();
    report.add_findings(closed_projects(&projects).iter().map(|it| lost_project(it)).collect());
    let mut faults = Vec::new();
    // The faults of the file's projects are among its warnings.
    for project in projects.projects().filter(|it| it.info.source == RecordSource::Api) {
        for fault in project.faults() {
            let cause = format!("the project `{}` has a faulty rule: {fault}", project.name());
            faults.push(HealthCheck::RULE.warning(project.name(), &cause));
        }
    }
    report.add_findings(faults);

    let copies = node.pull_through().copies();
    report.add_findings(copies.iter().filter_map(|it| failing_upstream(it)).collect());
    let webhooks = node.events().failing().into_iter().map(|(place, response)| {
        HealthCheck::WEBHOOK
            .warning(&place, &format!("cannot send events to `{place}`: {response}"))
    });
    report.add_findings(webhooks.collect());
    for (name, runs) in node.journal().runs() {
        report.findings.extend(HealthFinding::of_job(&job_run(name, runs), report.unix_ms));
    }
}

fn lost_project(project: &str) -> HealthFinding {
    let cause = format!("the project `{project}` was lost with the metadata");
    let finding = HealthCheck::LOST_PROJECT.problem(project, &cause);
    HealthFinding { next_step: placeholder_advice(project), ..finding }
}

fn failing_upstream(copier: &RegistryCopier) -> Option<HealthFinding> {
    let activity = upstream(copier);
    let name = &activity.name;
    if activity.failed > 0 {
        let cause = format!("sync from `{name}` is failing: {}", activity.failure);
        return Some(HealthCheck::UPSTREAM.problem(name, &cause));
    }
    // It may be back, without a client having needed it since.
    let cause = format!("`{name}` did not respond to the last request");
    copier.was_unreachable().then(|| HealthCheck::UPSTREAM.warning(name, &cause))
}

/// Returns the sites and targets whose replication fails.
pub(super) async fn failing_sites(node: &StorageNode) -> Vec<HealthFinding> {
    let Some(replicator) = node.replicator() else { return Vec::new() };
    let mut findings = Vec::new();
    for site in replicator.status().await {
        if let Some(failure) = site.first_failure() {
            let cause = format!("replication with `{}` is failing: {failure}", site.name);
            findings.push(HealthCheck::REPLICATION.problem(&site.name, &cause));
        }
    }
    findings
}
