//! Writes `_zot/store.json` again if it disappears. It is among the oldest objects of a bucket, so a
//! lifecycle rule takes it first.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tokio::time::sleep;
use zot_ports::{
    drivers::{BucketNote, ImageBucket},
    metadata::MetadataStore,
};
use zot_runtime::telemetry::chain;
use zot_storage::Result;
use zot_store_guard::{StoreIdentity, WriterGuard, missing_images};

use super::bucket_lease::BucketLease;

/// The pause between two checks.
const CHECK_EVERY: Duration = Duration::from_secs(15);

/// The record that says to which metadata a bucket belongs.
#[derive(Debug, Clone)]
pub(crate) struct IdentityObject {
    pub(super) identity: StoreIdentity,
    pub(super) bucket: Arc<dyn ImageBucket>,
    pub(super) metadata: Arc<dyn MetadataStore>,
    pub(super) holder: Option<Arc<BucketLease>>,
    pub(super) writer_guard: Option<Arc<WriterGuard>>,
    pub(super) is_rewritten: Arc<AtomicBool>,
}

impl IdentityObject {
    /// Checks the object until the future is dropped.
    pub(crate) async fn keep(&self) {
        loop {
            sleep(CHECK_EVERY).await;
            // The heartbeats report a store that is unavailable.
            if let Err(error) = self.write_if_missing().await {
                tracing::debug!(error = %chain(&error), "could not check the record of the store");
            }
        }
    }

    /// Whether this process has had to write the object again.
    pub(crate) fn has_disappeared(&self) -> bool {
        self.is_rewritten.load(Ordering::Relaxed)
    }

    async fn write_if_missing(&self) -> Result<()> {
        let is_replaced = self.holder.as_ref().is_some_and(|holder| holder.is_replaced());
        if is_replaced || self.bucket.note(BucketNote::Identity).await?.is_some() {
            return Ok(());
        }
        if let Some(guard) = &self.writer_guard {
            guard.expect_sole_writer().await?;
        }
        // By the missing record, the next start notices that the whole bucket was emptied.
        if missing_images(&*self.metadata, &*self.bucket.image_layouts()).await?.is_some() {
            return Ok(());
        }
        self.identity.note_in_bucket(&*self.bucket).await?;
        self.is_rewritten.store(true, Ordering::Relaxed);
        tracing::warn!(
            object = BucketNote::Identity.object(),
            "an object of the registry has disappeared from the bucket, and was written again: check the bucket's lifecycle rules"
        );
        Ok(())
    }
}
