//! Opens a store on the local disk.

use zot_config::{Config, storage::StoreConfig};
use zot_contract::BoxError;
use zot_maintenance::Scrubber;
use zot_ports::drivers::Progress;
use zot_storage::{LocalEngine, LocalOptions, RebuildResult};

use super::{
    configured,
    distribution::open_adoption,
    marker_store::MarkerStore,
    opened::{OpenedStore, adopted},
};
use crate::retention::GarbageSettings;

pub(super) async fn open(
    config: &Config,
    store: &StoreConfig,
    progress: Progress<'_>,
) -> Result<OpenedStore, BoxError> {
    let local = LocalEngine::open_without_import(&options(store), progress).await?;
    Scrubber::check_after_crash(&local).await?;
    let place = store.location();
    adopted(&place, local.adopted);
    let (engine, retention) = configured(local.engine.clone(), config, store)?;
    Ok(OpenedStore {
        adoption: open_adoption(store, None, &engine, None).await?,
        adopts: store.adopt_distribution,
        engine,
        retention,
        place,
        identity: None,
        identity_object: None,
        holder: None,
        writer_guard: None,
        shared_rules: None,
        garbage: GarbageSettings::of(store, None)?,
        orphans: None,
        markers: MarkerStore::on_disk(store),
        guard: Some(Box::new(local)),
    })
}

pub(super) async fn rebuild(
    store: &StoreConfig,
    progress: Progress<'_>,
) -> Result<RebuildResult, BoxError> {
    Ok(LocalEngine::rebuild(&options(store), progress).await?)
}

fn options(store: &StoreConfig) -> LocalOptions {
    LocalOptions { root: store.root_directory.clone(), durable: store.commit, dedupe: store.dedupe }
}
