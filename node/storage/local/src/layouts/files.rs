//! Writes files of image layouts as a whole or not at all, and links them if the file system
//! supports that.

use std::{
    fs::{self, File},
    io::{self, Read, Write},
    path::{Path, PathBuf},
};

use zot_oci::{Digest, DigestAlgorithm, DigestHasher};
use zot_ports::{Error, Result, blobs::PIECE_BYTES};

use crate::{
    blobs::{create, remove, size},
    layouts::IndexStamp,
};

/// The digest of a file's content; nothing if the file does not exist.
pub(super) fn digest_of(path: &Path, algorithm: DigestAlgorithm) -> Result<Option<Digest>> {
    let mut file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(Error::file("open", path)(error)),
    };
    let (mut hasher, mut piece) = (DigestHasher::new(algorithm), vec![0; PIECE_BYTES]);
    loop {
        let length = file.read(&mut piece).map_err(Error::file("read", path))?;
        match piece.get(..length) {
            Some(read) if !read.is_empty() => hasher.update(read),
            _ => return Ok(Some(hasher.finish())),
        }
    }
}

/// The stamp of a file, if it exists.
pub(super) fn stamp(path: &Path) -> Result<Option<IndexStamp>> {
    let found = fs::metadata(path).and_then(|metadata| Ok((metadata.len(), metadata.modified()?)));
    match found {
        Ok((bytes, modified)) => {
            let since = zot_timing::since_epoch(modified);
            Ok(Some(IndexStamp {
                bytes,
                modified_unix_ns: u64::try_from(since.as_nanos()).unwrap_or(u64::MAX),
            }))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::file("stat", path)(error)),
    }
}

/// Writes a file as a whole or not at all.
pub(super) fn replace(path: &Path, bytes: &[u8]) -> Result<()> {
    let beside = beside(path);
    write(&beside, bytes)?;
    fs::rename(&beside, path).map_err(Error::file("rename to", path))
}

pub(super) fn write(path: &Path, bytes: &[u8]) -> Result<()> {
    create(path)?.write_all(bytes).map_err(Error::file("write", path))
}

/// Whether a file exists and holds exactly `bytes`. A file that was not synced before a power cut
/// can have the right size and only zeros.
pub(super) fn holds(path: &Path, bytes: &[u8]) -> Result<bool> {
    Ok(size(path)? == Some(bytes.len() as u64)
        && fs::read(path).map_err(Error::file("read", path))? == bytes)
}

/// Hard-links a file. Copies it if the file system cannot (no hard links, too many of them, or
/// another file system).
pub(super) fn link(from: &Path, to: &Path) -> Result<()> {
    match fs::hard_link(from, to) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Err(Error::stored_file("link", from)(error))
        }
        Err(_) => copy(from, to),
        Ok(()) => Ok(()),
    }
}

/// Copies a file as a whole or not at all.
pub(super) fn copy(from: &Path, to: &Path) -> Result<()> {
    let beside = beside(to);
    let copied = fs::copy(from, &beside).map_err(Error::file("copy", from));
    let named = copied.and_then(|_| fs::rename(&beside, to).map_err(Error::file("rename to", to)));
    // Report the first failure, not that of the removal.
    named.inspect_err(|_| drop(remove(&beside)))
}

/// The temporary name of a file that is being written. No component of a repository name starts
/// with a dot, so the name is free.
fn beside(path: &Path) -> PathBuf {
    path.with_file_name(format!(".{}.new", path.file_name().unwrap_or_default().to_string_lossy()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_that_fails_leaves_nothing() {
        let root = tempfile::tempdir().unwrap();
        let to = root.path().join("to");
        assert!(copy(root.path(), &to).is_err());
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
    }
}
