//! Rebuilds the metadata of every store from the image layouts.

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
        if let Entry::Vacant(entry) = rebuilt.entry(store.place()) {
            entry.insert(stores::rebuild(config, store, &services, progress).await?);
        }
    }
    Ok(rebuilt)
}
