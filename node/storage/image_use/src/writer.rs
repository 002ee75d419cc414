//! Fences the writes for a source. A report takes several transactions, and an earlier one may still
//! be running on a paused node. So each transaction checks that its attempt is the source's latest.

use zot_contract::{RegistryError, Result};
use zot_ports::metadata::{MetadataStore, RowChange, RowWrite, retry_for_value};
use zot_storage::tables::UseSourceTable;

use crate::{record::UseSourceRow, refused};

/// The size from which a transaction takes no further rows.
const TRANSACTION_BYTES: usize = 1 << 20;
const TRANSACTION_ROWS: usize = 1000;

/// One attempt at changing a source.
pub(crate) struct SourceWriter<'a> {
    pub(crate) rows: &'a dyn MetadataStore,
    pub(crate) source: &'a str,
    /// The caller has written it to the source's row.
    pub(crate) attempt: u64,
}

impl SourceWriter<'_> {
    /// Applies changes in their order.
    pub(crate) async fn write(&self, changes: Vec<RowChange>) -> Result<()> {
        let rows_max = self.rows.changes_max().min(TRANSACTION_ROWS) - 1;
        let (mut batch, mut bytes) = (Vec::new(), 0);
        let mut changes = changes.into_iter();
        while let Some(change) = changes.next() {
            if let RowWrite::Put(value) = &change.write {
                bytes += value.len();
            }
            batch.push(change);
            if batch.len() == rows_max || bytes >= TRANSACTION_BYTES || changes.len() == 0 {
                self.commit(&batch, &Some).await?;
                (batch, bytes) = (Vec::new(), 0);
            }
        }
        Ok(())
    }

    /// Applies changes together with that of the source's row, which goes if `update` returns
    /// nothing. Returns the last value of that row.
    pub(crate) async fn commit(
        &self,
        changes: &[RowChange],
        update: &(dyn Fn(UseSourceRow) -> Option<UseSourceRow> + Send + Sync),
    ) -> Result<UseSourceRow> {
        retry_for_value(|| async {
            let row = self.rows.read(UseSourceTable::key(self.source)).await?;
            let row = row.ok_or_else(|| superseded(self.source))?;
            let known = UseSourceRow::decode(&row)?;
            if known.attempt != self.attempt {
                return Err(superseded(self.source));
            }
            let next = update(known.clone());
            let mut changes = changes.to_vec();
            changes.push(
                next.as_ref().map_or_else(|| row.delete(), |next| row.replace(&next.encode())),
            );
            Ok(self.rows.apply(changes).await?.then(|| next.unwrap_or(known)))
        })
        .await
    }
}

pub(crate) fn superseded(source: &str) -> RegistryError {
    refused(format!(
        "the source {source} has had a later report or a removal since this one began: start again, and give each reporter its own source"
    ))
}
