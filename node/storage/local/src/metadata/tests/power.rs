//! Simulated power cuts. The store's files are in memory and record all operations. For a cut at
//! any moment, this shows what a disk may contain: everything that was synced, and random pages of
//! the rest.

use std::{io, path::Path, sync::Arc};

use ::redb::{Database, StorageBackend};
use parking_lot::Mutex;
use rand::{RngExt as _, SeedableRng as _, rngs::SmallRng};
use zot_ports::{Error, Result, metadata::RowCondition};

use super::super::{CACHE_BYTES, DatabaseOpener, RedbMetadata, journal::JOURNAL_BYTES_MAX};
use crate::metadata::{MetadataStore, RowKey, Transaction};

/// The number of power cuts.
const CUTS: u64 = 30;
const COMMITS: u64 = 60;
/// Large enough to fill the journal several times.
const VALUE_BYTES: usize = 30_000;
/// The number of rows that are written in turn. One more row has the number of the last commit.
const ROWS: u64 = 7;
/// The unit in which a disk writes.
const PAGE_BYTES: usize = 4096;

#[derive(Debug, Clone, Copy, PartialEq)]
enum File {
    Database,
    Journal,
}

enum Act {
    Write(File, usize, Vec<u8>),
    SetLength(File, usize),
    Sync(File),
    /// The commit with this number was acknowledged.
    Acknowledged(u64),
}

type Tape = Arc<Mutex<Vec<Act>>>;

/// A disk with the two files of a store.
#[derive(Clone, Default)]
struct Disk {
    database: Vec<u8>,
    journal: Vec<u8>,
    durable: bool,
    tape: Tape,
}

impl std::fmt::Debug for Disk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Disk")
    }
}

struct Taped {
    file: File,
    bytes: Mutex<Vec<u8>>,
    syncs: bool,
    tape: Tape,
}

impl std::fmt::Debug for Taped {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.file.fmt(f)
    }
}

fn write(bytes: &mut Vec<u8>, offset: usize, data: &[u8]) {
    if bytes.len() < offset + data.len() {
        bytes.resize(offset + data.len(), 0);
    }
    bytes[offset..][..data.len()].copy_from_slice(data);
}

impl StorageBackend for Taped {
    fn len(&self) -> io::Result<u64> {
        Ok(self.bytes.lock().len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        out.copy_from_slice(&self.bytes.lock()[offset as usize..][..out.len()]);
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.tape.lock().push(Act::SetLength(self.file, length as usize));
        self.bytes.lock().resize(length as usize, 0);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        if self.syncs {
            self.tape.lock().push(Act::Sync(self.file));
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.tape.lock().push(Act::Write(self.file, offset as usize, data.to_vec()));
        write(&mut self.bytes.lock(), offset as usize, data);
        Ok(())
    }
}

impl Disk {
    fn file(&self, file: File, bytes: &[u8]) -> Taped {
        let syncs = self.durable || file == File::Database;
        Taped { file, bytes: Mutex::new(bytes.to_vec()), syncs, tape: self.tape.clone() }
    }

    fn open(&self) -> RedbMetadata {
        RedbMetadata::of(Box::new(self.clone()), Path::new("simulated")).unwrap()
    }

    /// Returns the disk after a power cut that follows these operations.
    fn after(&self, acts: &[Act], random: &mut SmallRng) -> Self {
        let database = held(self.database.clone(), acts, File::Database, random);
        let journal = held(self.journal.clone(), acts, File::Journal, random);
        Self { database, journal, durable: self.durable, tape: Tape::default() }
    }
}

impl DatabaseOpener for Disk {
    fn database(&self) -> Result<Database> {
        let mut builder = Database::builder();
        // Repairs are not allowed, because they read the whole file.
        builder.set_cache_size(CACHE_BYTES).set_repair_callback(|repair| repair.abort());
        builder
            .create_with_backend(self.file(File::Database, &self.database))
            .map_err(Error::metadata("open"))
    }

    fn journal(&self) -> Result<Box<dyn StorageBackend>> {
        Ok(Box::new(self.file(File::Journal, &self.journal)))
    }

    fn check_disk(&self, _: u64) -> Result<()> {
        Ok(())
    }
}

/// Returns the possible content of a file that began as `bytes`.
fn held(mut bytes: Vec<u8>, acts: &[Act], of: File, random: &mut SmallRng) -> Vec<u8> {
    let synced =
        acts.iter().rposition(|act| matches!(act, Act::Sync(file) if *file == of)).unwrap_or(0);
    for (at, act) in acts.iter().enumerate() {
        match act {
            Act::Write(file, offset, data) if *file == of => {
                for (index, page) in data.chunks(PAGE_BYTES).enumerate() {
                    if at < synced || random.random() {
                        write(&mut bytes, offset + index * PAGE_BYTES, page);
                    }
                }
            }
            Act::SetLength(file, length) if *file == of && (at < synced || random.random()) => {
                bytes.resize(*length, 0)
            }
            _ => {}
        }
    }
    bytes
}

fn key(name: impl std::fmt::Display) -> RowKey {
    RowKey::Tag("a".parse().unwrap(), format!("t{name}").parse().unwrap())
}

fn row(number: u64) -> RowKey {
    key(number % ROWS)
}

/// Commits `number`: removes the oldest row and writes the next one.
async fn commit(store: &RedbMetadata, number: u64) {
    let mut transaction = Transaction::new();
    transaction.put(key("last"), RowCondition::Anything, number.to_string());
    transaction.put(row(number), RowCondition::Absent, format!("{number:VALUE_BYTES$}"));
    transaction.delete(row(number + 1), RowCondition::Anything);
    store.commit(transaction).await.unwrap();
}

/// Returns the number of the commit whose state the store has. Fails if its state is a mixture.
async fn last(store: &RedbMetadata) -> u64 {
    let last: u64 = store
        .get(&key("last"))
        .await
        .unwrap()
        .map_or(0, |row| String::from_utf8_lossy(&row.value).parse().unwrap());
    for number in (last + 1).saturating_sub(ROWS)..=last {
        let found = store
            .get(&row(number))
            .await
            .unwrap()
            .map(|row| String::from_utf8_lossy(&row.value).trim().parse().unwrap());
        let is_there = number > 0 && number + ROWS > last + 1;
        assert_eq!(found, is_there.then_some(number), "after commit {last}");
    }
    last
}

async fn cut_the_power(durable: bool, lost_max: u64) {
    let disk = Disk { durable, ..Disk::default() };
    let store = disk.open();
    for number in 1..=COMMITS {
        commit(&store, number).await;
        disk.tape.lock().push(Act::Acknowledged(number));
    }
    let acts = std::mem::take(&mut *disk.tape.lock());
    let first = acts.iter().position(|act| matches!(act, Act::Acknowledged(1))).unwrap();
    for seed in 0..CUTS {
        let mut random = SmallRng::seed_from_u64(seed);
        let cut = first + 1 + random.random_range(0..acts.len() - first);
        let number =
            |act: &Act| if let Act::Acknowledged(number) = act { Some(*number) } else { None };
        let acknowledged = acts[..cut].iter().rev().find_map(number).unwrap();
        let disk = disk.after(&acts[..cut], &mut random);
        let store = disk.open();
        let found = last(&store).await;
        assert!(
            found <= acknowledged + 1 && acknowledged <= found + lost_max,
            "seed {seed}: {found} of {acknowledged}"
        );
        // The next cut comes before the database is saved again.
        commit(&store, found + 1).await;
        let acts = std::mem::take(&mut *disk.tape.lock());
        let found_again = last(&disk.after(&acts, &mut random).open()).await;
        assert!(
            found_again <= found + 1 && (!durable || found_again == found + 1),
            "seed {seed}: {found_again} after {found}"
        );
    }
}

#[tokio::test]
async fn a_power_cut_loses_nothing_that_was_acknowledged() {
    cut_the_power(true, 0).await;
}

#[tokio::test]
async fn without_commit_a_power_cut_loses_the_latest_commits_and_nothing_else() {
    cut_the_power(false, JOURNAL_BYTES_MAX / VALUE_BYTES as u64 + 1).await;
}
