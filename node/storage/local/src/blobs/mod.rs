//! Bytes in files. A file is written under another name, synced, renamed, and its directory synced,
//! so no reader sees half a blob.

mod durable;
pub mod read;
mod staged;
mod stored;

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use zot_contract::UploadId;
use zot_macros::boxed;
use zot_oci::ByteRange;
use zot_ports::{
    BlobAddress, BlobKey, Error, Result,
    blobs::{BlobStore, Opened, Pieces, StagedBytes, StagingProperties, StoredFile},
    blocking,
};

use crate::{paths::StoragePaths, reserve::DeletionReserve};
use staged::FileStaged;

pub use durable::{FileDurability, sync_file_system};

/// Bytes in files below a root directory.
#[derive(Debug, Clone)]
pub struct FilesystemBlobs {
    layout: StoragePaths,
    durability: FileDurability,
    reserve: Arc<DeletionReserve>,
    /// Whether bytes were committed that may not be on the disk.
    is_behind: Arc<AtomicBool>,
}

impl FilesystemBlobs {
    /// Opens the store below `root`, creating its directories when absent. With `durable`, commits
    /// reach the disk before they return.
    pub fn open(root: &Path, durable: bool) -> Result<Self> {
        let layout = StoragePaths::new(root);
        let durability = FileDurability::new(durable);
        durability.create_directory(&layout.uploads())?;
        let reserve = Arc::new(DeletionReserve::of(&layout.metadata()));
        Ok(Self { layout, durability, reserve, is_behind: Arc::default() })
    }

    /// Notes that bytes were committed.
    fn committed(&self) {
        self.is_behind.store(!self.durability.is_durable(), Ordering::Release);
    }
}

/// Creates a file that only this user can read. Replaces an existing one.
pub fn create(path: &Path) -> Result<File> {
    let created = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path);
    created.map_err(Error::file("create", path))
}

/// Reads all of a file in pieces.
pub fn read_pieces(file: File, path: &Path) -> Result<Pieces> {
    read::entire_file(file, path)
}

/// Removes a file, if it exists.
pub fn remove(path: &Path) -> Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(Error::file("remove", path)(error))
        }
        _ => Ok(()),
    }
}

/// The size of a file, if it exists.
pub fn size(path: &Path) -> Result<Option<u64>> {
    match fs::metadata(path) {
        Ok(metadata) => Ok(Some(metadata.len())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::file("stat", path)(error)),
    }
}

#[boxed]
impl BlobStore for FilesystemBlobs {
    fn staging(&self) -> StagingProperties {
        // Large, because each call goes to another thread.
        StagingProperties {
            durable_when_flushed: false,
            durable_when_committed: self.durability.is_durable(),
            gathered_bytes: 512 << 10,
            reuses_names: true,
        }
    }

    async fn stage(&self, upload: UploadId) -> Result<Box<dyn StagedBytes>> {
        let (store, path) = (self.clone(), self.layout.upload(upload));
        let file = blocking(move || create(&path)).await?;
        Ok(Box::new(FileStaged::new(store, upload, file)))
    }

    async fn resume(
        &self,
        upload: UploadId,
        size: u64,
        _state: &[u8],
    ) -> Result<Option<Box<dyn StagedBytes>>> {
        let path = self.layout.upload(upload);
        let opened = blocking(move || staged::open(&path, size)).await?;
        Ok(opened.map(|file| {
            Box::new(FileStaged::new(self.clone(), upload, file)) as Box<dyn StagedBytes>
        }))
    }

    async fn put(&self, key: &BlobKey, bytes: Bytes) -> Result<()> {
        let (store, upload, target) = (self.clone(), UploadId::random(), self.layout.blob(key));
        blocking(move || {
            let path = store.layout.upload(upload);
            let mut file = create(&path)?;
            let room = store.reserve.check_room(bytes.len() as u64);
            let written =
                room.and_then(|()| file.write_all(&bytes)).map_err(Error::file("write", &path));
            let stored = written.and_then(|()| store.durability.publish(&file, &path, &target));
            // Report the first failure, not that of the removal.
            stored.inspect(|()| store.committed()).inspect_err(|_| drop(remove(&path)))
        })
        .await
    }

    async fn sync(&self) -> Result<bool> {
        if !self.is_behind.swap(false, Ordering::AcqRel) {
            return Ok(false);
        }
        let store = self.clone();
        blocking(move || sync_file_system(store.layout.root()).inspect_err(|_| store.committed()))
            .await
            .map(|()| true)
    }

    async fn read(&self, at: &BlobAddress, size: u64, range: ByteRange) -> Result<Opened> {
        read::read(self.layout.blob(&at.key), size, range).await
    }

    async fn read_original(&self, at: &BlobAddress, size: u64) -> Result<Opened> {
        read::read_aside(self.layout.blob(&at.key), size).await
    }

    async fn size(&self, at: &BlobAddress) -> Result<Option<u64>> {
        let path = self.layout.blob(&at.key);
        blocking(move || size(&path)).await
    }

    async fn delete(&self, at: &BlobAddress) -> Result<()> {
        let path = self.layout.blob(&at.key);
        blocking(move || remove(&path)).await
    }

    async fn folders(&self) -> Result<Vec<String>> {
        let root = self.layout.root().to_owned();
        blocking(move || stored::folders(&root)).await
    }

    async fn files(&self, folder: &str) -> Result<Vec<StoredFile>> {
        let (root, folder) = (self.layout.root().to_owned(), folder.to_owned());
        blocking(move || stored::files(&root, &folder)).await
    }

    async fn staged(&self) -> Result<Vec<UploadId>> {
        let path = self.layout.uploads();
        blocking(move || {
            let entries = fs::read_dir(&path).map_err(Error::file("list", &path))?;
            let names = entries.map(|entry| {
                entry.map(|entry| entry.file_name()).map_err(Error::file("list", &path))
            });
            let names: Vec<_> = names.collect::<Result<_>>()?;
            Ok(names.iter().filter_map(|name| name.to_str()?.parse().ok()).collect())
        })
        .await
    }

    async fn discard(&self, upload: UploadId, _state: &[u8]) -> Result<Vec<String>> {
        let path = self.layout.upload(upload);
        blocking(move || remove(&path)).await.map(|()| Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(target_os = "linux")]
    #[test]
    fn a_file_system_that_cannot_sync_directories_is_used_all_the_same() {
        // Linux refuses it for `/proc` as it does for shared folders of VirtualBox.
        FileDurability::new(true).sync_directory(Path::new("/proc")).unwrap();
    }

    #[tokio::test]
    async fn files_keep_the_contract() {
        for durable in [true, false] {
            let directory = tempfile::tempdir().unwrap();
            let store = FilesystemBlobs::open(directory.path(), durable).unwrap();
            zot_ports::testing::blob_store_suite(&store).await;
        }
    }
}
