//! Starts the work that an open node does in the background.

use std::sync::Arc;

use tokio::sync::watch;
use zot_config::Config;
use zot_runtime::{schedule::ProcessRoles, tasks::BackgroundTasks};

use crate::{NodeAdministration, StorageNode, admin, jobs};

impl StorageNode {
    /// Starts the jobs of the stores among `tasks`, and listens for commands. `roles` say which
    /// jobs this process runs. The node was opened with `config`, and applies later `configurations`.
    pub fn run_jobs(
        self: &Arc<Self>,
        config: &Config,
        configurations: watch::Receiver<Arc<Config>>,
        tasks: &BackgroundTasks,
        roles: Arc<dyn ProcessRoles>,
    ) {
        admin::start(NodeAdministration::new(self, Arc::clone(&roles)), config, tasks);
        jobs::start(self, config, configurations, tasks, roles);
    }
}
