//! Creates several files as a unit: after a failure, none of them is left.

use std::{
    fs::{self, Permissions},
    io::{self, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use tempfile::NamedTempFile;

/// Files and directories that are removed again when this is dropped, unless they are kept.
#[derive(Debug, Default)]
pub(super) struct NewFiles {
    files: Vec<PathBuf>,
    directories: Vec<PathBuf>,
}

impl NewFiles {
    /// Creates a file and its directories. Fails if the file exists.
    pub(super) fn create(&mut self, path: &str, text: &str, mode: u32) -> anyhow::Result<()> {
        self.write(Path::new(path), text, mode).with_context(|| format!("create `{path}`"))
    }

    /// Keeps everything that was created.
    pub(super) fn keep(mut self) {
        self.files.clear();
        self.directories.clear();
    }

    fn write(&mut self, path: &Path, text: &str, mode: u32) -> io::Result<()> {
        let parent = path.parent().unwrap_or(path);
        self.create_directory(parent)?;
        let mut file = NamedTempFile::new_in(parent)?;
        file.write_all(text.as_bytes())?;
        file.as_file().set_permissions(Permissions::from_mode(mode))?;
        file.as_file().sync_all()?;
        file.persist_noclobber(path)?;
        self.files.push(path.to_owned());
        Ok(())
    }

    fn create_directory(&mut self, path: &Path) -> io::Result<()> {
        if let Some(parent) = path.parent().filter(|_| !path.is_dir()) {
            self.create_directory(parent)?;
        }
        // A path that ends with `..` exists as soon as its parent does.
        if !path.is_dir() {
            fs::create_dir(path)?;
            self.directories.push(path.to_owned());
        }
        Ok(())
    }
}

impl Drop for NewFiles {
    fn drop(&mut self) {
        // The command is already failing with the error that matters.
        for file in &self.files {
            fs::remove_file(file).ok();
        }
        for directory in self.directories.iter().rev() {
            fs::remove_dir(directory).ok();
        }
    }
}
