//! Repairs the stores of a stopped registry: rebuilds their metadata, or pairs it with its bucket.

use std::collections::{BTreeMap, btree_map::Entry};

use zot_config::Config;
use zot_macros::boxed;
use zot_storage::RebuildResult;

use crate::{
    OpenStoreError,
    stores::{self, RebuildProgress, SharedStoreServices},
};

/// Deletes the metadata of every store and rebuilds it from the image layouts. Returns what it
/// found, by the store's place.
///
/// # Errors
/// A store cannot be opened, read or written. Nothing is lost: the rebuild can be started again.
#[boxed]
pub async fn rebuild(
    config: &Config,
    progress: RebuildProgress<'_>,
) -> Result<BTreeMap<String, RebuildResult>, OpenStoreError> {
    let services = SharedStoreServices::open(config)?;
    let mut rebuilt = BTreeMap::new();
    for (_, store) in config.storage.stores() {
        if let Entry::Vacant(entry) = rebuilt.entry(store.location()) {
            entry.insert(stores::rebuild(config, store, &services, progress).await?);
        }
    }
    Ok(rebuilt)
}

/// Says that every bucket of a configuration and the metadata beside it belong together from now
/// on. Returns for each store, by its place, whether its metadata is empty, so that the next start
/// rebuilds it from the image layouts.
#[boxed]
pub async fn pair(config: &Config) -> Result<BTreeMap<String, bool>, OpenStoreError> {
    let mut paired = BTreeMap::new();
    for (_, store) in config.storage.stores().filter(|(_, store)| store.storage_driver.is_some()) {
        if let Entry::Vacant(entry) = paired.entry(store.location()) {
            entry.insert(stores::pair(config, store).await?);
        }
    }
    Ok(paired)
}

/// A repair that can be previewed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoreRepair {
    /// [`rebuild`].
    Rebuild,
    /// [`pair`].
    Pair,
}

/// Describes what a repair would do with each store, by its location. Works beside a running
/// registry.
///
/// # Errors
/// A store cannot be read, or the repair would be refused.
#[boxed]
pub async fn preview_repair(
    config: &Config,
    repair: StoreRepair,
) -> Result<BTreeMap<String, String>, OpenStoreError> {
    let mut previews = BTreeMap::new();
    let sections: Vec<_> = config.storage.stores().map(|(_, store)| store).collect();
    for store in sections {
        let preview = match repair {
            StoreRepair::Rebuild => stores::preview_rebuild(config, store).await,
            StoreRepair::Pair if store.storage_driver.is_none() => continue,
            StoreRepair::Pair => stores::preview_pair(config, store).await,
        };
        let preview = preview.map_err(|error| OpenStoreError::new(store.location(), error))?;
        previews.insert(store.location(), preview);
    }
    Ok(previews)
}
