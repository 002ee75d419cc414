//! The projects of a node. The default store has their rows.

use std::sync::Arc;

use tokio::sync::watch;
use zot_config::Config;
use zot_contract::CallContext;
use zot_projects::{ProjectDirectory, has_stored_projects};
use zot_runtime::tasks::BackgroundTasks;
use zot_storage::{Engine, Error, ProjectWriteCheck, metadata::FORMAT};

use crate::{OpenStoreError, RepositoryOwnership};

/// Reads the projects from the default store. In a cluster with local storage, one node has them,
/// and the directory is connected when this node joins.
pub(crate) async fn open(
    config: &Config,
    default: &Engine,
) -> Result<ProjectDirectory, OpenStoreError> {
    let projects = ProjectDirectory::new(&config.projects);
    if config.cluster.is_none() || config.storage.is_shared() {
        projects.connect(Arc::new(default.clone()), Arc::new(CallContext::internal));
        projects.refresh().await.map_err(|error| OpenStoreError::new("projects", error))?;
    }
    Ok(projects)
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

/// Follows the projects among `tasks`. If they are off, warns of stored ones.
pub(crate) fn start(
    projects: &ProjectDirectory,
    default: &Engine,
    configurations: watch::Receiver<Arc<Config>>,
    tasks: &BackgroundTasks,
) {
    let (projects, engine, stop) = (projects.clone(), Arc::new(default.clone()), tasks.stop());
    let following = async move {
        if projects.is_enabled() {
            projects.follow(configurations).await;
        } else if has_stored_projects(engine).await.unwrap_or(false) {
            tracing::warn!(
                "the metadata has projects, but `projects.enable` is off: their members, robots, immutable tags and other policies have no effect"
            );
        }
    };
    tasks.spawn("follow-projects", async move {
        stop.run_until_cancelled(following).await;
    });
}
