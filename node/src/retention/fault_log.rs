//! Logs the faulty rules of stored projects. Those of the file are warnings of the configuration.

use std::{collections::HashMap, sync::Arc};

use zot_projects::{ProjectDirectory, ProjectSnapshot, RecordSource};
use zot_runtime::tasks::BackgroundTasks;

/// Warns of the faults of each project when it is loaded, and after each change to it.
pub(crate) fn log_faults(projects: &ProjectDirectory, tasks: &BackgroundTasks) {
    let (mut changes, stop) = (projects.changes(), tasks.stop());
    tasks.spawn("log-faulty-rules", async move {
        let mut revisions = HashMap::new();
        stop.run_until_cancelled(async {
            loop {
                let snapshot = Arc::clone(&changes.borrow_and_update());
                log_changed(&snapshot, &mut revisions).await;
                if changes.changed().await.is_err() {
                    break;
                }
            }
        })
        .await;
    });
}

/// `revisions` has those of the faulty projects that were logged, by name.
async fn log_changed(snapshot: &ProjectSnapshot, revisions: &mut HashMap<String, u64>) {
    revisions.retain(|name, _| snapshot.project(name).is_some());
    let projects: Vec<_> = snapshot.projects().cloned().collect();
    for project in projects {
        // The first snapshot may have thousands of projects to analyse.
        tokio::task::consume_budget().await;
        let revision = project.info.revision;
        if project.info.source != RecordSource::Api
            || project.faults().is_empty()
            || revisions.insert(project.name().to_owned(), revision) == Some(revision)
        {
            continue;
        }
        for fault in project.faults() {
            tracing::warn!(project = project.name(), "a stored rule is faulty: {fault}");
        }
    }
}
