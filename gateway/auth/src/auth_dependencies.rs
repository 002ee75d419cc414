//! The dependencies of authentication, other than the configuration.

use std::sync::Arc;

use zot_contract::Registry;
use zot_projects::ProjectDirectory;
use zot_runtime::tasks::BackgroundTasks;

use crate::{accounts::Internal, authn::SharedKeys, sessions::MemoryStore};

/// The dependencies of authentication, other than the configuration.
#[derive(Clone)]
pub struct AuthDependencies {
    /// The registry, which keeps the user records.
    pub registry: Arc<dyn Registry>,
    /// The background tasks.
    pub tasks: BackgroundTasks,
    /// Makes the context for the gateway's own requests to the registry.
    pub internal: Internal,
    /// Unfinished logins, where one process keeps them. They survive a reload.
    pub logins: Arc<MemoryStore>,
    /// The keys that all gateways have; nothing without a cluster.
    pub shared_keys: Option<SharedKeys>,
    /// The projects, with their members and robots.
    pub projects: ProjectDirectory,
}
