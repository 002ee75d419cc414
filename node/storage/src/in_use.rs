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
    scrub::Scrubber,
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
    pub(crate) scrubber: Scrubber,
}

impl InUseRecord {
    /// Notes that this process uses the store. If the one before it died, checks the content that
    /// may be damaged.
    pub async fn begin_use(&self) -> Result<()> {
        let mut changes = Vec::new();
        if let Some(left) = self.content.metadata.value(InUseTable::key()).await? {
            if left.begun_unix_ms > 0 {
                tracing::info!(
                    "the registry was not shut down cleanly: checking the content that was pushed last"
                );
                self.scrubber.check_stored_since(left.begun_unix_ms).await?;
            }
            changes.push(SweepTable::key().delete());
        }
        let since = if self.content.blobs.staging().durable_when_committed {
            0
        } else {
            self.content.wall.unix_ms()
        };
        changes.push(unsynced_since(since));
        // A full disk takes no changes, and clients can still pull from it.
        if let Err(error) = self.content.metadata.apply(changes).await {
            tracing::warn!(
                error = %chain(&error),
                "could not record that the registry has started: if it is killed, the files that it leaves are removed a day later"
            );
        }
        Ok(())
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

    pub(crate) async fn sync_content(&self) -> Result<()> {
        let now = self.content.wall.unix_ms();
        if self.content.blobs.sync().await? {
            self.content.metadata.apply([unsynced_since(now)]).await?;
        }
        Ok(())
    }
}
