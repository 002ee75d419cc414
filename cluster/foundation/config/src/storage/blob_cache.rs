//! `storage.blobCache`: a cache of remote blobs on the local disk.

use std::path::PathBuf;

use super::StoreConfig;
use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::section::section;
use crate::setting::size::ByteSize;

/// The smallest cache. A smaller one would hold no layer of most images.
const SIZE_MIN: ByteSize = ByteSize::of_bytes(64 << 20);

section! {
    /// A cache of remote blobs on the local disk, so that popular ones are fetched once.
    pub struct BlobCacheConfig {
        /// Directory of the cache, for this process alone; it may be emptied while no process uses
        /// it.
        "directory" => directory: PathBuf = PathBuf::new();
        /// Size of the cache.
        "size" => size: ByteSize = ByteSize::of_bytes(10 << 30);
    }
}

impl BlobCacheConfig {
    pub(super) fn check(&self, stores: &[&StoreConfig], path: &KeyPath, report: &ConfigReport) {
        if self.directory.as_os_str().is_empty() {
            report.problem(&path.key("directory"), "is required");
        }
        if self.size < SIZE_MIN {
            report.problem(&path.key("size"), "must be at least 64MiB");
        }
        let holds = |store: &&StoreConfig| {
            !store.root_directory.as_os_str().is_empty()
                && self.directory.starts_with(&store.root_directory)
        };
        if stores.iter().any(|store| store.storage_driver.is_none() && holds(store)) {
            report.problem(
                &path.key("directory"),
                "must not be inside the root directory of a store",
            );
        }
        if stores.iter().all(|store| store.storage_driver.is_none()) {
            report.warning(path, "has no effect: no store is remote");
        }
    }
}
