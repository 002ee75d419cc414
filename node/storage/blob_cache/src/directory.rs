//! The files of the cache.
//!
//! ```text
//! <directory>/lock              locked by the process that uses it
//! <directory>/blobs/<hh>/<hex>  a segment (hh: the first two characters of its key)
//! <directory>/fetching/<hex>-<n> a segment that is being fetched; removed at start
//! ```

use std::{
    fs::{self, File, TryLockError},
    io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::SystemTime,
};

use parking_lot::Mutex;
use zot_local::blobs::{FileDurability, create, remove};
use zot_metrics::DiskSpace;
use zot_ports::{Error, Result};
use zot_runtime::telemetry::chain;

use super::segment::SegmentKey;

/// The directory of the cache. It stays locked for as long as this lives.
#[derive(Debug)]
pub(super) struct BlobCacheDirectory {
    root: PathBuf,
    lock: Mutex<File>,
}

impl BlobCacheDirectory {
    /// Opens the directory, and removes segments whose fetch was interrupted.
    pub(super) fn open(root: PathBuf) -> Result<Self> {
        let lock = lock(&root)?;
        create_subdirectories(&root)?;
        // The directory stays: a full disk may have no room for a new one.
        for file in entries(&root.join("fetching"))? {
            remove(&file.path())?;
        }
        Ok(Self { root, lock: Mutex::new(lock) })
    }

    /// Creates and locks the directory again if it was removed or emptied. Waits for the disk.
    pub(super) fn recreate_if_removed(&self) -> Result<()> {
        let mut locked = self.lock.lock();
        if locked.metadata().is_ok_and(|file| file.nlink() == 0) {
            *locked = lock(&self.root)?;
            tracing::warn!(directory = %self.root.display(), "the directory of the blob cache was removed or emptied: filling it again");
        }
        create_subdirectories(&self.root)
    }

    /// Measures the disk.
    pub(super) fn space(&self) -> Result<DiskSpace> {
        DiskSpace::of(&self.root).map_err(Error::file("measure the disk of", &self.root))
    }

    /// Has the file system free the space of removed segments at once, which ext4 does only when it
    /// syncs.
    pub(super) fn give_back(&self) {
        if let Err(error) = FileDurability::new(true).sync_directory(&self.root.join("blobs")) {
            tracing::debug!(error = %chain(&error), "could not sync the blob cache");
        }
    }

    /// The path of a segment.
    pub(super) fn path(&self, name: &SegmentKey) -> PathBuf {
        let hex = name.hex();
        self.root.join("blobs").join(&hex[..2]).join(hex)
    }

    /// The path of a segment during its fetch with this `number`.
    pub(super) fn fetching(&self, name: &SegmentKey, number: u64) -> PathBuf {
        self.root.join(format!("fetching/{}-{number}", name.hex()))
    }

    /// Moves a fetched segment to its final path. Syncs its bytes first: after a power cut, a file
    /// must not have the right size and wrong bytes.
    pub(super) fn publish(&self, file: &File, from: &Path, name: &SegmentKey) -> Result<()> {
        let to = self.path(name);
        if let Some(parent) = to.parent() {
            FileDurability::new(false).create_directory(parent)?;
        }
        file.sync_data().map_err(Error::file("sync", from))?;
        fs::rename(from, &to).map_err(Error::file("rename to", to))
    }

    /// Removes segments. If that fails, the next start finds them again.
    pub(super) fn remove(&self, names: &[SegmentKey]) {
        for name in names {
            if let Err(error) = remove(&self.path(name)) {
                tracing::warn!(
                    error = %chain(&error),
                    "could not remove a segment from the blob cache"
                );
            }
        }
    }

    /// Lists the segments with their sizes, oldest first. Ignores other files.
    pub(super) fn list(&self) -> Result<Vec<(SegmentKey, u64)>> {
        let mut found = Vec::new();
        for directory in entries(&self.root.join("blobs"))? {
            for file in entries(&directory.path())? {
                found.extend(segment(&file));
            }
        }
        found.sort_unstable_by_key(|(written, ..)| *written);
        Ok(found.into_iter().map(|(_, name, size)| (name, size)).collect())
    }
}

/// Creates the directory if it is absent, and locks it.
fn lock(root: &Path) -> Result<File> {
    FileDurability::new(false).create_directory(root)?;
    let path = root.join("lock");
    let lock = create(&path)?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => Err(Error::InUse { path: root.to_owned() }),
        Err(TryLockError::Error(error)) => Err(Error::file("lock", path)(error)),
    }
}

fn create_subdirectories(root: &Path) -> Result<()> {
    let create = |name: &str| FileDurability::new(false).create_directory(&root.join(name));
    create("fetching").and_then(|()| create("blobs"))
}

fn entries(directory: &Path) -> Result<Vec<fs::DirEntry>> {
    let entries = fs::read_dir(directory).map_err(Error::file("list", directory))?;
    entries.collect::<io::Result<_>>().map_err(Error::file("list", directory))
}

fn segment(entry: &fs::DirEntry) -> Option<(SystemTime, SegmentKey, u64)> {
    let name = SegmentKey::parse(entry.file_name().to_str()?)?;
    let metadata = entry.metadata().ok().filter(fs::Metadata::is_file)?;
    Some((metadata.modified().ok()?, name, metadata.len()))
}
