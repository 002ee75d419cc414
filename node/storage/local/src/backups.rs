//! Backups in a directory.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use bytes::Bytes;
use futures::StreamExt;
use uuid::Uuid;
use zot_macros::boxed;
use zot_ports::{
    Error, Result,
    backups::{BACKUPS, BackupFiles, MARK, begin_backups, has_backups},
    blobs::Pieces,
    blocking,
    layouts::OCI_LAYOUT_FILE,
};

use crate::{
    DirectoryLock,
    blobs::{FileDurability, create, read_pieces, remove},
};

/// The file that a process locks while it writes a backup.
const LOCK: &str = "backup.lock";
/// The folder with files that are being written.
const PARTIAL: &str = "partial";
/// The files that a new file system may have before anything was stored.
const ON_NEW_DISKS: [&str; 2] = ["lost+found", ".Trash-0"];

/// The most bytes that are held before they are written.
const GATHERED_BYTES: usize = 4 << 20;

/// Backups in a directory.
#[derive(Debug)]
pub struct BackupDirectory {
    root: PathBuf,
    /// Held while this process may write.
    _lock: Option<DirectoryLock>,
}

impl BackupDirectory {
    /// Opens a directory with backups, to read them.
    #[boxed]
    pub async fn open(root: &Path) -> Result<Self> {
        let directory = Self { root: root.to_owned(), _lock: None };
        if !has_backups(&directory).await? {
            let root = directory.root.clone();
            blocking(move || entries(&root)).await?;
            return Err(Error::backups(
                directory.root.display(),
                format!("it has no file `{MARK}`, so there are no backups in it"),
            ));
        }
        Ok(directory)
    }

    /// Opens a directory to write backups. It has to exist, and to be empty or have backups.
    ///
    /// # Errors
    /// [`Error::InUse`] while another process writes backups there.
    #[boxed]
    pub async fn open_to_write(root: &Path) -> Result<Self> {
        let path = root.to_owned();
        let is_new = blocking(move || is_new(&path)).await?;
        if !is_new {
            Self::open(root).await?;
        }
        let path = root.to_owned();
        let lock = blocking(move || {
            let lock = DirectoryLock::take(&path.join(LOCK), &path)?;
            let partial = path.join(PARTIAL);
            match fs::remove_dir_all(&partial) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    Err(Error::file("remove", &partial)(error))
                }
                _ => FileDurability::new(true).create_directory(&partial).map(|()| lock),
            }
        });
        let directory = Self { _lock: Some(lock.await?), root: root.to_owned() };
        if is_new {
            begin_backups(&directory).await?;
        }
        Ok(directory)
    }
}

/// The names in a directory. It has to exist, so that a disk that is not mounted is noticed.
fn entries(root: &Path) -> Result<Vec<String>> {
    let found = fs::read_dir(root).and_then(|entries| {
        entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    });
    found.map_err(|error: io::Error| match error.kind() {
        io::ErrorKind::NotFound => Error::backups(
            root.display(),
            "it does not exist: mount its disk, or create the directory before the first backup",
        ),
        _ => Error::file("read", root)(error),
    })
}

/// Whether a directory has nothing yet. Fails if it has files of others.
fn is_new(root: &Path) -> Result<bool> {
    let names = entries(root)?;
    if names.iter().any(|name| name == MARK) {
        return Ok(false);
    }
    // An earlier start may have been interrupted.
    let is_ours = |name: &str| {
        [LOCK, PARTIAL, OCI_LAYOUT_FILE].contains(&name) || ON_NEW_DISKS.contains(&name)
    };
    match names.iter().find(|name| !is_ours(name)) {
        None => Ok(true),
        Some(_) if names.iter().any(|name| name == "_zot" || name == "_blobs") => {
            Err(Error::backups(
                root.display(),
                "it is the root directory of a registry; name an empty directory",
            ))
        }
        Some(other) => {
            let reason = format!(
                "it has files that are not backups, such as `{}`; name an empty directory",
                other.escape_debug()
            );
            Err(Error::backups(root.display(), reason))
        }
    }
}

/// A file that is being written. It is removed unless it gets its name.
struct PartialFile {
    path: PathBuf,
    file: File,
}

impl PartialFile {
    fn create(root: &Path) -> Result<Self> {
        let path = root.join(PARTIAL).join(Uuid::new_v4().to_string());
        Ok(Self { file: create(&path)?, path })
    }

    fn write(&mut self, pieces: &[Bytes]) -> Result<()> {
        pieces
            .iter()
            .try_for_each(|piece| self.file.write_all(piece))
            .map_err(Error::file("write", &self.path))
    }

    fn publish(self, target: &Path) -> Result<()> {
        let durability = FileDurability::new(true);
        durability.sync_file(&self.file, &self.path)?;
        // The registry needs the memory more.
        zot_os::current().evict(&self.file, 0, None);
        durability.rename(&self.path, target)
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        // After it got its name, there is nothing to remove.
        remove(&self.path).ok();
    }
}

#[boxed]
impl BackupFiles for BackupDirectory {
    async fn list(&self, folder: &str) -> Result<Vec<(String, u64)>> {
        let path = self.root.join(folder);
        blocking(move || {
            let entries = match fs::read_dir(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
                entries => entries.map_err(Error::file("list", &path))?,
            };
            let sized = entries.map(|entry| {
                let entry = entry?;
                Ok((entry.file_name().to_string_lossy().into_owned(), entry.metadata()?.len()))
            });
            sized.collect::<io::Result<_>>().map_err(Error::file("list", &path))
        })
        .await
    }

    async fn read(&self, name: &str) -> Result<Option<Bytes>> {
        let path = self.root.join(name);
        blocking(move || match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            found => found.map(|bytes| Some(bytes.into())).map_err(Error::file("read", &path)),
        })
        .await
    }

    async fn open(&self, name: &str) -> Result<Option<Pieces>> {
        let path = self.root.join(name);
        blocking(move || match File::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            opened => read_pieces(opened.map_err(Error::file("open", &path))?, &path).map(Some),
        })
        .await
    }

    async fn write(&self, name: &str, mut content: Pieces) -> Result<()> {
        let (root, target) = (self.root.clone(), self.root.join(name));
        let (mut partial, mut gathered, mut bytes) = (None::<PartialFile>, Vec::new(), 0);
        while let Some(piece) = content.next().await.transpose()? {
            bytes += piece.len();
            gathered.push(piece);
            if bytes >= GATHERED_BYTES {
                let (root, pieces, file) =
                    (root.clone(), std::mem::take(&mut gathered), partial.take());
                partial = Some(blocking(move || written(&root, file, &pieces)).await?);
                bytes = 0;
            }
        }
        blocking(move || written(&root, partial, &gathered)?.publish(&target)).await
    }

    async fn sync(&self) -> Result<()> {
        let root = self.root.clone();
        blocking(move || {
            let durability = FileDurability::new(true);
            let blobs = root.join("blobs");
            let algorithms = fs::read_dir(&blobs)
                .into_iter()
                .flatten()
                .filter_map(|entry| Some(entry.ok()?.path()));
            let changed: Vec<PathBuf> =
                algorithms.chain([blobs, root.join(BACKUPS), root]).collect();
            changed
                .iter()
                .filter(|path| path.is_dir())
                .try_for_each(|path| durability.sync_directory(path))
        })
        .await
    }

    async fn remove(&self, name: &str) -> Result<()> {
        let path = self.root.join(name);
        blocking(move || remove(&path)).await
    }

    async fn room(&self) -> Result<Option<u64>> {
        let root = self.root.clone();
        blocking(move || {
            let disk = rustix::fs::statvfs(&root)
                .map_err(|error| Error::file("check the free space of", &root)(error.into()))?;
            Ok(Some(disk.f_bavail.saturating_mul(disk.f_frsize)))
        })
        .await
    }

    fn location(&self) -> String {
        self.root.display().to_string()
    }

    fn scratch(&self) -> PathBuf {
        self.root.join(PARTIAL)
    }
}

/// Appends pieces to a file, which is created if there is none.
fn written(root: &Path, file: Option<PartialFile>, pieces: &[Bytes]) -> Result<PartialFile> {
    let mut file = file.map_or_else(|| PartialFile::create(root), Ok)?;
    file.write(pieces)?;
    Ok(file)
}
