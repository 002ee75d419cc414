//! The projects of a node. The default store has their rows.

use std::{sync::Arc, time::Duration};

use tokio::{sync::watch, time::sleep};
use zot_config::Config;
use zot_contract::{BoxError, CallContext};
use zot_macros::boxed;
use zot_projects::{ProjectDirectory, StoredProjects, stored_projects, wait_for_projects};
use zot_runtime::{fairness::RequestFlow, tasks::BackgroundTasks, telemetry::chain};
use zot_storage::{Engine, Error, ProjectWriteCheck, format::SCHEMA_WITH_LEASES};

use super::{MarkerStore, OpenedStore, StoreUser};
use crate::{OpenStoreError, RepositoryOwnership, errors::UnenforcedProjects};

/// The pause between two checks of the marker, which a lifecycle rule may delete.
const MARK_AGAIN_AFTER: Duration = Duration::from_secs(15);

/// Reads the projects from the default store, which `engine` serves. In a cluster with local
/// storage, one node has them, and the directory is connected when this node joins.
#[boxed]
pub(crate) async fn open(
    config: &Config,
    default: &OpenedStore,
    engine: &Engine,
    user: StoreUser,
) -> Result<ProjectDirectory, OpenStoreError> {
    let projects = ProjectDirectory::new(&config.projects);
    let enforced = expect_enforced(config, default, user).await;
    enforced.map_err(|error| OpenStoreError::new("projects", error))?;
    if config.cluster.is_none() || config.storage.is_shared() {
        projects.connect(Arc::new(engine.clone()), Arc::new(CallContext::internal));
        projects.refresh().await.map_err(|error| OpenStoreError::new("projects", error))?;
    }
    Ok(projects)
}

/// Fails if repositories would lose the protection of their projects, which are off or lost.
async fn expect_enforced(
    config: &Config,
    default: &OpenedStore,
    user: StoreUser,
) -> Result<(), BoxError> {
    let stored = stored_projects(Arc::new(default.engine.clone())).await?;
    match default.markers.unenforced(&config.projects, stored).await? {
        // A command may be the restore.
        Some(UnenforcedProjects::Lost(_)) if user != StoreUser::Server => Ok(()),
        Some(why) => Err(why.into()),
        None => Ok(()),
    }
}

/// Returns once another process has stored a project in the database of `default`. For a node that
/// has them off, which must then end.
pub(crate) async fn wait_for_refusal(default: &OpenedStore) -> OpenStoreError {
    wait_for_projects(Arc::new(default.engine.clone()), Arc::new(CallContext::internal)).await;
    OpenStoreError::new("projects", UnenforcedProjects::Off)
}

/// Refuses changes of projects that this node or another member would not enforce.
pub(crate) fn write_check(
    config: &Config,
    ownership: Option<&RepositoryOwnership>,
) -> ProjectWriteCheck {
    let is_enabled = config.projects.enable;
    let members = ownership.filter(|_| config.cluster.is_some()).cloned();
    ProjectWriteCheck::new(move || {
        if !is_enabled {
            let reason = "set `projects.enable` for every node, and restart them";
            return Err(Error::remote("change projects on a node that has them off", reason));
        }
        members.as_ref().map_or(Ok(()), |members| members.check_format(SCHEMA_WITH_LEASES))
    })
}

/// Follows the projects among `tasks`, and keeps the marker `_zot/has-projects` once the default store has any.
pub(crate) fn start(
    projects: &ProjectDirectory,
    default: Option<&OpenedStore>,
    configurations: watch::Receiver<Arc<Config>>,
    tasks: &BackgroundTasks,
) {
    let Some(default) = default.filter(|_| projects.is_enabled()) else { return };
    let (engine, markers) = (Arc::new(default.engine.clone()), default.markers.clone());
    let (mut changes, stop) = (projects.changes(), tasks.stop());
    let marking = async move {
        if changes.wait_for(|snapshot| snapshot.revision() > 0).await.is_err() {
            return;
        }
        let mut has_failed = false;
        loop {
            let marked = note_projects(&engine, &markers).await;
            if let Some(error) = marked.as_ref().err().filter(|_| !has_failed) {
                tracing::warn!(error = %chain(&**error), "could not note that the store has projects, retrying; until then, their loss may not stop the start");
            }
            has_failed = marked.is_err();
            sleep(MARK_AGAIN_AFTER).await;
        }
    };
    let following = RequestFlow::EXEMPT
        .scope(futures::future::join(projects.clone().follow(configurations), marking));
    tasks.spawn("follow-projects", async move {
        stop.run_until_cancelled(following).await;
    });
}

/// Writes the marker for all projects, if the store has their rows and lacks it.
async fn note_projects(engine: &Arc<Engine>, markers: &MarkerStore) -> Result<(), BoxError> {
    // In a cluster with local storage, another node may have the rows.
    if markers.has_had_projects().await?
        || stored_projects(engine.clone()).await? == StoredProjects::Never
    {
        return Ok(());
    }
    markers.note_projects().await
}
