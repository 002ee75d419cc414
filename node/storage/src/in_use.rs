//! Records that a process has an exclusive store open, so that the next start detects a crash.
//!
//! After a crash, a sweep is due, because there may be files without rows. With `storage.commit:
//! false`, the latest content may be damaged too: after a power cut, a file can have its size and
//! only zeros. So content is synced every few seconds, the record says since when it was not, and
//! the next start checks what was stored since then.

use std::time::Duration;

use prost::Message;
use tokio::time::sleep;
use zot_macros::boxed;

use crate::{
    ContentStore, Result,
    error::chain,
    metadata::{RowCondition, RowKey, Transaction, format::SWEEP, rows::ProgressRow},
};

/// The pause between two syncs of content that is not durable when it is committed.
const SYNC_EVERY: Duration = Duration::from_secs(5);

/// The key of the note. Its row says since when content may not be on the disk; never if it is
/// empty.
fn note() -> RowKey {
    RowKey::Progress("in-use".to_owned())
}

fn unsynced_since(begun_unix_ms: u64) -> Vec<u8> {
    ProgressRow { begun_unix_ms, ..Default::default() }.encode_to_vec()
}

impl ContentStore {
    /// Notes that this process uses the store. If the one before it died, checks the content that
    /// may be damaged.
    pub(crate) async fn begin_use(&self) -> Result<()> {
        let mut begin = Transaction::new();
        if let Some(row) = self.metadata.get(&note()).await? {
            let left: ProgressRow = row.read(&note())?;
            if left.begun_unix_ms > 0 {
                tracing::info!(
                    "the registry was not shut down cleanly: checking the content that was pushed last"
                );
                self.check_stored_since(left.begun_unix_ms).await?;
            }
            begin.delete(RowKey::Progress(SWEEP.to_owned()), RowCondition::Anything);
        }
        let since =
            if self.blobs.staging().durable_when_committed { 0 } else { self.wall.unix_ms() };
        begin.put(note(), RowCondition::Anything, unsynced_since(since));
        // A full disk takes no changes, and clients can still pull from it.
        if let Err(error) = self.metadata.commit(begin).await {
            tracing::warn!(
                error = %chain(&error),
                "could not record that the registry has started: if it is killed, the files that it leaves are removed a day later"
            );
        }
        Ok(())
    }

    /// Notes that this process ends in order.
    pub(crate) async fn end_use(&self) -> Result<()> {
        self.blobs.sync().await?;
        let mut end = Transaction::new();
        end.delete(note(), RowCondition::Anything);
        self.metadata.commit(end).await.map(drop)
    }

    /// Syncs content every few seconds until the future is dropped, unless it is durable as soon as
    /// it is stored.
    #[boxed]
    pub async fn keep_syncing(&self) {
        while !self.blobs.staging().durable_when_committed {
            sleep(SYNC_EVERY).await;
            if let Err(error) = self.sync_content().await {
                tracing::warn!(error = %chain(&error), "could not sync content; a power failure may damage what was pushed last");
            }
        }
    }

    pub(crate) async fn sync_content(&self) -> Result<()> {
        let now = self.wall.unix_ms();
        if self.blobs.sync().await? {
            let mut synced = Transaction::new();
            synced.put(note(), RowCondition::Anything, unsynced_since(now));
            self.metadata.commit(synced).await?;
        }
        Ok(())
    }
}
