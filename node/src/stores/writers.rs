//! Connects the guard against a second writer to the stores of a configuration.

use std::{sync::Arc, time::Duration};

use tokio::time::{sleep, timeout};
use zot_config::{Config, storage::StoreConfig};
use zot_contract::BoxError;
use zot_ports::{drivers::ImageBucket, metadata::MetadataStore};
use zot_runtime::telemetry::chain;
use zot_storage::Engine;
use zot_store_guard::{ExclusiveAccess, GuardState, HeartbeatStores, StoreRoutes, WriterGuard};

use super::{drivers::database_driver, others::refuse_while_served};
use crate::shared_rules::SharedRules;

/// How long opening a store waits until its start is recorded, and the pause between later attempts.
const START_RECORDED_WITHIN: Duration = Duration::from_secs(3);
const RECORD_AGAIN_AFTER: Duration = Duration::from_secs(60);

/// The purpose for which a process opens its stores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StoreUser {
    /// It serves clients.
    Server,
    /// It runs one command. Its configuration has no say in the routes and rules of the servers.
    Command,
}

/// Joins the writers of a store whose metadata is in a database.
pub(super) async fn start_guard(
    config: &Config,
    store: &StoreConfig,
    user: StoreUser,
    bucket: &Arc<dyn ImageBucket>,
    metadata: &Arc<dyn MetadataStore>,
) -> Result<Option<Arc<WriterGuard>>, BoxError> {
    if store.database().is_none() {
        return Ok(None);
    }
    // All nodes have the default store, so that is where they compare their routes.
    let is_default = store.location() == config.storage.default.location();
    let routes = (is_default && user == StoreUser::Server).then(|| routes(config));
    let stores = HeartbeatStores { bucket: bucket.clone(), metadata: Some(metadata.clone()) };
    let guard = WriterGuard::start(store.location(), stores, routes).await?;
    // The only process records its start before it changes anything. That is no reason not to start,
    // and a server tries again later.
    if guard.state() == GuardState::SoleWriter && guard.last_heartbeat().is_some() {
        timeout(START_RECORDED_WITHIN, guard.record_start()).await.ok();
    }
    Ok(Some(Arc::new(guard)))
}

/// Records the start of a server in its store, unless that is done.
pub(crate) async fn keep_recording_start(guard: &WriterGuard) {
    while let Err(error) = guard.record_start().await {
        // The heartbeats report a store that is unavailable, and a second writer.
        tracing::debug!(error = %chain(&error), "could not record the start in the store");
        sleep(RECORD_AGAIN_AFTER).await;
    }
}

/// Begins to exchange rules with the other processes of a store, if it has a guard.
pub(super) async fn share_rules(
    config: &Config,
    store: &StoreConfig,
    user: StoreUser,
    guard: Option<Arc<WriterGuard>>,
) -> Option<Arc<SharedRules>> {
    Some(SharedRules::start(guard?, store.location(), user == StoreUser::Server, config).await)
}

/// Lets an engine with a guard write its last pushes to the bucket if the database loses its tables.
pub(super) fn allow_rescue(
    engine: &Engine,
    bucket: &dyn ImageBucket,
    guard: Option<&Arc<WriterGuard>>,
) {
    if let Some(guard) = guard {
        engine.layouts.rescue_pushes_to(guard.guard_rescue(bucket.image_layouts()));
    }
}

/// Deletes the heartbeat if opening the store failed, so that the next attempt need not wait for it.
pub(super) async fn leave_on_error<T, E>(
    guard: Option<&WriterGuard>,
    opened: Result<T, E>,
) -> Result<T, E> {
    if let Some(guard) = guard.filter(|_| opened.is_err()) {
        guard.leave().await;
    }
    opened
}

/// Returns the routes that lead to another store than the default one.
fn routes(config: &Config) -> StoreRoutes {
    let default = config.storage.default.location();
    let places =
        config.storage.sub_paths.iter().map(|(route, store)| (route.clone(), store.location()));
    places.filter(|(_, place)| *place != default).collect()
}

/// Runs `work` while no other process uses the bucket or the database of a store.
pub(super) async fn exclusively<T>(
    config: &Config,
    store: &StoreConfig,
    bucket: &Arc<dyn ImageBucket>,
    work: impl Future<Output = Result<T, BoxError>>,
) -> Result<T, BoxError> {
    refuse_while_served(config).await?;
    let metadata = match database_driver(store) {
        Some(database) => database.open_existing().await?,
        None => None,
    };
    let stores = HeartbeatStores { bucket: bucket.clone(), metadata };
    let access = ExclusiveAccess::take(&store.location(), stores).await?;
    let done = work.await;
    access.release().await;
    done
}
