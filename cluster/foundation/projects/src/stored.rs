//! Finds out whether a registry has projects, for a process that does not follow them.

use std::{sync::Arc, time::Duration};

use tokio::time::sleep;
use zot_contract::{CallContext, ProjectRowRange, ProjectStorage, RegistryError, Result};
use zot_macros::boxed;

use crate::{
    layout::RecordKey,
    rows::{ProjectCallContext, StoredRows, range_of},
};

/// The unavailable part in a node's refusal of a gateway that does not apply the projects. Clients
/// see it, and `verify` recognizes the refusal by it.
pub const WITHOUT_PROJECTS: &str = "access through a gateway without `projects.enable`";

/// The pause between two looks for a first project, and the same until the registry has responded.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
const FIRST_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The projects that a registry has stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoredProjects {
    /// Its metadata has never had a project or a role.
    Never,
    /// It has no project now.
    Empty,
    /// It has at least one project.
    Present,
}

/// Finds out whether a registry in this process has stored projects.
///
/// # Errors
/// The rows cannot be read.
pub async fn stored_projects(registry: Arc<dyn ProjectStorage>) -> Result<StoredProjects> {
    read_stored(&StoredRows::new(registry, Arc::new(CallContext::internal))).await
}

/// Returns once a registry has a project. A poll of one that never had any reads one row.
#[boxed]
pub async fn wait_for_projects(registry: Arc<dyn ProjectStorage>, context: ProjectCallContext) {
    let (rows, mut pause) = (StoredRows::new(registry, context), FIRST_POLL_INTERVAL);
    loop {
        match read_stored(&rows).await {
            Ok(StoredProjects::Present) => return,
            Ok(_) | Err(RegistryError::OlderMember { .. }) => pause = POLL_INTERVAL,
            // A registry without projects must outlast an outage of its database.
            Err(_) => {}
        }
        sleep(pause).await;
    }
}

#[boxed]
async fn read_stored(rows: &StoredRows) -> Result<StoredProjects> {
    if rows.head().await?.revision == 0 {
        return Ok(StoredProjects::Never);
    }
    let prefix = RecordKey::Project(String::new()).row();
    let mut range = ProjectRowRange { rows_max: 1, ..range_of(prefix) };
    let is_empty = rows.next_page(&mut range).await?.entries.is_empty();
    Ok(if is_empty { StoredProjects::Empty } else { StoredProjects::Present })
}
