//! The projects of a node. The default store has their rows.

use std::{path::PathBuf, sync::Arc};

use tokio::sync::watch;
use zot_config::Config;
use zot_contract::{BoxError, CallContext, Catalog as _, PageRequest};
use zot_macros::boxed;
use zot_projects::{ProjectDirectory, StoredProjects, stored_projects};
use zot_runtime::tasks::BackgroundTasks;
use zot_storage::{Engine, Error, ProjectWriteCheck, metadata::FORMAT};

use crate::{OpenStoreError, RepositoryOwnership, stores::StoreUser};

/// Reads the projects from the default store. In a cluster with local storage, one node has them,
/// and the directory is connected when this node joins.
#[boxed]
pub(crate) async fn open(
    config: &Config,
    default: &Engine,
    user: StoreUser,
) -> Result<ProjectDirectory, OpenStoreError> {
    let projects = ProjectDirectory::new(&config.projects);
    let enforced = expect_enforced(config, default, user).await;
    enforced.map_err(|error| OpenStoreError::new("projects", error))?;
    if has_own_rows(config) {
        projects.connect(Arc::new(default.clone()), Arc::new(CallContext::internal));
        projects.refresh().await.map_err(|error| OpenStoreError::new("projects", error))?;
    }
    Ok(projects)
}

fn has_own_rows(config: &Config) -> bool {
    config.cluster.is_none() || config.storage.is_shared()
}

/// The file that says that the metadata of a store on the local disk has had projects.
fn marker(config: &Config) -> Option<PathBuf> {
    let store = &config.storage.default;
    (config.cluster.is_none() && store.storage_driver.is_none())
        .then(|| store.root_directory.join("_zot").join("has-projects"))
}

/// Fails if repositories would lose the protection of their projects, which are off or lost.
async fn expect_enforced(
    config: &Config,
    default: &Engine,
    user: StoreUser,
) -> Result<(), BoxError> {
    const OPEN: &str = "`http.accessControl` alone would decide who may use their repositories";
    if !config.projects.enable && config.projects.ignore_stored {
        return Ok(());
    }
    let stored = stored_projects(Arc::new(default.clone())).await?;
    if stored == StoredProjects::Present && !config.projects.enable {
        return Err(format!(
            "the metadata has projects, but they are off, so {OPEN}, and their immutable tags would \
             end: set `projects.enable`, or accept that with `projects.ignoreStored`"
        )
        .into());
    }
    // A command may be the restore.
    if stored != StoredProjects::Never || user != StoreUser::Server {
        return Ok(());
    }
    if let Some(marker) = marker(config).filter(|marker| marker.exists()) {
        return Err(format!(
            "the projects were lost with the metadata, so {OPEN}: run `zot restore` before you \
             start the registry, or accept that by deleting {}",
            marker.display()
        )
        .into());
    }
    if config.projects.enable && has_own_rows(config) {
        let (cx, page) = (CallContext::internal(), PageRequest::first(1));
        if !default.list_repositories(&cx, &page).await?.entries.is_empty() {
            tracing::warn!(
                "the metadata has repositories and no projects: if it was lost, `http.accessControl` alone now decides who may use the repositories of its projects; run `zot restore` at once"
            );
        }
    }
    Ok(())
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
        members.as_ref().map_or(Ok(()), |members| members.check_format(FORMAT))
    })
}

/// Follows the projects among `tasks`, and writes the marker once there are any.
pub(crate) fn start(
    projects: &ProjectDirectory,
    config: &Config,
    configurations: watch::Receiver<Arc<Config>>,
    tasks: &BackgroundTasks,
) {
    if !projects.is_enabled() {
        return;
    }
    let (mut changes, marker, stop) = (projects.changes(), marker(config), tasks.stop());
    let marking = async move {
        let Some(marker) = marker else { return };
        let is_stored = changes.wait_for(|snapshot| snapshot.revision() > 0).await.is_ok();
        if is_stored && let Err(error) = tokio::fs::write(&marker, "").await {
            tracing::warn!(%error, path = %marker.display(), "could not note that the store has projects: their loss would not stop the start");
        }
    };
    let following = futures::future::join(projects.clone().follow(configurations), marking);
    tasks.spawn("follow-projects", async move {
        stop.run_until_cancelled(following).await;
    });
}
