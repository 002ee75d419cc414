//! The parts of a store that all its uploads share.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::task::JoinSet;
use zot_ports::Result;

use crate::{
    BucketLimits, MultipartUpload, ObjectStore,
    keys::BucketKeys,
    memory::{FlushedBytesCache, UploadMemoryBudget},
};

/// The most background removals at a time. Further ones are skipped, and the cleanup of abandoned
/// uploads does them later.
const SWEEPS_MAX: usize = 1_000;

/// The parts of a store that all its uploads share.
#[derive(Debug)]
pub(crate) struct BucketStore {
    pub(crate) bucket: Arc<dyn ObjectStore>,
    pub(crate) keys: BucketKeys,
    pub(crate) limits: BucketLimits,
    /// The size of an upload's first parts, in bytes.
    pub(crate) part_bytes: u64,
    pub(crate) budget: UploadMemoryBudget,
    pub(crate) kept: FlushedBytesCache,
    sweeps: Mutex<JoinSet<()>>,
}

impl BucketStore {
    pub(crate) fn new(
        bucket: Arc<dyn ObjectStore>,
        keys: BucketKeys,
        part_bytes: u64,
        limits: BucketLimits,
    ) -> Self {
        let (budget, kept) = (
            UploadMemoryBudget::new(limits.upload_bytes_max),
            FlushedBytesCache::new(limits.kept_bytes_max),
        );
        Self { bucket, keys, limits, part_bytes, budget, kept, sweeps: Mutex::default() }
    }

    /// Removes unused objects in the background.
    pub(crate) fn sweep(self: &Arc<Self>, names: Vec<String>) {
        if names.is_empty() {
            return;
        }
        let store = self.clone();
        self.in_background(async move {
            for name in names {
                store.bucket.delete(&store.keys.of(&name)).await?;
            }
            Ok(())
        });
    }

    /// Removes unused parts in the background.
    pub(crate) fn abort(self: &Arc<Self>, multipart: MultipartUpload) {
        let store = self.clone();
        self.in_background(async move { store.bucket.abort_multipart(&multipart).await });
    }

    /// [`crate::BucketBlobs::reap`] retries removals that fail.
    fn in_background(&self, work: impl Future<Output = Result<()>> + Send + 'static) {
        let mut sweeps = self.sweeps.lock();
        while sweeps.try_join_next().is_some() {}
        if sweeps.len() >= SWEEPS_MAX {
            return;
        }
        sweeps.spawn(async move {
            if let Err(error) = work.await {
                tracing::debug!(
                    error = &error as &dyn std::error::Error,
                    "could not remove leftovers of an upload: the next cleanup tries again"
                );
            }
        });
    }

    /// Waits until all background removals have ended.
    pub(crate) async fn swept(&self) {
        let sweeps = std::mem::take(&mut *self.sweeps.lock());
        sweeps.join_all().await;
    }
}
