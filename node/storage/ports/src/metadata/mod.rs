//! The port for metadata: rows with versions, changed by conditional transactions.
//!
//! The port knows nothing of images. The engine above it defines what rows mean and which rows
//! change together.

mod commit_hook;
mod key;
mod memory;
mod outage;
mod range_reader;
mod retries;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod suite;
mod table;

use std::{fmt::Debug, sync::Arc};

use bytes::Bytes;

use zot_macros::boxed;

use crate::Result;
pub use commit_hook::CommitHook;
pub use key::KeyReader;
pub use key::{RowKey, RowKind, RowRange};
pub use memory::{MemoryBackup, MemoryMetadata};
pub use outage::OutageDetector;
pub use range_reader::{RangeEntry, RangeReader, RowSource};
pub use retries::{ConflictRetries, retry_conflicts, retry_for_value};
pub use table::{
    RawValue, RowSet, RowValue, Table, TableKey, TableRange, TableReader, TableRow, Writable,
};

/// The most bytes of a blob or manifest that are stored in its metadata row instead of the blob
/// store.
///
/// A row is read in microseconds, and one sync makes many rows durable. A file needs two `fsync` of
/// its own.
pub const INLINE_BYTES_MAX: usize = 16 << 10;

/// The number of rows that a walk over ordered rows returns at a time.
pub const WALKED_ROWS: usize = 1000;

/// Returns a result page of ordered rows and the cursor for the next page. A page that is not full
/// is the last.
pub fn walked(rows: Vec<(RowKey, Row)>) -> (Vec<(RowKey, Row)>, Option<RowCursor>) {
    let next = rows
        .last()
        .filter(|_| rows.len() == WALKED_ROWS)
        .map(|(key, _)| RowCursor::new(key.encode()));
    (rows, next)
}

/// A store of rows.
///
/// # Contract
/// - A transaction is applied whole, if all its conditions hold at one instant, or not at all.
/// - When [`MetadataStore::commit`] returns [`CommitOutcome::Committed`], the rows are durable and
///   every later read sees them.
/// - A row gets a new version with each write; no version is ever used twice for one key.
/// - A failed read is an error, never an absent row.
#[boxed]
pub trait MetadataStore: Debug + Send + Sync {
    /// Returns a row, or `None` if it does not exist.
    async fn get(&self, key: &RowKey) -> Result<Option<Row>>;

    /// Returns several rows, in the order of `keys`.
    async fn get_many(&self, keys: &[RowKey]) -> Result<Vec<Option<Row>>>;

    /// Returns the first `limit` rows of a scan, ordered by key.
    async fn scan(&self, scan: &RowRange, limit: usize) -> Result<Vec<(RowKey, Row)>>;

    /// Returns the keys of the first `limit` rows of a scan, in order. For lists of names, which do
    /// not need the values.
    async fn keys(&self, scan: &RowRange, limit: usize) -> Result<Vec<RowKey>> {
        Ok(self.scan(scan, limit).await?.into_iter().map(|(key, _)| key).collect())
    }

    /// Returns some rows of a kind, in no order, and the cursor for the next call; `None` at the
    /// end.
    ///
    /// For background work only: a store that spreads rows over machines reads all of them. Rows
    /// that exist during the whole walk are returned. Rows that change meanwhile may be returned in
    /// an older state.
    async fn walk(
        &self,
        kind: RowKind,
        after: Option<&RowCursor>,
    ) -> Result<(Vec<(RowKey, Row)>, Option<RowCursor>)>;

    /// Returns all rows as they are at this moment; later changes do not affect them. Returns
    /// nothing if the store cannot do this: its scans show the changes of others.
    ///
    /// Drop it soon: a local store keeps all replaced rows until then.
    async fn snapshot(&self) -> Result<Option<Box<dyn MetadataStore>>> {
        Ok(None)
    }

    /// The most changes in one transaction: at least eight, and two more for each sink of events.
    fn changes_max(&self) -> usize;

    /// How often the store may have lost its last changes since it was opened: another server took
    /// over, or the server restarted. A response comes after the loss was counted that it may be
    /// wrong about.
    fn losses(&self) -> u64 {
        0
    }

    /// Describes the server that this process is connected to, for people and without secrets. An
    /// address alone would not do: it may lead two processes to different servers.
    fn server(&self) -> Option<String> {
        None
    }

    /// Applies a transaction.
    async fn commit(&self, transaction: Transaction) -> Result<CommitOutcome>;

    /// Finishes pending work and releases the store.
    async fn close(&self) -> Result<()>;
}

/// The position of a walk. Only the store that made it can read it: it need not be the key of a row
/// that this release knows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowCursor(Bytes);

impl RowCursor {
    /// Creates a cursor from the store's own encoding.
    pub fn new(bytes: impl Into<Bytes>) -> Self {
        Self(bytes.into())
    }

    /// Returns the store's own encoding.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

/// A stored row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// The value that was written.
    pub value: Bytes,
    /// Changes with each write of the row.
    pub version: u64,
}

/// Changes to rows that are applied together or not at all.
#[derive(Debug, Default, Clone)]
pub struct Transaction {
    /// The changes, at most one for each row.
    pub changes: Vec<RowChange>,
    /// Whether they add content, as a push does. A store on a full disk refuses these first, so
    /// that deletions still work. Stores without such a limit ignore it.
    pub adds_content: bool,
    /// The caller checks it before the commit. A store that waits for read leases checks it again
    /// afterwards, and reports a conflict if it no longer holds. Drivers ignore it.
    pub precondition: Option<Arc<dyn CommitPrecondition>>,
}

/// A condition of a transaction that is not about the rows of its store, so it cannot be atomic.
#[boxed]
pub trait CommitPrecondition: Debug + Send + Sync {
    /// Whether the transaction may be committed now.
    async fn holds(&self) -> Result<bool>;
}

/// A change to one row.
#[derive(Debug, Clone)]
pub struct RowChange {
    /// The row.
    pub key: RowKey,
    /// The condition on the row before the change.
    pub expect: RowCondition,
    /// The new value, or the removal.
    pub write: RowWrite,
}

/// The new state of a row.
#[derive(Debug, Clone)]
pub enum RowWrite {
    /// Replaces or creates the row with this value.
    Put(Bytes),
    /// Removes the row if it exists.
    Delete,
}

/// A condition on a row. A transaction is applied only if all its conditions hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowCondition {
    /// Always holds.
    Anything,
    /// The row does not exist.
    Absent,
    /// The row exists, in any version.
    Present,
    /// The row exists in this version.
    Version(u64),
}

impl RowCondition {
    /// The condition that a row still has the version that was read; `None` is an absent row.
    pub fn unchanged(version: Option<u64>) -> Self {
        version.map_or(Self::Absent, Self::Version)
    }

    /// Returns whether the condition holds for a row of `version`; `None` is an absent row.
    pub fn holds(self, version: Option<u64>) -> bool {
        match self {
            Self::Anything => true,
            Self::Absent => version.is_none(),
            Self::Present => version.is_some(),
            Self::Version(expected) => version == Some(expected),
        }
    }

    /// Returns the condition that holds if both hold, or `None` if they contradict each other.
    pub fn and(self, other: Self) -> Option<Self> {
        match (self, other) {
            (Self::Anything, expect) | (expect, Self::Anything) => Some(expect),
            (Self::Present, version @ Self::Version(_))
            | (version @ Self::Version(_), Self::Present) => Some(version),
            (one, other) => (one == other).then_some(one),
        }
    }
}

/// The outcome of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommitOutcome {
    /// It was applied.
    Committed,
    /// A condition did not hold, and nothing was changed. The caller reads again and decides anew.
    Conflict,
}

impl Transaction {
    /// Creates an empty transaction.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a transaction with these changes, which add no content.
    pub fn of(changes: Vec<RowChange>) -> Self {
        Self { changes, ..Self::default() }
    }

    /// Whether the transaction has a precondition that no longer holds.
    pub async fn is_outdated(&self) -> Result<bool> {
        match &self.precondition {
            Some(precondition) => Ok(!precondition.holds().await?),
            None => Ok(false),
        }
    }

    /// Adds a change that writes a row.
    pub fn put(&mut self, key: RowKey, expect: RowCondition, value: impl Into<Bytes>) {
        self.changes.push(RowChange { key, expect, write: RowWrite::Put(value.into()) });
    }

    /// Adds a change that removes a row.
    pub fn delete(&mut self, key: RowKey, expect: RowCondition) {
        self.changes.push(RowChange { key, expect, write: RowWrite::Delete });
    }

    /// Adds a change.
    pub fn push(&mut self, change: RowChange) {
        self.changes.push(change);
    }

    /// Returns the number of rows that the transaction changes.
    pub fn len(&self) -> usize {
        self.changes.len()
    }

    /// Returns whether the transaction changes nothing.
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }
}

/// The prefix of lease rows. They are of the same kind as those of background jobs, so that an older
/// release can still rebuild the store.
pub const LEASE_ROWS: &str = "lease/";

/// The prefix of the rows with the reports of images in use, which a rebuild keeps.
pub const IMAGE_USE_ROWS: &str = "use-";
