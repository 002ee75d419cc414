//! Makes files durable: first the bytes are synced, then the name is set, then the directory is
//! synced.

use std::{
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::DirBuilderExt,
    path::Path,
};

use zot_metrics::MeasuredStore;
use zot_ports::{Error, Result};

/// Whether changes to files are synced to disk (`storage.commit`).
#[derive(Debug, Clone, Copy)]
pub struct FileDurability {
    durable: bool,
}

impl FileDurability {
    /// Syncs only if changes have to be `durable`.
    pub fn new(durable: bool) -> Self {
        Self { durable }
    }

    pub(crate) fn is_durable(self) -> bool {
        self.durable
    }

    /// Gives a written file its final name, replacing an existing file. The order matters: bytes,
    /// name, directory.
    pub fn publish(self, file: &File, from: &Path, to: &Path) -> Result<()> {
        self.sync_file(file, from)?;
        self.rename(from, to)?;
        self.sync_name(to)
    }

    /// Renames a file. Creates the target directory when absent.
    pub fn rename(self, from: &Path, to: &Path) -> Result<()> {
        match fs::rename(from, to) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.create_directory(parent(to))?;
                fs::rename(from, to).map_err(Error::file("rename to", to))
            }
            renamed => renamed.map_err(Error::file("rename to", to)),
        }
    }

    pub(crate) fn sync_name(self, path: &Path) -> Result<()> {
        self.sync_directory(parent(path))
    }

    pub(crate) fn sync_file(self, file: &File, path: &Path) -> Result<()> {
        if self.durable {
            measured(|| file.sync_data()).map_err(Error::file("sync", path))
        } else {
            Ok(())
        }
    }

    /// Makes the entries of a directory durable.
    pub fn sync_directory(self, path: &Path) -> Result<()> {
        if !self.durable {
            return Ok(());
        }
        let directory = File::open(path).map_err(Error::file("open", path))?;
        let sync = || match directory.sync_all() {
            // Some file systems, such as shared folders of VirtualBox, cannot sync directories.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
            synced => synced,
        };
        measured(sync).map_err(Error::file("sync", path))
    }

    /// Creates a directory and its parents, and syncs each directory that got a new entry.
    pub fn create_directory(self, path: &Path) -> Result<()> {
        if path.is_dir() {
            return Ok(());
        }
        let parent = parent(path);
        self.create_directory(parent)?;
        match DirBuilder::new().mode(0o700).create(path) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                Err(Error::file("create directory", path)(error))
            }
            _ => self.sync_directory(parent),
        }
    }
}

/// Syncs everything below a directory. On Linux, one call syncs its whole file system.
pub fn sync_file_system(directory: &Path) -> Result<()> {
    measured(|| zot_os::current().sync_tree(directory)).map_err(Error::file("sync", directory))
}

fn measured(sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    let call = MeasuredStore::Disk.call("sync");
    let synced = sync();
    call.ended(synced.is_err());
    synced
}

fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}
