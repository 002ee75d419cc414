//! Metadata rows in Redis. `scripts.rs` says how they are kept.

use std::{iter, ops::Bound, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use uuid::Uuid;
use zot_macros::boxed;
use zot_ports::{
    Error, Result,
    drivers::Progress,
    metadata::{
        CommitOutcome, MetadataStore, Row, RowChange, RowCondition, RowCursor, RowKey, RowKind,
        RowRange, RowWrite, Transaction,
    },
};
use zot_redis::{LuaScript, RedisConnection, RedisKeyGroup};

use crate::{
    failure::{RETRY_AFTER, failed},
    loss_detector::RedisLossDetector,
    script_queue::ScriptQueue,
    scripts::{CHANGE, FIND, LIST, PEEK, READ},
    settings,
};

/// The most changes of one transaction. Redis serves no other client meanwhile.
const CHANGES_MAX: usize = 1000;
/// The number of rows that are read at a time. Redis serves no other client meanwhile.
const PAGE_ROWS: usize = 256;

/// How long Redis may be away until calls fail at once. Clients do not notice shorter
/// interruptions, such as a restart.
const AWAY_MAX: Duration = Duration::from_secs(5);
/// The pause between two attempts meanwhile.
const AGAIN_AFTER: Duration = Duration::from_millis(50);

/// The reason for refusing everything after a loss. Another process may have restored the rows
/// since, without some that this one relies on.
const LOST: &str = "Redis has lost metadata: restart this process, so that it rebuilds the metadata from the image layouts";

/// The keys that all scripts use.
const ROWS: [RedisKeyGroup<'_>; 2] = [RedisKeyGroup::Rows, RedisKeyGroup::Order];

/// Metadata in Redis.
#[derive(Debug)]
pub struct RedisMetadata {
    connection: RedisConnection,
    store: String,
    /// Distinguishes these rows from those that replace them after a loss.
    id: Bytes,
    /// The time since when Redis is away, if it is.
    away_since: Mutex<Option<Instant>>,
    losses: RedisLossDetector,
    queue: ScriptQueue,
}

impl RedisMetadata {
    /// Opens the metadata of a store. All processes must use the same name for it.
    ///
    /// # Errors
    /// Fails if Redis cannot be reached, or removes metadata when its memory is full.
    pub async fn open(connection: RedisConnection, store: impl Into<String>) -> Result<Self> {
        if let Some(risk) = Self::check(&connection).await? {
            tracing::warn!("{risk}");
        }
        let id = Bytes::copy_from_slice(Uuid::new_v4().as_bytes());
        let store = store.into();
        let losses =
            RedisLossDetector::begin(&connection, &connection.key(RedisKeyGroup::Rows, &store))
                .await
                .map_err(failed)?;
        let metadata = Self {
            connection,
            store,
            id,
            away_since: Mutex::default(),
            losses,
            queue: ScriptQueue::new(),
        };
        let found = metadata.run("open metadata", &FIND, &ROWS, Vec::new()).await?;
        let id = found.into_iter().flatten().next().unwrap_or_default();
        Ok(Self { id, ..metadata })
    }

    /// Opens the metadata of a store for reading. Returns `None` if there are none, and begins
    /// none.
    ///
    /// # Errors
    /// Fails if Redis cannot be reached.
    pub async fn existing(
        connection: RedisConnection,
        store: impl Into<String>,
    ) -> Result<Option<Self>> {
        let store = store.into();
        let losses =
            RedisLossDetector::begin(&connection, &connection.key(RedisKeyGroup::Rows, &store))
                .await
                .map_err(failed)?;
        let metadata = Self {
            connection,
            store,
            id: Bytes::new(),
            away_since: Mutex::default(),
            losses,
            queue: ScriptQueue::new(),
        };
        let found = metadata.run("look for metadata", &PEEK, &ROWS, Vec::new()).await?;
        Ok(found.into_iter().flatten().next().map(|id| Self { id, ..metadata }))
    }

    /// Checks whether metadata would be safe in Redis, without changing anything. Returns a warning
    /// if they may be lost when it restarts.
    ///
    /// # Errors
    /// Fails like [`Self::open`].
    #[boxed]
    pub async fn check(connection: &RedisConnection) -> Result<Option<&'static str>> {
        settings::check(connection).await
    }

    /// Deletes all rows, except user records and projects, which exist only here. No other process
    /// may use the store. Returns the number of deleted rows. `progress` gets it too, with zero for the
    /// unknown number of all rows.
    ///
    /// If it is interrupted, the store is incomplete; run it again.
    #[boxed]
    pub async fn erase(&self, progress: Progress<'_>) -> Result<u64> {
        let (mut removed, mut after) = (0, Vec::new());
        loop {
            let rows = self.list((Bound::Excluded(after), Bound::Unbounded), PAGE_ROWS).await?;
            let Some((last, _)) = rows.last() else { return Ok(removed) };
            after = last.to_vec();
            // A newer release may have written rows that this one cannot read.
            let others = rows
                .into_iter()
                .map(|(key, _)| key)
                .filter(|key| !RowKey::decode(key).is_ok_and(|key| key.survives_rebuild()));
            let changes: Vec<Bytes> = others
                .flat_map(|key| [key, condition(RowCondition::Anything), Bytes::new()])
                .collect();
            removed += changes.len() as u64 / 3;
            self.change(Uuid::new_v4(), changes).await?;
            progress(removed as usize, 0);
        }
    }

    /// Runs a script. While Redis is away for a moment, tries again.
    async fn run(
        &self,
        act: &'static str,
        script: &'static LuaScript,
        rooms: &[RedisKeyGroup<'_>],
        arguments: Vec<Bytes>,
    ) -> Result<Vec<Option<Bytes>>> {
        let keys: Arc<[_]> =
            rooms.iter().map(|room| self.connection.key(*room, &self.store)).collect();
        let arguments: Arc<[Bytes]> = iter::once(self.id.clone()).chain(arguments).collect();
        loop {
            let call = {
                let (connection, keys, arguments) =
                    (self.connection.clone(), Arc::clone(&keys), Arc::clone(&arguments));
                async move { connection.run(act, script, &keys, &arguments).await }
            };
            let mut response = self.queue.run(call).await?;
            if let (Ok(_), Some(rows)) = (&response, keys.first())
                && let Err(error) = self.losses.check_server(&self.connection, rows).await
            {
                response = Err(error);
            }
            match response {
                Ok(response) => {
                    *self.away_since.lock() = None;
                    return response
                        .ok_or_else(|| Error::out_of_reach("metadata", RETRY_AFTER, LOST));
                }
                Err(zot_redis::RedisCommandError::Unreachable { .. }) if self.may_return_soon() => {
                    sleep(AGAIN_AFTER).await
                }
                Err(error) => return Err(failed(error)),
            }
        }
    }

    fn may_return_soon(&self) -> bool {
        self.away_since.lock().get_or_insert_with(Instant::now).elapsed() < AWAY_MAX
    }

    /// Returns the first stored rows of a range with their keys.
    async fn list(
        &self,
        (mut start, end): (Bound<Vec<u8>>, Bound<Vec<u8>>),
        limit: usize,
    ) -> Result<Vec<(Bytes, Bytes)>> {
        let mut rows = Vec::new();
        while rows.len() < limit {
            let wanted = PAGE_ROWS.min(limit - rows.len());
            let arguments = vec![edge(&start), edge(&end), wanted.to_string().into()];
            let page = self.run("list metadata", &LIST, &ROWS, arguments).await?;
            for pair in page.chunks(2) {
                let [Some(key), Some(row)] = pair else {
                    return Err(Error::damaged("metadata in Redis", "a key has no row"));
                };
                rows.push((key.clone(), row.clone()));
            }
            match rows.last() {
                Some((last, _)) if page.len() == 2 * wanted => {
                    start = Bound::Excluded(last.to_vec())
                }
                _ => break,
            }
        }
        Ok(rows)
    }

    /// Makes changes, each in the three parts that the script expects.
    async fn change(&self, id: Uuid, changes: Vec<Bytes>) -> Result<CommitOutcome> {
        let id = id.to_string();
        let rooms = [RedisKeyGroup::Rows, RedisKeyGroup::Order, RedisKeyGroup::Commits { id: &id }];
        let response = self.run("change metadata", &CHANGE, &rooms, changes).await?;
        let is_changed = matches!(&response[..], [Some(outcome)] if outcome == "changed");
        Ok(if is_changed { CommitOutcome::Committed } else { CommitOutcome::Conflict })
    }
}

#[boxed]
impl MetadataStore for RedisMetadata {
    async fn get(&self, key: &RowKey) -> Result<Option<Row>> {
        Ok(self.get_many(std::slice::from_ref(key)).await?.pop().flatten())
    }

    async fn get_many(&self, keys: &[RowKey]) -> Result<Vec<Option<Row>>> {
        let mut rows = Vec::with_capacity(keys.len());
        for some in keys.chunks(PAGE_ROWS) {
            let arguments = some.iter().map(|key| key.encode().into()).collect();
            for found in self.run("read metadata", &READ, &ROWS, arguments).await? {
                rows.push(found.map(decode).transpose()?);
            }
        }
        Ok(rows)
    }

    async fn scan(&self, scan: &RowRange, limit: usize) -> Result<Vec<(RowKey, Row)>> {
        decode_all(self.list(scan.range(), limit).await?)
    }

    async fn walk(
        &self,
        kind: RowKind,
        after: Option<&RowCursor>,
    ) -> Result<(Vec<(RowKey, Row)>, Option<RowCursor>)> {
        let found = self.list(kind.range(after), PAGE_ROWS).await?;
        let next = found
            .last()
            .filter(|_| found.len() == PAGE_ROWS)
            .map(|(key, _)| RowCursor::new(key.clone()));
        Ok((decode_all(found)?, next))
    }

    fn changes_max(&self) -> usize {
        CHANGES_MAX
    }

    fn losses(&self) -> u64 {
        self.losses.count()
    }

    fn server(&self) -> Option<String> {
        self.losses.run_id().map(|id| format!("Redis with the `run_id` {id}"))
    }

    async fn commit(&self, transaction: Transaction) -> Result<CommitOutcome> {
        if transaction.len() > CHANGES_MAX {
            let reason = format!("it has {} changes, of {CHANGES_MAX} at most", transaction.len());
            return Err(Error::remote("commit a transaction", reason));
        }
        let id = Uuid::new_v4();
        // These 62 bits are random, so a version never returns, even if Redis loses the last
        // changes.
        let version = (id.as_u64_pair().1 & (u64::MAX >> 2)).to_be_bytes();
        let parts = |RowChange { key, expect, write }: RowChange| {
            let row = match write {
                RowWrite::Put(value) => [&version[..], &value[..]].concat().into(),
                RowWrite::Delete => Bytes::new(),
            };
            [key.encode().into(), condition(expect), row]
        };
        self.change(id, transaction.changes.into_iter().flat_map(parts).collect()).await
    }

    async fn close(&self) -> Result<()> {
        // There is nothing to write: acknowledged changes are in Redis.
        Ok(())
    }
}

fn decode_all(rows: Vec<(Bytes, Bytes)>) -> Result<Vec<(RowKey, Row)>> {
    rows.into_iter().map(|(key, row)| Ok((RowKey::decode(&key)?, decode(row)?))).collect()
}

/// Separates the version of a row from its value.
fn decode(row: Bytes) -> Result<Row> {
    let version = row
        .first_chunk()
        .ok_or_else(|| Error::damaged("metadata in Redis", "a row has no version"))?;
    Ok(Row { version: u64::from_be_bytes(*version), value: row.slice(size_of::<u64>()..) })
}

fn condition(expect: RowCondition) -> Bytes {
    match expect {
        RowCondition::Anything => Bytes::from_static(b"*"),
        RowCondition::Present => Bytes::from_static(b"+"),
        RowCondition::Absent => Bytes::from_static(b"-"),
        RowCondition::Version(version) => Bytes::copy_from_slice(&version.to_be_bytes()),
    }
}

/// Converts the end of a range to its form in `ZRANGEBYLEX`. Only the last end may be open.
fn edge(bound: &Bound<Vec<u8>>) -> Bytes {
    match bound {
        Bound::Included(key) => [&b"["[..], key.as_slice()].concat().into(),
        Bound::Excluded(key) => [&b"("[..], key.as_slice()].concat().into(),
        Bound::Unbounded => Bytes::from_static(b"+"),
    }
}
