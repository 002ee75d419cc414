//! The suite of the port for redb, and tests of faults in its files.

mod power;

use std::{
    io,
    sync::atomic::{AtomicBool, Ordering},
};

use ::redb::StorageBackend;
use bytes::Bytes;
use zot_ports::{
    blobs::MemoryBlobs, metadata::RowCondition, sessions::MemorySessions, testing::metadata_suite,
};
use zot_storage::Engine;

use super::*;

fn key() -> RowKey {
    RowKey::Tag("a".parse().unwrap(), "b".parse().unwrap())
}

fn put(value: &'static str) -> Transaction {
    let mut transaction = Transaction::new();
    transaction.put(key(), RowCondition::Anything, value);
    transaction
}

#[tokio::test]
async fn redb_keeps_the_contract() {
    let directory = tempfile::tempdir().unwrap();
    for durable in [true, false] {
        let store =
            RedbMetadata::open(&directory.path().join(format!("{durable}")), durable).unwrap();
        metadata_suite(&store).await;
    }
}

#[tokio::test]
async fn rows_and_versions_outlive_the_process() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("m");
    let store = RedbMetadata::open(&path, true).unwrap();
    store.commit(put("1")).await.unwrap();
    let before = store.get(&key()).await.unwrap().unwrap();
    store.close().await.unwrap();

    let store = RedbMetadata::open(&path, true).unwrap();
    assert_eq!(store.get(&key()).await.unwrap(), Some(before.clone()));
    store.commit(put("2")).await.unwrap();
    assert!(store.get(&key()).await.unwrap().unwrap().version > before.version);
}

#[tokio::test]
async fn a_store_whose_creation_was_interrupted_is_created_again() {
    let directory = tempfile::tempdir().unwrap();
    // As redb leaves its file before it writes its mark.
    std::fs::write(directory.path().join("m.new"), [0; 10_000]).unwrap();
    let store = RedbMetadata::open(&directory.path().join("m"), true).unwrap();
    store.commit(put("1")).await.unwrap();
    store.close().await.unwrap();
    assert!(!directory.path().join("m.new").exists());
}

#[tokio::test]
async fn a_closed_store_answers_with_an_error() {
    let directory = tempfile::tempdir().unwrap();
    let store = RedbMetadata::open(&directory.path().join("m"), true).unwrap();
    store.close().await.unwrap();
    assert!(store.get(&key()).await.is_err());
    assert!(store.commit(put("1")).await.is_err());
}

/// Faults of a store's files.
#[derive(Debug, Default, Clone)]
struct Faults {
    /// The next sync of the journal panics.
    panics: Arc<AtomicBool>,
    /// The database cannot be opened.
    gone: Arc<AtomicBool>,
    /// There is no space to save the database.
    full: Arc<AtomicBool>,
}

/// Files with faults.
#[derive(Debug)]
struct Faulty {
    files: MetadataFiles,
    faults: Faults,
}

impl DatabaseOpener for Faulty {
    fn database(&self) -> Result<Database> {
        if self.faults.gone.load(Ordering::Acquire) {
            Err(Error::MetadataClosed)
        } else {
            self.files.database()
        }
    }

    fn journal(&self) -> Result<Box<dyn StorageBackend>> {
        Ok(Box::new(FaultyJournal { file: self.files.journal()?, faults: self.faults.clone() }))
    }

    fn check_disk(&self, _: u64) -> Result<()> {
        if self.faults.full.load(Ordering::Acquire) {
            Err(Error::damaged("the disk", "it is full"))
        } else {
            Ok(())
        }
    }
}

#[derive(Debug)]
struct FaultyJournal {
    file: Box<dyn StorageBackend>,
    faults: Faults,
}

impl StorageBackend for FaultyJournal {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        assert!(!self.faults.panics.swap(false, Ordering::AcqRel), "the disk is on fire");
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.file.write(offset, data)
    }
}

/// Returns a store with one row, whose files can have faults.
async fn faulty(directory: &Path) -> (RedbMetadata, Faults) {
    let (path, faults) = (directory.join("m"), Faults::default());
    let source = Faulty { files: MetadataFiles::new(&path, true), faults: faults.clone() };
    let store = RedbMetadata::of(Box::new(source), &path).unwrap();
    store.commit(put("1")).await.unwrap();
    (store, faults)
}

#[tokio::test]
async fn a_store_goes_on_after_a_panic_of_the_database() {
    let directory = tempfile::tempdir().unwrap();
    let (store, faults) = faulty(directory.path()).await;
    let before = store.get(&key()).await.unwrap().unwrap();
    faults.panics.store(true, Ordering::Release);
    assert!(matches!(store.commit(put("2")).await, Err(Error::Metadata { .. })));
    // Reads wait until the store is open again.
    assert!(["1", "2"].map(Bytes::from).contains(&store.get(&key()).await.unwrap().unwrap().value));
    store.commit(put("3")).await.unwrap();
    let after = store.get(&key()).await.unwrap().unwrap();
    assert_eq!(after.value, "3");
    assert!(after.version > before.version);
    store.close().await.unwrap();
}

#[tokio::test]
async fn a_store_that_cannot_be_opened_again_refuses_until_it_can() {
    let directory = tempfile::tempdir().unwrap();
    let (store, faults) = faulty(directory.path()).await;
    faults.gone.store(true, Ordering::Release);
    faults.panics.store(true, Ordering::Release);
    for _ in 0..3 {
        assert!(store.commit(put("2")).await.is_err());
        assert!(store.get(&key()).await.is_err());
    }
    faults.gone.store(false, Ordering::Release);
    while store.commit(put("3")).await.is_err() {
        tokio::task::yield_now().await;
    }
    assert_eq!(store.get(&key()).await.unwrap().unwrap().value, "3");
    faults.gone.store(true, Ordering::Release);
    faults.panics.store(true, Ordering::Release);
    assert!(store.commit(put("4")).await.is_err());
    store.close().await.unwrap();
}

#[tokio::test]
async fn a_full_disk_refuses_changes_and_leaves_reads_alone() {
    let directory = tempfile::tempdir().unwrap();
    let (store, faults) = faulty(directory.path()).await;
    faults.full.store(true, Ordering::Release);
    let large = || {
        let mut transaction = Transaction::new();
        transaction.put(key(), RowCondition::Anything, vec![b'x'; 100_000]);
        transaction
    };
    // The journal has room for some of the commits.
    let mut taken = 0;
    while store.commit(large()).await.is_ok() {
        taken += 1;
    }
    assert_eq!(taken, 5);
    let before = store.database.get().unwrap();
    assert!(store.commit(large()).await.is_err());
    assert!(Arc::ptr_eq(&before, &store.database.get().unwrap()), "the database was opened again");
    drop(before);
    assert_eq!(store.get(&key()).await.unwrap().unwrap().value.len(), 100_000);
    faults.full.store(false, Ordering::Release);
    store.commit(put("2")).await.unwrap();
    store.close().await.unwrap();
}

#[tokio::test]
async fn a_registry_starts_although_a_full_disk_takes_no_change() {
    let directory = tempfile::tempdir().unwrap();
    let (store, faults) = faulty(directory.path()).await;
    faults.full.store(true, Ordering::Release);
    // Smaller and smaller changes fill the journal.
    for length in [100_000, 10_000, 1000, 100] {
        let mut change = Transaction::new();
        change.put(key(), RowCondition::Anything, vec![b'x'; length]);
        while store.commit(change.clone()).await.is_ok() {}
    }
    let mut smallest = Transaction::new();
    smallest.delete(RowKey::Schema, RowCondition::Anything);
    while store.commit(smallest.clone()).await.is_ok() {}

    let engine = Engine::new(
        Arc::new(store),
        Arc::<MemoryBlobs>::default(),
        Arc::<MemorySessions>::default(),
        true,
    );
    engine.in_use_record().begin_use().await.unwrap();
    assert!(engine.content.metadata.get(&key()).await.unwrap().is_some());
}

/// Writes a row as a release without a journal does.
fn write_without_journal(path: &Path, key: &RowKey, value: &str) {
    let database = MetadataFiles::new(path, true).database().unwrap();
    let mut version = 0;
    let writing = database.begin_write().unwrap();
    let mut transaction = Transaction::new();
    transaction.put(key.clone(), RowCondition::Anything, value.to_owned());
    transactions::apply(&writing, &mut version, [&transaction].into_iter()).unwrap();
    writing.commit().unwrap();
}

#[tokio::test]
async fn what_an_older_release_wrote_after_a_crash_is_not_undone() {
    let directory = tempfile::tempdir().unwrap();
    let (path, copy) = (directory.path().join("m"), directory.path().join("after-the-crash"));
    let other = RowKey::Tag("a".parse().unwrap(), "other".parse().unwrap());
    let store = RedbMetadata::open(&path, true).unwrap();
    store.commit(put("saved")).await.unwrap();
    store.close().await.unwrap();
    let store = RedbMetadata::open(&path, true).unwrap();
    store.commit(put("in the journal")).await.unwrap();
    let mut transaction = Transaction::new();
    transaction.put(other.clone(), RowCondition::Absent, "in the journal too");
    store.commit(transaction).await.unwrap();
    // What a killed process leaves.
    for (from, to) in
        [(path.clone(), copy.clone()), (file::journal_path(&path), file::journal_path(&copy))]
    {
        std::fs::copy(from, to).unwrap();
    }
    write_without_journal(&copy, &key(), "by the older release");

    let store = RedbMetadata::open(&copy, true).unwrap();
    assert_eq!(store.get(&key()).await.unwrap().unwrap().value, "by the older release");
    let found = store.get(&other).await.unwrap().unwrap();
    assert_eq!(found.value, "in the journal too");
    store.commit(put("next")).await.unwrap();
    assert!(store.get(&key()).await.unwrap().unwrap().version > found.version);
    store.close().await.unwrap();
}
