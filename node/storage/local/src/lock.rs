//! A file lock, which is released when its process exits.

use std::{
    fs::{File, OpenOptions, TryLockError},
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

use zot_ports::{Error, Result};

use crate::blobs::FileDurability;

/// A lock on a directory, held for as long as this lives.
#[derive(Debug)]
pub struct DirectoryLock {
    _file: File,
}

impl DirectoryLock {
    /// Locks `directory` for this process, through the lock on `file`. Creates both when absent.
    ///
    /// # Errors
    /// [`Error::InUse`] if another process holds the lock.
    pub fn take(file: &Path, directory: &Path) -> Result<Self> {
        if let Some(parent) = file.parent() {
            FileDurability::new(true).create_directory(parent)?;
        }
        let opened =
            OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(file);
        let opened = opened.map_err(Error::file("open", file))?;
        match opened.try_lock() {
            Ok(()) => Ok(Self { _file: opened }),
            Err(TryLockError::WouldBlock) => Err(Error::InUse { path: directory.to_owned() }),
            Err(TryLockError::Error(error)) => Err(Error::file("lock", file)(error)),
        }
    }
}
