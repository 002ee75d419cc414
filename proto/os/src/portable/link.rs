//! A short path to a directory, through a temporary symbolic link.

use std::{
    fs::{self, DirBuilder},
    hash::{BuildHasher as _, RandomState},
    io,
    os::unix::fs::{DirBuilderExt as _, symlink},
    path::{Path, PathBuf},
};

use crate::ShortPath;

const LINK: &str = "link";

/// The directory of the link. Only this user can enter it, so no other can redirect the link.
#[derive(Debug)]
struct PrivateDirectory(PathBuf);

impl Drop for PrivateDirectory {
    fn drop(&mut self) {
        fs::remove_file(self.0.join(LINK)).ok();
        fs::remove_dir(&self.0).ok();
    }
}

pub(super) fn short_path(directory: &Path) -> io::Result<ShortPath> {
    let target = fs::canonicalize(directory)?;
    // `TMPDIR` may be too long itself. Each `RandomState` has its own random keys.
    let private = PathBuf::from(format!("/tmp/zot-{:016x}", RandomState::new().hash_one(&target)));
    DirBuilder::new().mode(0o700).create(&private)?;
    let (link, private) = (private.join(LINK), PrivateDirectory(private));
    symlink(target, &link)?;
    Ok(ShortPath::new(link, private))
}
