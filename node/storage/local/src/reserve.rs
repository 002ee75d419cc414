//! Disk space that is reserved for deletions.
//!
//! A store on a full disk could not free any space: redb needs some to write that a row is gone,
//! and so does the image layout without the deleted image. So a file beside the database takes up a
//! little space while there is plenty. When the disk is full, transactions that add no content get
//! a part of it. Pushes are refused until the file has its size again.

use std::{
    fs::{File, OpenOptions},
    io::{self, ErrorKind},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

use zot_metrics::DiskSpace;
use zot_ports::{Error, Result};
use zot_runtime::telemetry::chain;

/// The size of the reserve: enough to save what a full journal changed.
const RESERVE_BYTES: u64 = 16 << 20;

/// The reserve is at most one part in this many of a small disk.
const PARTS_OF_DISK: u64 = 16;

/// The reserve takes at most one part in this many of the free space at a time.
const PARTS_OF_FREE: u64 = 2;

/// The file that takes up the space.
#[derive(Debug)]
pub(crate) struct DeletionReserve {
    path: PathBuf,
    /// Whether the file has its size, so that nothing needs to be done.
    is_whole: AtomicBool,
}

impl DeletionReserve {
    /// The reserve of the database at `path`.
    pub(crate) fn of(path: &Path) -> Self {
        let mut name = path.as_os_str().to_owned();
        name.push(".reserve");
        Self { path: name.into(), is_whole: AtomicBool::new(false) }
    }

    /// Makes the reserve, or takes back what was given up, as far as the disk has space. Returns
    /// `false` while a part is missing. A store that never had a reserve works without one.
    pub(crate) fn keep(&self) -> bool {
        if self.is_whole.load(Ordering::Relaxed) {
            return true;
        }
        let is_whole = self.fill().unwrap_or_else(|error| {
            tracing::debug!(error = %chain(&error), "could not reserve space for deletions");
            // Not a reason to refuse pushes: they find out by themselves whether the disk takes
            // writes.
            true
        });
        self.is_whole.store(is_whole, Ordering::Relaxed);
        is_whole
    }

    fn fill(&self) -> Result<bool> {
        let failed = || Error::file("reserve space in", &self.path);
        let (held, disk) =
            (self.held().map_err(failed())?, DiskSpace::of(&self.path).map_err(failed())?);
        let whole = full_size(&disk);
        let bytes = whole.min(held.unwrap_or_default() + disk.free / PARTS_OF_FREE);
        match held {
            Some(held) if held >= bytes => return Ok(held >= whole),
            None if bytes < whole => return Ok(true),
            _ => {}
        }
        match zot_os::current().allocate(&self.open().map_err(failed())?, bytes) {
            // Others were faster.
            Err(error)
                if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) =>
            {
                Ok(false)
            }
            Err(error) => {
                // Without the space, the size of the file says nothing.
                std::fs::remove_file(&self.path).ok();
                Err(failed()(error))
            }
            Ok(()) => Ok(bytes == whole),
        }
    }

    /// Gives up as much as is missing for `needed` bytes of free space. Returns whether that was
    /// anything.
    pub(crate) fn lend(&self, needed: u64) -> bool {
        let lent = DiskSpace::of(&self.path).and_then(|disk| {
            match (needed.checked_sub(disk.free), self.held()?) {
                (Some(missing @ 1..), Some(held @ 1..)) => {
                    self.is_whole.store(false, Ordering::Relaxed);
                    let file = self.open()?;
                    file.set_len(held.saturating_sub(missing))?;
                    // ext4 gives space back when it has synced the change.
                    file.sync_all().map(|()| true)
                }
                _ => Ok(false),
            }
        });
        lent.unwrap_or_else(|error| {
            tracing::warn!(%error, "could not use the space that is reserved for deletions");
            false
        })
    }

    /// Fails like a full disk if writing `bytes` would take space that the reserve lacks. Otherwise
    /// an upload could use up what deletions have freed, and its commit would still be refused.
    pub(crate) fn check_room(&self, bytes: u64) -> io::Result<()> {
        let Ok(Some(held @ ..RESERVE_BYTES)) = self.held() else { return Ok(()) };
        let Ok(disk) = DiskSpace::of(&self.path) else { return Ok(()) };
        if held + disk.free.saturating_sub(bytes) / PARTS_OF_FREE < full_size(&disk) {
            return Err(ErrorKind::StorageFull.into());
        }
        Ok(())
    }

    /// Returns the size of the reserve, if there is one.
    fn held(&self) -> io::Result<Option<u64>> {
        match std::fs::metadata(&self.path) {
            Ok(file) => Ok(Some(file.len())),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn open(&self) -> io::Result<File> {
        OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(&self.path)
    }
}

fn full_size(disk: &DiskSpace) -> u64 {
    RESERVE_BYTES.min(disk.size / PARTS_OF_DISK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_lent_is_missing_until_there_is_space() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("m");
        let reserve = DeletionReserve::of(&path);
        assert!(reserve.keep());
        let whole = reserve.held().unwrap().unwrap();
        assert!(!reserve.lend(0), "there is enough space");
        assert_eq!(reserve.held().unwrap(), Some(whole));
        assert!(reserve.lend(u64::MAX));
        assert_eq!(reserve.held().unwrap(), Some(0));
        assert!(DeletionReserve::of(&path).keep(), "a later process takes it back");
        assert_eq!(reserve.held().unwrap(), Some(whole));
    }
}
