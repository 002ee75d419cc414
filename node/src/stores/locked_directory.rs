//! The local directory of a remote store, for what the configuration names no service for. One
//! process uses it at a time.

use std::path::{Path, PathBuf};

use zot_config::{Config, storage::StoreConfig};
use zot_contract::BoxError;
use zot_local::{DirectoryLock, FilesystemSessions};

/// The directory of a store. Members of a cluster on one host have one each.
pub(super) fn directory(config: &Config, store: &StoreConfig) -> PathBuf {
    let root = store.root_directory.as_path();
    config
        .cluster
        .as_ref()
        .map_or_else(|| root.to_owned(), |cluster| cluster.own_directory(root, config.http.port))
}

/// The metadata file in the directory of a store without a database.
pub(super) fn metadata_in(directory: &Path) -> PathBuf {
    directory.join("metadata.redb")
}

/// Whether a store keeps some data on the local disk, because the configuration names no service
/// for it.
pub(super) fn needs_disk(config: &Config, store: &StoreConfig) -> bool {
    let cluster = config.cluster.as_ref();
    store.database().is_none() || cluster.is_none() || !store.shares_uploads(cluster)
}

/// The directory that a process locks while it has a store open. If there is none, or only a
/// temporary one, other processes can open the store too.
pub(crate) fn own_directory(config: &Config, store: &StoreConfig) -> Option<PathBuf> {
    if store.root_directory.as_os_str().is_empty() || config.storage.is_temporary(store) {
        return None;
    }
    match &store.storage_driver {
        None => Some(store.root_directory.clone()),
        Some(_) => needs_disk(config, store).then(|| directory(config, store)),
    }
}

/// The local file with the metadata of a remote store, if no service holds it.
pub(crate) fn metadata_file(config: &Config, store: &StoreConfig) -> Option<PathBuf> {
    let is_on_disk = store.storage_driver.is_some() && store.database().is_none();
    is_on_disk.then(|| metadata_in(&directory(config, store)))
}

/// A directory, locked against other processes.
#[derive(Debug)]
pub(super) struct LockedDirectory {
    directory: PathBuf,
    _lock: DirectoryLock,
}

impl LockedDirectory {
    /// Locks the directory of a store, and creates it when absent.
    pub(super) fn take(config: &Config, store: &StoreConfig) -> Result<Self, BoxError> {
        let root = store.root_directory.as_path();
        if root.as_os_str().is_empty() {
            return Err("set `rootDirectory`: this store keeps some data on the local disk".into());
        }
        let directory = directory(config, store);
        let lock = DirectoryLock::take(&directory.join("remote.lock"), &directory)?;
        Ok(Self { directory, _lock: lock })
    }

    /// The directory of a store that needs one.
    pub(super) fn wanted(disk: Option<&Self>) -> Result<&Self, BoxError> {
        disk.ok_or_else(|| {
            "set `rootDirectory`: this store keeps some data on the local disk".into()
        })
    }

    /// The metadata file, for a store without a database.
    pub(super) fn metadata_file(&self) -> PathBuf {
        metadata_in(&self.directory)
    }

    /// The directory.
    pub(super) fn path(&self) -> &Path {
        &self.directory
    }

    /// The upload sessions, for a store whose services keep none.
    pub(super) fn sessions(&self) -> zot_storage::Result<FilesystemSessions> {
        FilesystemSessions::open(&self.directory)
    }
}
