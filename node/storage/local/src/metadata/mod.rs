//! Metadata in one redb file on this machine, with a journal beside it.
//!
//! Readers never wait: each uses a snapshot. One thread writes. It commits all waiting transactions
//! together, so concurrent pushes share one `fsync`. A commit is a short write to the journal. The
//! database is saved every few seconds, so that it opens quickly after a crash, however large it
//! is.

mod access;
mod file;
mod journal;
mod keep;
mod metrics;
mod recovery;
mod snapshot;
mod transactions;
mod writer;

use std::{ops::Bound, path::Path, sync::Arc};

use ::redb::{Database, ReadableDatabase, TableDefinition, TableError};
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};
use zot_macros::boxed;
use zot_ports::{
    Error, Result, blocking,
    metadata::{
        CommitOutcome, KeyReader, MetadataStore, Row, RowCursor, RowKey, RowKind, RowRange,
        Transaction, WALKED_ROWS, walked,
    },
};

use self::metrics::waits;
use access::SharedDatabase;
use file::{DatabaseOpener, MetadataFiles};
use snapshot::RowsSnapshot;
use writer::{RedbWriter, RedbWriterRequest};

pub use keep::keep_users;

/// All rows. The value is stored after its version.
const ROWS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("rows");

/// The memory that redb may use to cache pages, in bytes.
const CACHE_BYTES: usize = 32 << 20;

/// The most transactions that wait for the writer. Further callers wait until there is room.
const QUEUE_LENGTH: usize = 1024;

/// Scans of more rows than this run on a blocking thread.
const INLINE_SCAN_ROWS: usize = 256;

/// Metadata in a redb file.
#[derive(Debug)]
pub struct RedbMetadata {
    database: Arc<SharedDatabase>,
    queue: mpsc::Sender<RedbWriterRequest>,
}

impl RedbMetadata {
    /// Opens the file at `path` and creates it when absent. With `durable`, a commit returns when
    /// it is on the disk. Otherwise a power cut may lose the commits of the last seconds.
    pub fn open(path: &Path, durable: bool) -> Result<Self> {
        Self::of(Box::new(MetadataFiles::new(path, durable)), path)
    }

    fn of(source: Box<dyn DatabaseOpener>, path: &Path) -> Result<Self> {
        let (queue, jobs) = mpsc::channel(QUEUE_LENGTH);
        let writer = RedbWriter::open(source, jobs, waits(path))?;
        let database = writer.database();
        // After all that may fail: dropping it in an asynchronous caller would panic.
        let clock = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()
            .map_err(Error::file("start the writer of", path))?;
        std::thread::Builder::new()
            .name("metadata-writer".to_owned())
            .spawn(move || writer.run(&clock))
            .map_err(Error::file("start the writer of", path))?;
        Ok(Self { database, queue })
    }

    /// Returns the first `limit` entries of a scan, as `read` decodes them.
    async fn first<T: Send + 'static>(
        &self,
        scan: &RowRange,
        limit: usize,
        read: fn(&Database, Range, usize) -> Result<Vec<T>>,
    ) -> Result<Vec<T>> {
        let (database, range) = (self.database.opened().await?, scan.range());
        if limit <= INLINE_SCAN_ROWS {
            read(&database, range, limit)
        } else {
            blocking(move || read(&database, range, limit)).await
        }
    }

    async fn submit<T>(
        &self,
        job: impl FnOnce(oneshot::Sender<T>) -> RedbWriterRequest,
    ) -> Result<T> {
        let (reply, response) = oneshot::channel();
        self.queue.send(job(reply)).await.map_err(|_| Error::MetadataClosed)?;
        response.await.map_err(|_| Error::MetadataClosed)
    }
}

/// Runs `read` on a snapshot of the rows. There are no rows before the first commit.
fn read<T>(database: &Database, read: impl FnOnce(Option<&Rows>) -> Result<T>) -> Result<T> {
    read(current(database)?.as_ref())
}

/// The rows as they are at this moment.
fn current(database: &Database) -> Result<Option<Rows>> {
    let transaction = database.begin_read().map_err(Error::metadata("read"))?;
    match transaction.open_table(ROWS) {
        Ok(rows) => Ok(Some(rows)),
        Err(TableError::TableDoesNotExist(_)) => Ok(None),
        Err(error) => Err(Error::metadata("read")(error)),
    }
}

fn scan_rows(database: &Database, range: Range, limit: usize) -> Result<Vec<(RowKey, Row)>> {
    read(database, |rows| rows_in(rows, range, limit))
}

fn rows_in(rows: Option<&Rows>, range: Range, limit: usize) -> Result<Vec<(RowKey, Row)>> {
    let mut keys = KeyReader::default();
    each(rows, range, limit, |key, value| Ok((keys.decode(key)?, row(value)?)))
}

fn scan_keys(database: &Database, range: Range, limit: usize) -> Result<Vec<RowKey>> {
    let mut keys = KeyReader::default();
    read(database, |rows| each(rows, range, limit, |key, _| keys.decode(key)))
}

/// Decodes the first `limit` entries of a range.
fn each<T>(
    rows: Option<&Rows>,
    (start, end): Range,
    limit: usize,
    mut entry: impl FnMut(&[u8], &[u8]) -> Result<T>,
) -> Result<Vec<T>> {
    let Some(rows) = rows else { return Ok(Vec::new()) };
    let range = (start.as_ref().map(Vec::as_slice), end.as_ref().map(Vec::as_slice));
    let found = rows.range::<&[u8]>(range).map_err(Error::metadata("scan"))?;
    let found = found.take(limit).map(|found| {
        let (key, value): FoundEntry<'_> = found.map_err(Error::metadata("scan"))?;
        entry(key.value(), value.value())
    });
    found.collect()
}

/// A range of encoded keys.
type Range = (Bound<Vec<u8>>, Bound<Vec<u8>>);
type Rows = ::redb::ReadOnlyTable<&'static [u8], &'static [u8]>;
type FoundEntry<'a> =
    (::redb::AccessGuard<'a, &'static [u8]>, ::redb::AccessGuard<'a, &'static [u8]>);

fn get(rows: &Rows, key: &RowKey) -> Result<Option<Row>> {
    let found = rows.get(key.encode().as_slice()).map_err(Error::metadata("read"))?;
    found.map(|value| row(value.value())).transpose()
}

/// Splits a stored value into its version and the row's value.
fn row(stored: &[u8]) -> Result<Row> {
    let (version, value) = stored
        .split_first_chunk()
        .ok_or_else(|| Error::damaged("a metadata row", "it is shorter than its version"))?;
    Ok(Row { version: u64::from_le_bytes(*version), value: value.to_vec().into() })
}

#[boxed]
impl MetadataStore for RedbMetadata {
    async fn get(&self, key: &RowKey) -> Result<Option<Row>> {
        read(&*self.database.opened().await?, |rows| rows.map_or(Ok(None), |rows| get(rows, key)))
    }

    async fn get_many(&self, keys: &[RowKey]) -> Result<Vec<Option<Row>>> {
        let database = self.database.opened().await?;
        read(&database, |rows| {
            keys.iter().map(|key| rows.map_or(Ok(None), |rows| get(rows, key))).collect()
        })
    }

    async fn scan(&self, scan: &RowRange, limit: usize) -> Result<Vec<(RowKey, Row)>> {
        self.first(scan, limit, scan_rows).await
    }

    async fn keys(&self, scan: &RowRange, limit: usize) -> Result<Vec<RowKey>> {
        self.first(scan, limit, scan_keys).await
    }

    async fn walk(
        &self,
        kind: RowKind,
        after: Option<&RowCursor>,
    ) -> Result<(Vec<(RowKey, Row)>, Option<RowCursor>)> {
        let (database, range) = (self.database.opened().await?, kind.range(after));
        blocking(move || scan_rows(&database, range, WALKED_ROWS)).await.map(walked)
    }

    async fn snapshot(&self) -> Result<Option<Box<dyn MetadataStore>>> {
        let rows = current(&*self.database.opened().await?)?;
        Ok(Some(Box::new(RowsSnapshot::new(rows))))
    }

    fn changes_max(&self) -> usize {
        usize::MAX
    }

    async fn commit(&self, transaction: Transaction) -> Result<CommitOutcome> {
        self.submit(|reply| RedbWriterRequest::Commit { transaction, reply, asked: Instant::now() })
            .await?
    }

    async fn close(&self) -> Result<()> {
        self.submit(RedbWriterRequest::Close).await
    }
}

#[cfg(test)]
mod tests;
