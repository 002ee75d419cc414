//! Removes the rows of operations that ended long ago.

use std::time::Duration;

use zot_macros::boxed;
use zot_ports::metadata::{RowCondition, RowKey, RowRange, Transaction};
use zot_timing::milliseconds;

use crate::{GarbageCollector, Result, tables::rows::OperationRow};

/// How long the row of an operation is kept after it ended. No process pauses for so long and then
/// continues the operation.
const REMEMBERED_FOR: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Rows read at a time.
const PAGE: usize = 1000;

impl GarbageCollector {
    /// Deletes the rows of operations that ended so long ago that no process can still be working
    /// on them. Returns how many.
    #[boxed]
    pub async fn forget_operations(&self) -> Result<usize> {
        let limit_ms = self.content.wall.unix_ms().saturating_sub(milliseconds(REMEMBERED_FOR));
        let (mut forgotten, mut after) = (0, None);
        loop {
            let rows = self.content.metadata.scan(&RowRange::Operations(after), PAGE).await?;
            let last = rows.len() < PAGE;
            let mut old = Transaction::new();
            for (key, row) in rows {
                let RowKey::Operation(operation) = key else { continue };
                after = Some(operation);
                // Two clocks are involved: that of the gateway that began the operation, and that
                // of the member that ended it.
                if row.read::<OperationRow>(&key)?.ended_unix_ms < limit_ms {
                    old.delete(key, RowCondition::Anything);
                }
            }
            for some in old.changes.chunks(self.content.metadata.changes_max()) {
                self.content.metadata.commit(Transaction::of(some.to_vec())).await?;
            }
            forgotten += old.len();
            if last || after.is_none_or(|operation| operation.begun_unix_ms() > limit_ms) {
                return Ok(forgotten);
            }
        }
    }
}
