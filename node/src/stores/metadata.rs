//! Opens and empties the metadata of a remote store: in a database, or on the local disk.

use std::{path::PathBuf, sync::Arc};

use zot_config::storage::StoreConfig;
use zot_local::{RedbMetadata, keep_users};
use zot_ports::{drivers::Progress, metadata::MetadataStore};
use zot_storage::{Error, Result};

use super::{drivers::database_driver, locked_directory::LockedDirectory};

pub(super) async fn open(
    store: &StoreConfig,
    disk: Option<&LockedDirectory>,
) -> Result<Arc<dyn MetadataStore>> {
    match database_driver(store) {
        Some(database) => database.open().await,
        None => Ok(Arc::new(RedbMetadata::open(&file(disk)?, store.commit)?)),
    }
}

/// Deletes everything but the user records. The metadata must not be open.
pub(super) async fn empty(
    store: &StoreConfig,
    disk: Option<&LockedDirectory>,
    progress: Progress<'_>,
) -> Result<()> {
    match database_driver(store) {
        Some(database) => database.delete_rows(progress).await,
        None => keep_users(&file(disk)?).await,
    }
}

fn file(disk: Option<&LockedDirectory>) -> Result<PathBuf> {
    Ok(LockedDirectory::wanted(disk)
        .map_err(|error| Error::remote("find the metadata", error))?
        .metadata_file())
}
