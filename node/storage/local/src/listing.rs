//! Lists directories.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use zot_ports::{Error, Result};

/// The entries of a directory; none if it does not exist.
pub(crate) fn entries(path: &Path) -> Result<Vec<(PathBuf, fs::FileType)>> {
    let listed = match fs::read_dir(path) {
        Ok(listed) => listed,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(Error::file("list", path)(error)),
    };
    let entry = |entry: io::Result<fs::DirEntry>| {
        let entry = entry?;
        Ok((entry.path(), entry.file_type()?))
    };
    listed.map(entry).collect::<io::Result<_>>().map_err(Error::file("list", path))
}
