//! Removes what crashed processes left in a bucket.

use std::{sync::Arc, time::Duration};

use zot_maintenance::UnreferencedBytes;
use zot_ports::{drivers::ImageBucket, sessions::UploadSessionStore};
use zot_storage::Engine;

/// Bytes in a bucket that no upload in progress and no row refers to.
#[derive(Debug)]
pub(crate) struct OrphanedBytes {
    pub(super) bucket: Arc<dyn ImageBucket>,
    pub(super) sessions: Arc<dyn UploadSessionStore>,
    pub(super) unreferenced: UnreferencedBytes,
}

impl OrphanedBytes {
    /// Whether all bytes will be compared with the rows.
    pub(crate) fn are_due(&self, age: Duration) -> bool {
        self.unreferenced.is_due(age)
    }

    /// Removes orphans that are older than `age`, except those of uploads in progress, which
    /// `engine` knows. Returns how many uploads left them.
    pub(crate) async fn remove(
        &self,
        engine: &Engine,

        age: Duration,
    ) -> zot_storage::Result<usize> {
        engine.content.expect_sole_writer().await?;
        let uploads = self
            .bucket
            .remove_abandoned_uploads(age, self.sessions.as_ref(), &|upload| {
                engine.upload_manager().has_open_upload(upload)
            })
            .await?;
        let list = |after: Option<String>, limit| async move {
            self.bucket.list_bytes(age, after.as_deref(), limit).await
        };
        Ok(uploads + self.unreferenced.remove(engine, age, list).await?)
    }
}
