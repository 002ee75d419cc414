//! Records that a process has an exclusive store open, so that the next start detects a crash.
//!
//! After a crash, a sweep is due, because there may be files without rows. With `storage.commit:
//! false`, the latest content may be damaged too: after a power cut, a file can have its size and
//! only zeros. So content is synced every few seconds, the record says since when it was not, and
//! the next start checks what was stored since then.

use std::time::Duration;

use tokio::time::sleep;
use zot_macros::boxed;
use zot_ports::metadata::RowChange;
use zot_runtime::telemetry::chain;

use crate::{
    ContentStore, Result,
    tables::{InUseTable, SweepTable, rows::ProgressRow},
};

/// The pause between two syncs of content that is not durable when it is committed.
const SYNC_EVERY: Duration = Duration::from_secs(5);

fn unsynced_since(begun_unix_ms: u64) -> RowChange {
    InUseTable::key().put(&ProgressRow { begun_unix_ms, ..Default::default() })
}

/// The record of a store.
#[derive(Debug, Clone)]
pub struct InUseRecord {
    pub(crate) content: ContentStore,
}

impl InUseRecord {
    /// Notes that this process uses the store. If the one before it died, returns since when content
    /// may be damaged. That time stays in the record, because this process may die during its check.
    pub async fn begin_use(&self) -> Result<Option<u64>> {
        let left = self.content.metadata.value(InUseTable::key()).await?;
        let unchecked_since =
            left.as_ref().map(|left| left.begun_unix_ms).filter(|since| *since > 0);
        let is_durable = self.content.blobs.staging().durable_when_committed;
        let since =
            unchecked_since.unwrap_or(if is_durable { 0 } else { self.content.wall.unix_ms() });
        let mut changes = vec![unsynced_since(since)];
        changes.extend(left.map(|_| SweepTable::key().delete()));
        // A full disk takes no changes, and clients can still pull from it.
        if let Err(error) = self.content.metadata.apply(changes).await {
            tracing::warn!(
                error = %chain(&error),
                "could not record that the registry has started: if it is killed, the files that it leaves are removed a day later");
        }
        Ok(unchecked_since)
    }

    /// Notes that this process ends in order.
    pub(crate) async fn end_use(&self) -> Result<()> {
        self.content.blobs.sync().await?;
        self.content.metadata.apply([InUseTable::key().delete()]).await.map(drop)
    }

    /// Syncs content every few seconds until the future is dropped, unless it is durable as soon as
    /// it is stored.
    #[boxed]
    pub async fn keep_syncing(&self) {
        while !self.content.blobs.staging().durable_when_committed {
            sleep(SYNC_EVERY).await;
            if let Err(error) = self.sync_content().await {
                tracing::warn!(error = %chain(&error), "could not sync content; a power failure may damage what was pushed last");
            }
        }
    }

    /// Syncs content once.
    pub async fn sync_content(&self) -> Result<()> {
        let now = self.content.wall.unix_ms();
        if self.content.blobs.sync().await? {
            self.content.metadata.apply([unsynced_since(now)]).await?;
        }
        Ok(())
    }
}
