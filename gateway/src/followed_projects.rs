//! The projects of a gateway.

use std::{sync::Arc, time::Duration};

use tokio::time::timeout;
use zot_cluster::ClaimSealer;
use zot_contract::Registry;
use zot_macros::boxed;
use zot_process::ServerProcess;
use zot_projects::ProjectDirectory;
use zot_runtime::fairness::RequestFlow;

use crate::{http::Lacks, internal_context::internal};

/// How long the start waits for the first snapshot. After that, only readiness does.
const LOADED_WITHIN: Duration = Duration::from_secs(5);

/// Starts to follow the projects of a registry.
#[boxed]
pub(crate) async fn follow_projects(
    process: &ServerProcess,
    registry: Arc<dyn Registry>,
    claims: Option<Arc<ClaimSealer>>,
) -> ProjectDirectory {
    let projects = ProjectDirectory::new(&process.config.projects);
    if projects.is_enabled() {
        projects.connect(registry, Arc::new(move || internal(claims.as_deref())));
        let (followed, configurations) = (projects.clone(), process.configurations());
        let stop = process.tasks.stop();
        process.tasks.spawn("follow-projects", async move {
            stop.run_until_cancelled(RequestFlow::EXEMPT.scope(followed.follow(configurations)))
                .await;
        });
        // The follower repeats a failed attempt, and logs the reason.
        timeout(LOADED_WITHIN, projects.refresh()).await.ok();
    }
    projects
}

/// Adds to the conditions of readiness that the gateway knows the projects.
pub(crate) fn needing_projects(lacks: Lacks, projects: ProjectDirectory) -> Lacks {
    Box::new(move || {
        lacks().or_else(|| projects.usable().is_err().then(|| "cannot read the projects".into()))
    })
}
