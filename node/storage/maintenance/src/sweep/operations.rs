//! Removes the rows of operations that ended long ago.

use std::time::Duration;

use zot_macros::boxed;
use zot_ports::Result;
use zot_storage::tables::OperationTable;
use zot_timing::milliseconds;

use super::Sweeper;

/// How long the row of an operation is kept after it ended. No process pauses for so long and then
/// continues the operation.
const REMEMBERED_FOR: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Rows read at a time.
const PAGE: usize = 1000;

impl Sweeper {
    /// Deletes the rows of operations that ended so long ago that no process can still be working
    /// on them. Returns how many.
    #[boxed]
    pub async fn forget_operations(&self) -> Result<usize> {
        let limit_ms = self.content.wall.unix_ms().saturating_sub(milliseconds(REMEMBERED_FOR));
        let mut forgotten = 0;
        let mut pages = self.content.metadata.rows(OperationTable::after(None), PAGE);
        loop {
            let rows = pages.page().await?;
            let is_last = rows.last().is_none_or(|(id, _)| id.begun_unix_ms() > limit_ms);
            // Two clocks are involved: that of the gateway that began the operation, and that of the member
            // that ended it.
            let old = rows.into_iter().filter(|(_, row)| row.ended_unix_ms < limit_ms);
            let old: Vec<_> = old.map(|(_, row)| row.key.delete()).collect();
            forgotten += old.len();
            self.content.metadata.apply_each(old).await?;
            if is_last {
                return Ok(forgotten);
            }
        }
    }
}
