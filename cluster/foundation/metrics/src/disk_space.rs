//! Free and total space on local disks, for decisions and for metrics.

use std::{
    io,
    os::fd::AsFd,
    path::{Path, PathBuf},
};

use rustix::fs::StatVfs;

use crate::Gauges;

static FREE: Gauges<1> = Gauges::new(
    "zot_disk_free_bytes",
    "Free space on the file system of a local directory of this process.",
    ["directory"],
);
static SIZE: Gauges<1> = Gauges::new(
    "zot_disk_size_bytes",
    "Size of the file system of a local directory of this process.",
    ["directory"],
);

/// The space on the disk of a file or directory, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    /// The space that this user may still fill.
    pub free: u64,
    /// The size of the disk, without what is reserved for others, for example for root.
    pub size: u64,
}

impl DiskSpace {
    /// Measures the disk of a file or directory. If it does not exist, measures the disk on which
    /// it would be created.
    ///
    /// # Errors
    /// The path cannot be accessed.
    pub fn of(path: &Path) -> io::Result<Self> {
        let existing =
            path.ancestors().find(|ancestor| ancestor.exists()).unwrap_or(Path::new("."));
        Ok(Self::new(rustix::fs::statvfs(existing)?))
    }

    /// Measures the disk of an open file.
    ///
    /// # Errors
    /// The system does not report it.
    pub fn of_file(file: impl AsFd) -> io::Result<Self> {
        Ok(Self::new(rustix::fs::fstatvfs(file)?))
    }

    /// Shows the space on the disks of some directories. If one cannot be measured, the others are
    /// still shown.
    ///
    /// # Errors
    /// A path cannot be accessed.
    pub fn show(directories: &[PathBuf]) -> io::Result<()> {
        let show = |directory: &PathBuf| {
            let (Self { free, size }, name) =
                (Self::of(directory)?, directory.display().to_string());
            FREE.set([&name], free as f64);
            SIZE.set([&name], size as f64);
            Ok(())
        };
        directories.iter().map(show).fold(Ok(()), io::Result::and)
    }

    fn new(disk: StatVfs) -> Self {
        let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
        let used = disk.f_blocks.saturating_sub(disk.f_bfree);
        Self { free: bytes(disk.f_bavail), size: bytes(used + disk.f_bavail) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_is_missing_has_the_disk_of_its_parent() {
        let directory = tempfile::tempdir().unwrap();
        let size = DiskSpace::of(directory.path()).unwrap().size;
        assert!(size > 0);
        assert_eq!(DiskSpace::of(&directory.path().join("a/b")).unwrap().size, size);
    }
}
