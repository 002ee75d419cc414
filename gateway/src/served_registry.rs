//! The registry behind a gateway, with what the gateway needs to know about it.

use std::{fmt, sync::Arc};

use futures::{future::BoxFuture, stream::BoxStream};
use zot_admin::AdminExecutor;
use zot_contract::{Registry, RegistryChanges};
use zot_pages::StorageOverview;

use crate::{cluster_registry::ClusterRegistry, http::Lacks};

/// Describes the processes that store images, for administrators.
pub type StorageOverviewSource = Arc<dyn Fn() -> BoxFuture<'static, StorageOverview> + Send + Sync>;

/// The registry that a gateway serves to clients.
pub struct ServedRegistry {
    /// The registry.
    pub registry: Arc<dyn Registry>,
    /// Reports what changes in it from then on.
    pub changes: Box<dyn FnOnce() -> BoxStream<'static, RegistryChanges> + Send>,
    /// Returns what the gateway waits for before it can serve requests.
    pub lacks: Lacks,
    /// Describes the processes that store its images.
    pub storage_overview: StorageOverviewSource,
    /// Executes administrative operations on these processes.
    pub nodes: Arc<dyn AdminExecutor>,
    /// The cluster of these processes, if there is one.
    pub cluster: Option<ClusterRegistry>,
}

impl From<ClusterRegistry> for ServedRegistry {
    fn from(cluster: ClusterRegistry) -> Self {
        let (followed, asked, overseen) = (cluster.clone(), cluster.clone(), cluster.clone());
        Self {
            nodes: Arc::new(cluster.clone()),
            cluster: Some(cluster.clone()),
            registry: Arc::new(cluster),
            changes: Box::new(move || followed.changes()),
            lacks: Box::new(move || asked.lacks()),
            storage_overview: Arc::new(move || {
                let cluster = overseen.clone();
                Box::pin(async move { cluster.overview().await })
            }),
        }
    }
}

impl fmt::Debug for ServedRegistry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServedRegistry").field("registry", &self.registry).finish_non_exhaustive()
    }
}
