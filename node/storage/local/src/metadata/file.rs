//! The files of the metadata: the database and its journal.

use std::{
    fmt::Debug,
    fs::{self, File, OpenOptions},
    io,
    os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use ::redb::{Database, DatabaseError, StorageBackend, StorageError};
use zot_metrics::DiskSpace;
use zot_ports::{Error, Result};

use super::{CACHE_BYTES, journal::JOURNAL_BYTES_MAX};
use crate::{
    blobs::{FileDurability, remove},
    reserve::DeletionReserve,
};

/// The unit in which the system counts the allocated blocks of a file.
const BLOCK_BYTES: u64 = 512;

/// The most bytes of the database that change for each byte of the journal, in practice: a row of a
/// hundred bytes changes a page or two.
const PAGES_PER_JOURNAL: u64 = 16;

/// The space that a save needs even for the smallest change, in bytes.
const SAVE_BYTES: u64 = 1 << 20;

/// Opens a database and its journal, also again after an error.
pub(super) trait DatabaseOpener: Debug + Send {
    /// Opens the database. Creates it when absent.
    fn database(&self) -> Result<Database>;

    /// Opens the file of the journal. Creates it when absent.
    fn journal(&self) -> Result<Box<dyn StorageBackend>>;

    /// Fails if the disk refuses writes, or has too little space to save what `journal_bytes` of
    /// the journal changed.
    ///
    /// Call it before a save. After a failed write redb must open the database again, and reads
    /// wait for that.
    fn check_disk(&self, journal_bytes: u64) -> Result<()>;

    /// Reserves space for deletions. Returns `false` while some of it is missing, because deletions
    /// needed it. Pushes must wait then.
    fn keep_reserve(&self) -> bool {
        true
    }

    /// Frees as much of the reserve as a save of what `journal_bytes` of the journal changed may
    /// need. Returns whether that was anything.
    fn lend_reserve(&self, _journal_bytes: u64) -> bool {
        false
    }
}

/// The files of a store on this machine.
#[derive(Debug)]
pub(super) struct MetadataFiles {
    path: PathBuf,
    reserve: DeletionReserve,
    /// Whether commits wait for the disk. Saving the database always does: otherwise a power cut
    /// could leave a mixture of old and new pages.
    durable: bool,
}

/// Returns the path of the journal that belongs to the database at `path`.
pub(super) fn journal_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".journal");
    name.into()
}

impl MetadataFiles {
    pub(super) fn new(path: &Path, durable: bool) -> Self {
        Self { path: path.to_owned(), reserve: DeletionReserve::of(path), durable }
    }

    /// Opens a database over this backend.
    pub(super) fn database_over(&self, backend: impl StorageBackend) -> Result<Database> {
        let database = Database::builder().set_cache_size(CACHE_BYTES).create_with_backend(backend);
        let is_full = |error: &io::Error| {
            matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
        };
        database.map_err(|error| match error {
            // The file is whole. A rebuild would delete one that is damaged.
            DatabaseError::Storage(StorageError::Io(error)) if is_full(&error) => {
                Error::file("write to", &self.path)(error)
            }
            error => Error::OpenMetadata { path: self.path.clone(), source: error.into() },
        })
    }

    /// Creates the database under another name first, if it is absent: redb refuses a file whose
    /// creation was interrupted.
    fn create(&self) -> Result<()> {
        if self.path.try_exists().map_err(Error::file("look for", &self.path))? {
            return Ok(());
        }
        let new = self.path.with_extension("new");
        remove(&new)?;
        drop(self.database_over(DatabaseFileBackend::open(&new, true)?)?);
        // The name survives a power cut once the file is opened.
        fs::rename(&new, &self.path).map_err(Error::file("name", &self.path))
    }

    /// Opens the file of the database.
    pub(super) fn backend(&self) -> Result<DatabaseFileBackend> {
        DatabaseFileBackend::open(&self.path, true)
    }
}

impl DatabaseOpener for MetadataFiles {
    fn database(&self) -> Result<Database> {
        self.create()?;
        self.database_over(self.backend()?)
    }

    fn journal(&self) -> Result<Box<dyn StorageBackend>> {
        let backend = DatabaseFileBackend::open(&journal_path(&self.path), self.durable)?;
        // Filled in advance, so that commits neither need space nor change the size of the file. If
        // the disk is full, the first commit reports it.
        backend.fill(JOURNAL_BYTES_MAX).ok();
        Ok(Box::new(backend))
    }

    fn check_disk(&self, journal_bytes: u64) -> Result<()> {
        let opened = OpenOptions::new()
            .write(true)
            .open(&self.path)
            .and_then(|file| Ok((file.metadata()?, DiskSpace::of_file(&file)?)));
        let (file, disk) = opened.map_err(Error::file("write to", &self.path))?;
        // redb grows its file without writing to it, so these blocks may not be allocated yet.
        let missing = file.len().saturating_sub(file.blocks() * BLOCK_BYTES);
        let needed = missing.min(needed_bytes(journal_bytes));
        if needed <= disk.free {
            Ok(())
        } else {
            Err(Error::file("write to", &self.path)(io::ErrorKind::StorageFull.into()))
        }
    }

    fn keep_reserve(&self) -> bool {
        self.reserve.keep()
    }

    fn lend_reserve(&self, journal_bytes: u64) -> bool {
        self.reserve.lend(needed_bytes(journal_bytes))
    }
}

/// The most space that a save needs for what `journal_bytes` of the journal changed.
fn needed_bytes(journal_bytes: u64) -> u64 {
    SAVE_BYTES + PAGES_PER_JOURNAL * journal_bytes
}

#[derive(Debug)]
pub(super) struct DatabaseFileBackend {
    file: File,
    durable: bool,
}

impl DatabaseFileBackend {
    fn open(path: &Path, durable: bool) -> Result<Self> {
        let opened = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(path);
        let file = opened.map_err(Error::file("open", path))?;
        if let Some(directory) = path.parent() {
            // Makes the name of a new file survive a power cut.
            FileDurability::new(durable).sync_directory(directory)?;
        }
        Ok(Self { file, durable })
    }

    /// Writes zeros from the end of the file up to `length`.
    fn fill(&self, length: u64) -> io::Result<()> {
        let end = self.len()?;
        let missing = usize::try_from(length.saturating_sub(end)).map_err(io::Error::other)?;
        self.write(end, &vec![0; missing])
    }
}

impl StorageBackend for DatabaseFileBackend {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(out, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        // Without durability, the kernel writes later. A crash of the process loses nothing, a
        // power cut may.
        if self.durable { self.file.sync_data() } else { Ok(()) }
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.file.write_all_at(data, offset)
    }
}
