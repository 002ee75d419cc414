//! A consistent snapshot of the rows, for long reads during concurrent changes.

use std::{fmt, sync::Arc};

use zot_macros::boxed;
use zot_ports::{Error, Result, blocking};

use super::{
    CommitOutcome, MetadataStore, Row, RowCursor, RowKey, RowKind, RowRange, Rows, Transaction,
    WALKED_ROWS, get, rows_in, walked,
};

/// The rows of one moment. There are none if nothing was committed before.
pub(super) struct RowsSnapshot(Option<Arc<Rows>>);

impl RowsSnapshot {
    pub(super) fn new(rows: Option<Rows>) -> Self {
        Self(rows.map(Arc::new))
    }
}

#[boxed]
impl MetadataStore for RowsSnapshot {
    async fn get(&self, key: &RowKey) -> Result<Option<Row>> {
        self.0.as_deref().map_or(Ok(None), |rows| get(rows, key))
    }

    async fn get_many(&self, keys: &[RowKey]) -> Result<Vec<Option<Row>>> {
        keys.iter().map(|key| self.0.as_deref().map_or(Ok(None), |rows| get(rows, key))).collect()
    }

    async fn scan(&self, scan: &RowRange, limit: usize) -> Result<Vec<(RowKey, Row)>> {
        let (rows, range) = (self.0.clone(), scan.range());
        blocking(move || rows_in(rows.as_deref(), range, limit)).await
    }

    async fn walk(
        &self,
        kind: RowKind,
        after: Option<&RowCursor>,
    ) -> Result<(Vec<(RowKey, Row)>, Option<RowCursor>)> {
        let (rows, range) = (self.0.clone(), kind.range(after));
        blocking(move || rows_in(rows.as_deref(), range, WALKED_ROWS)).await.map(walked)
    }

    fn changes_max(&self) -> usize {
        usize::MAX
    }

    async fn commit(&self, _: Transaction) -> Result<CommitOutcome> {
        Err(Error::metadata("change")("a snapshot is read-only"))
    }

    async fn close(&self) -> Result<()> {
        Ok(())
    }
}

impl fmt::Debug for RowsSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RowsSnapshot").field(&self.0.is_some()).finish()
    }
}
