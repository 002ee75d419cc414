//! Metadata in memory, for tests. It is the simplest implementation of the port's contract.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering},
};

use parking_lot::Mutex;

use zot_macros::boxed;

use super::{
    CommitOutcome, MetadataStore, Row, RowCursor, RowKey, RowKind, RowRange, RowWrite, Transaction,
    WALKED_ROWS, walked,
};
use crate::{Error, Result};

/// Rows in memory.
#[derive(Debug)]
pub struct MemoryMetadata {
    state: Mutex<MemoryRows>,
    changes_max: usize,
    losses: AtomicU64,
}

impl Default for MemoryMetadata {
    fn default() -> Self {
        Self::limited(usize::MAX)
    }
}

impl MemoryMetadata {
    /// Creates a store whose transactions change at most `changes_max` rows, as in some remote
    /// stores.
    pub fn limited(changes_max: usize) -> Self {
        Self { state: Mutex::default(), changes_max, losses: AtomicU64::new(0) }
    }

    /// Returns a backup of all rows.
    pub fn backup(&self) -> MemoryBackup {
        MemoryBackup(self.state.lock().rows.clone())
    }

    /// Replaces all rows by a backup, as an operator does: the store does not notice it.
    pub fn restore(&self, MemoryBackup(rows): &MemoryBackup) {
        self.state.lock().rows.clone_from(rows);
    }

    /// Loses all changes since a backup, as a server does that takes over.
    pub fn lose_changes_since(&self, backup: &MemoryBackup) {
        self.restore(backup);
        self.losses.fetch_add(1, Ordering::AcqRel);
    }
}

/// A copy of all rows.
#[derive(Debug, Clone)]
pub struct MemoryBackup(BTreeMap<Vec<u8>, Row>);

#[derive(Debug, Default)]
struct MemoryRows {
    rows: BTreeMap<Vec<u8>, Row>,
    version: u64,
}

#[boxed]
impl MetadataStore for MemoryMetadata {
    async fn get(&self, key: &RowKey) -> Result<Option<Row>> {
        Ok(self.state.lock().rows.get(&key.encode()).cloned())
    }

    async fn get_many(&self, keys: &[RowKey]) -> Result<Vec<Option<Row>>> {
        let state = self.state.lock();
        Ok(keys.iter().map(|key| state.rows.get(&key.encode()).cloned()).collect())
    }

    async fn scan(&self, scan: &RowRange, limit: usize) -> Result<Vec<(RowKey, Row)>> {
        let state = self.state.lock();
        let rows = state.rows.range(scan.range()).take(limit);
        rows.map(|(key, row)| Ok((RowKey::decode(key)?, row.clone()))).collect()
    }

    async fn walk(
        &self,
        kind: RowKind,
        after: Option<&RowCursor>,
    ) -> Result<(Vec<(RowKey, Row)>, Option<RowCursor>)> {
        let state = self.state.lock();
        let rows = state.rows.range(kind.range(after)).take(WALKED_ROWS);
        let rows = rows
            .map(|(key, row)| Ok((RowKey::decode(key)?, row.clone())))
            .collect::<Result<_>>()?;
        Ok(walked(rows))
    }

    fn changes_max(&self) -> usize {
        self.changes_max
    }

    fn losses(&self) -> u64 {
        self.losses.load(Ordering::Acquire)
    }

    async fn commit(&self, transaction: Transaction) -> Result<CommitOutcome> {
        if transaction.len() > self.changes_max {
            return Err(Error::metadata("commit")(format!(
                "{} changes, the limit is {}",
                transaction.len(),
                self.changes_max
            )));
        }
        let mut state = self.state.lock();
        let as_expected = transaction.changes.iter().all(|change| {
            let version = state.rows.get(&change.key.encode()).map(|row| row.version);
            change.expect.holds(version)
        });
        if !as_expected {
            return Ok(CommitOutcome::Conflict);
        }
        for change in transaction.changes {
            state.version += 1;
            let version = state.version;
            match change.write {
                RowWrite::Put(value) => {
                    state.rows.insert(change.key.encode(), Row { value, version })
                }
                RowWrite::Delete => state.rows.remove(&change.key.encode()),
            };
        }
        Ok(CommitOutcome::Committed)
    }

    async fn close(&self) -> Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn memory_keeps_the_contract() {
        super::super::suite::metadata_suite(&MemoryMetadata::default()).await;
        super::super::suite::metadata_suite(&MemoryMetadata::limited(8)).await;
    }
}
