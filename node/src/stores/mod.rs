//! Opens the stores of a configuration, on the local disk or in remote services.

mod bucket_lease;
mod bytes;
mod check;
pub(crate) mod disks;
mod distribution;
mod drivers;
mod handover;
mod identity;
mod identity_object;
pub(crate) mod image_use;
pub(crate) mod immutable_tags;
mod leases;
mod local;
mod locked_directory;
mod marker_store;
mod metadata;
mod opened;
mod orphaned_bytes;
mod others;
mod peers;
mod previews;
mod private_marks;
pub(crate) mod projects;
pub(crate) mod quotas;
mod rebuild_step;
mod remote;
mod services;
pub(crate) mod upstreams;
mod writers;

use std::time::Duration;

use futures::FutureExt as _;
use tokio::time::{Instant, sleep};
use zot_config::{Config, storage::StoreConfig};
use zot_contract::BoxError;
use zot_maintenance::Retention;
use zot_ports::drivers::{OpenBucketError, Progress};
use zot_runtime::telemetry::chain;
use zot_storage::{Engine, RebuildResult};

use self::quotas::{quotas, size_of_copies};
use crate::{OpenStoreError, RepositoryOwnership};
use handover::StoreHandover;

pub(crate) use bytes::open_bytes;
pub use check::check_stores;
pub(crate) use distribution::{find_tree, is_new_bucket};
pub(crate) use drivers::bucket_driver;
pub(crate) use identity::used;
pub(crate) use locked_directory::{metadata_file, own_directory};
pub(crate) use marker_store::MarkerStore;
pub(crate) use opened::OpenedStore;
pub(crate) use previews::{preview_pair, preview_rebuild};
pub use rebuild_step::{RebuildProgress, RebuildStep};
pub(crate) use services::{SharedStoreServices, too_large};
pub(crate) use writers::{StoreUser, keep_recording_start};

/// How long the services of a store may take to respond at the start, and the pause between two
/// attempts.
const ANSWERS_WITHIN: Duration = Duration::from_secs(60);
const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Whether other processes may use the metadata of a store at the same time.
pub(crate) fn are_shared(config: &Config) -> bool {
    config.storage.stores().any(|(_, store)| store.database().is_some())
}

/// Opens a store in remote services. If one does not respond, tries again for a while: services
/// that start together come up in any order.
async fn open_patiently<F>(place: &str, open: impl Fn() -> F) -> Result<OpenedStore, BoxError>
where
    F: Future<Output = Result<OpenedStore, BoxError>>,
{
    let begun = Instant::now();
    loop {
        match open().await {
            Err(error) if is_unavailable(&error) && begun.elapsed() < ANSWERS_WITHIN => {
                tracing::warn!(store = place, error = %chain(&*error), "could not open a store, trying again");
                sleep(AGAIN_AFTER).await;
            }
            opened => return opened,
        }
    }
}

fn is_unavailable(error: &BoxError) -> bool {
    error.downcast_ref().is_some_and(|error: &OpenBucketError| error.is_temporary)
        || matches!(error.downcast_ref(), Some(zot_storage::Error::Unavailable { .. }))
}

/// Opens the store of a configuration section.
pub(crate) async fn open(
    config: &Config,
    store: &StoreConfig,
    services: &SharedStoreServices,
    ownership: Option<&RepositoryOwnership>,
    user: StoreUser,
    progress: Progress<'_>,
) -> Result<OpenedStore, OpenStoreError> {
    let mut handover = StoreHandover::begin(config, user);
    loop {
        let opened = match &store.storage_driver {
            None => local::open(config, store, progress).await,
            Some(_) => {
                open_patiently(&store.location(), || {
                    remote::open(config, store, services, ownership, user, progress)
                })
                .await
            }
        };
        match opened {
            Ok(opened) => return Ok(opened),
            Err(error) => handover.wait(store.location(), error).await?,
        }
    }
}

/// Imports what other tools have changed in image layouts. The stores must enforce the immutable tag
/// rules by then.
pub(crate) async fn import_changed_layouts(stores: &[OpenedStore]) -> Result<(), OpenStoreError> {
    for store in stores {
        let imported = store.engine.layouts.import_changed().await;
        imported.map_err(|error| OpenStoreError::new(store.location(), error))?;
    }
    Ok(())
}

/// Gives an engine the options of its store. Returns what removes garbage from the store too.
fn configured(
    engine: Engine,
    config: &Config,
    store: &StoreConfig,
) -> Result<(Engine, Retention), BoxError> {
    let extensions = &config.extensions;
    let lint = extensions.lint.as_ref().filter(|lint| lint.enable);
    let site = extensions
        .enabled_replication()
        .map(|it| zot_replication::own_site(it, zot_storage::WallClock::default()));
    let engine = engine
        .with_quotas(quotas(store)?)
        .with_size_of_copies(size_of_copies(config, store)?)
        .with_site(site.transpose()?)
        .with_distribution_deletions(config.http.imitates_distribution())
        .with_mandatory_annotations(
            lint.map(|lint| lint.mandatory_annotations.clone()).unwrap_or_default(),
        );
    let engine = if store.gc { engine.with_collection(store.gc_delay) } else { engine };
    let are_scanned =
        extensions.search.as_ref().is_some_and(|search| search.enable && search.cve.is_some());
    let mut retention = Retention::new(&engine);
    retention.collector = retention
        .collector
        .with_deletions(extensions.sync.as_ref().is_some_and(|sync| sync.enable))
        .with_scans(are_scanned);
    Ok((engine, retention))
}

/// Deletes the metadata of a store and rebuilds it from the image layouts.
pub(crate) async fn rebuild(
    config: &Config,
    store: &StoreConfig,
    services: &SharedStoreServices,
    progress: RebuildProgress<'_>,
) -> Result<RebuildResult, OpenStoreError> {
    let rebuilt = match &store.storage_driver {
        None => local::rebuild(store, &RebuildStep::ReadLayouts.of(progress)).await,
        Some(_) => remote::rebuild(config, store, services, progress).await,
    };
    rebuilt.map_err(|source| OpenStoreError::new(store.location(), source))
}

/// Says that the bucket and the metadata of a store belong together from now on. Returns whether
/// the metadata is empty.
pub(crate) async fn pair(config: &Config, store: &StoreConfig) -> Result<bool, OpenStoreError> {
    remote::pair(config, store)
        .boxed()
        .await
        .map_err(|source| OpenStoreError::new(store.location(), source))
}

/// Gives a store in a database the oldest format that its content allows, and returns that.
pub(crate) async fn downgrade(
    config: &Config,
    store: &StoreConfig,
) -> Result<Option<u32>, OpenStoreError> {
    remote::downgrade(config, store)
        .boxed()
        .await
        .map_err(|source| OpenStoreError::new(store.location(), source))
}
