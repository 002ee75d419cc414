//! The rows as a client's read of one repository sees them.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tokio::time::timeout;
use zot_macros::boxed;
use zot_metrics::MeasuredCache;
use zot_oci::RepositoryName;
use zot_ports::metadata::{
    CommitOutcome, MetadataStore, Row, RowCursor, RowKey, RowKind, RowRange, Transaction,
};
use zot_runtime::tasks::{BatchCaller, spawn};

use super::{MetadataCache, invalidation::repository_of};
use crate::{Error, Result};

/// How long a call that allows stale rows waits for a database that was reachable until now. Other
/// nodes have already waited for it in vain.
const REACHED_WITHIN: Duration = Duration::from_millis(250);

/// When a client should try again for content that is not in memory.
const RETRY_AFTER: Duration = Duration::from_secs(5);

const NOT_IN_MEMORY: &str =
    "the database is unreachable, and this content is not served from memory";

/// A store of rows whose `get` serves the rows of a repository from a cache.
#[derive(Debug)]
pub(crate) struct CachedReads {
    pub(crate) cache: Arc<MetadataCache>,
    /// The store for all other calls. It commits through the cache.
    pub(crate) metadata: Arc<dyn MetadataStore>,
    pub(crate) repository: RepositoryName,
    /// Whether rows from memory replace a database that is unreachable.
    pub(crate) allows_stale: bool,
}

impl CachedReads {
    async fn current(&self, key: &RowKey) -> Result<Option<Row>> {
        let (cache, cached) = (&self.cache, (self.repository.clone(), key.clone()));
        let losses = cache.losses();
        let found = cache.state.lock().look_up(&cached, losses);
        MeasuredCache::Metadata.read(found.is_ok());
        let miss = match found {
            Ok(row) => return Ok(Some(row)),
            Err(miss) => miss,
        };
        if let Some(token) = miss.acquires {
            spawn(Arc::clone(cache).acquire(self.repository.clone(), token));
        }
        // A read may not be polled for a while, so a task makes the calls that reads share.
        let start_task = || {
            let cache = Arc::clone(cache);
            let key = key.clone();
            spawn(async move { cache.reads.call_for_batches(&key, || cache.get(&key)).await });
        };
        let row = cache.reads.run(key, BatchCaller::Task(&start_task), &|_| cache.get(key)).await?;
        cache.state.lock().store(cached, miss, row.as_ref());
        Ok(row)
    }

    async fn current_or_stale(&self, key: &RowKey) -> Result<Option<Row>> {
        if !self.skips_database() {
            match timeout(REACHED_WITHIN, self.current(key)).await {
                Ok(Err(error)) if error.is_out_of_reach() => {}
                Ok(result) => return result,
                Err(_) => self.cache.is_unreachable.store(true, Ordering::Relaxed),
            }
        }
        let options = &self.cache.options;
        if matches!(key, RowKey::Tag(..)) && !options.stale_tags {
            return Err(unreachable_database());
        }
        let cached = (self.repository.clone(), key.clone());
        let mut state = self.cache.state.lock();
        if state.has_tombstone(&cached) {
            // After `out_of_reach` the gateway would ask other nodes, which may have the old row.
            return Err(Error::unavailable("metadata", RETRY_AFTER, NOT_IN_MEMORY));
        }
        state.stale(&cached, options.stale_for).map(Some).ok_or_else(unreachable_database)
    }

    fn skips_database(&self) -> bool {
        self.allows_stale && self.cache.is_unreachable.load(Ordering::Relaxed)
    }
}

fn unreachable_database() -> Error {
    Error::out_of_reach("metadata", RETRY_AFTER, NOT_IN_MEMORY)
}

#[boxed]
impl MetadataStore for CachedReads {
    async fn get(&self, key: &RowKey) -> Result<Option<Row>> {
        if repository_of(key) != Some(&self.repository) && !matches!(key, RowKey::Blob(_)) {
            self.metadata.get(key).await
        } else if self.allows_stale {
            self.current_or_stale(key).await
        } else {
            self.current(key).await
        }
    }

    async fn get_many(&self, keys: &[RowKey]) -> Result<Vec<Option<Row>>> {
        self.metadata.get_many(keys).await
    }

    async fn scan(&self, scan: &RowRange, limit: usize) -> Result<Vec<(RowKey, Row)>> {
        self.metadata.scan(scan, limit).await
    }

    async fn walk(
        &self,
        kind: RowKind,
        after: Option<&RowCursor>,
    ) -> Result<(Vec<(RowKey, Row)>, Option<RowCursor>)> {
        self.metadata.walk(kind, after).await
    }

    fn changes_max(&self) -> usize {
        self.metadata.changes_max()
    }

    fn losses(&self) -> u64 {
        self.metadata.losses()
    }

    async fn commit(&self, transaction: Transaction) -> Result<CommitOutcome> {
        if self.skips_database() {
            return Err(unreachable_database());
        }
        self.metadata.commit(transaction).await
    }

    async fn close(&self) -> Result<()> {
        Ok(())
    }
}
