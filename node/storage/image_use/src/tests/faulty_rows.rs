//! One process's connection to the database, which is slow, fails, and loses responses.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::sleep;
use zot_macros::boxed;
use zot_ports::{
    Error, Result,
    metadata::{
        CommitOutcome, MetadataStore, Row, RowCursor, RowKey, RowKind, RowRange, RowWrite,
        Transaction,
    },
};
use zot_services::SeededRandom;

#[derive(Debug)]
pub(super) struct FaultyRows {
    pub(super) rows: Arc<dyn MetadataStore>,
    /// Without it, calls are only counted.
    pub(super) random: Option<SeededRandom>,
    /// The calls, and the rows that they changed.
    pub(super) counts: Mutex<(usize, usize)>,
}

impl FaultyRows {
    async fn travel(&self, stalls_once_in: u64) -> Result<()> {
        self.counts.lock().0 += 1;
        let Some(random) = &self.random else { return Ok(()) };
        sleep(random.milliseconds(if random.once_in(stalls_once_in) { 0..30_000 } else { 1..30 }))
            .await;
        if random.once_in(300) { Err(Error::remote("call the database", "fault")) } else { Ok(()) }
    }
}

const RARELY: u64 = 500;

#[boxed]
impl MetadataStore for FaultyRows {
    async fn get(&self, key: &RowKey) -> Result<Option<Row>> {
        self.travel(RARELY).await?;
        self.rows.get(key).await
    }

    async fn get_many(&self, keys: &[RowKey]) -> Result<Vec<Option<Row>>> {
        self.travel(RARELY).await?;
        self.rows.get_many(keys).await
    }

    async fn scan(&self, range: &RowRange, limit: usize) -> Result<Vec<(RowKey, Row)>> {
        self.travel(RARELY).await?;
        self.rows.scan(range, limit).await
    }

    async fn walk(
        &self,
        kind: RowKind,
        after: Option<&RowCursor>,
    ) -> Result<(Vec<(RowKey, Row)>, Option<RowCursor>)> {
        self.rows.walk(kind, after).await
    }

    fn changes_max(&self) -> usize {
        self.rows.changes_max()
    }

    async fn commit(&self, transaction: Transaction) -> Result<CommitOutcome> {
        // The worst moment for a pause is between the approval of a removal and its commit.
        let is_removal = transaction.changes.iter().any(|change| {
            matches!(
                (&change.key, &change.write),
                (RowKey::Manifest(..) | RowKey::Tag(..), RowWrite::Delete)
            )
        });
        self.travel(if is_removal { 2 } else { RARELY / 10 }).await?;
        self.counts.lock().1 += transaction.len();
        let outcome = self.rows.commit(transaction).await;
        self.travel(RARELY).await.and(outcome)
    }

    async fn close(&self) -> Result<()> {
        Ok(())
    }
}
