//! Reaches the registry of a configuration, for commands that use it as a gateway does.

use std::sync::{Arc, Mutex};

use zot_admin::{AdminEvent, AdminProgress};
use zot_archive::{ArchiveProgress, RegistryAccess};
use zot_config::Config;
use zot_contract::Registry;
use zot_runtime::tasks::BackgroundTasks;

/// Lets `work` use the registry of a configuration: that of the cluster, or that of this host.
pub(super) async fn with_registry<T>(
    config: &Config,
    take: &mut (dyn FnMut(AdminEvent) + Send),
    work: impl AsyncFnOnce(Arc<dyn Registry>) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    if let Some(cluster) = &config.cluster {
        let tasks = BackgroundTasks::new();
        return work(zot_gateway::reach_cluster(cluster, &tasks).await?).await;
    }
    zot_node::admin::with_registry(config, take, work).await?
}

/// Runs an export or an import, and shows its progress.
pub(super) fn with_archive_access<T>(
    config: &Config,
    work: impl AsyncFnOnce(RegistryAccess, ArchiveProgress<'_>) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let keys = config.cluster.as_ref().map(zot_process::claim_keys).transpose()?;
    let working = async |take: &mut (dyn FnMut(AdminEvent) + Send)| {
        let take = Mutex::new(take);
        let mut on_response = |response| {
            if let Ok(mut take) = take.lock() {
                take(response);
            }
        };
        let progress = move |doing: &'static str, done, all| {
            on_response(AdminEvent::Progress(AdminProgress { doing: doing.to_owned(), done, all }));
        };
        let work = async |registry| work(RegistryAccess::new(registry, keys), &progress).await;
        with_registry(config, &mut on_response, work).await
    };
    super::watch(working, drop)?
}
