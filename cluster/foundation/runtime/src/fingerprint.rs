//! Detects file changes from their metadata, without reading them.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The state of some files. Links are followed, so a replaced link changes it too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileSetFingerprint(Vec<Option<FileState>>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct FileState {
    device: u64,
    inode: u64,
    size: u64,
    modified: (i64, i64),
    /// Changes even if a write leaves the modification time as it was.
    changed: (i64, i64),
}

impl FileSetFingerprint {
    /// The current state of the files. Absent files have one too.
    pub fn of<'a>(paths: impl IntoIterator<Item = &'a Path>) -> Self {
        Self(
            paths
                .into_iter()
                .map(|path| fs::metadata(path).ok().map(|metadata| FileState::of(&metadata)))
                .collect(),
        )
    }
}

impl FileState {
    fn of(metadata: &fs::Metadata) -> Self {
        Self {
            device: metadata.dev(),
            inode: metadata.ino(),
            size: metadata.size(),
            modified: (metadata.mtime(), metadata.mtime_nsec()),
            changed: (metadata.ctime(), metadata.ctime_nsec()),
        }
    }
}
