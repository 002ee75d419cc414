//! Limits how many jobs run at the same time.

use std::sync::Arc;

use tokio::sync::{Semaphore, SemaphorePermit};

use super::metrics;

/// The places of jobs that run.
#[derive(Debug)]
pub(super) struct JobSlots(Semaphore);

impl JobSlots {
    /// Lets up to `jobs_max` jobs run at the same time.
    pub(super) fn new(jobs_max: usize) -> Arc<Self> {
        let jobs_max = jobs_max.clamp(1, Semaphore::MAX_PERMITS);
        let workers = Arc::new(Self(Semaphore::new(jobs_max)));
        let measured = Arc::clone(&workers);
        zot_metrics::before_each_scrape(move || {
            let idle = measured.0.available_permits();
            metrics::workers(jobs_max - idle, idle);
        });
        workers
    }

    /// Waits until a job may run. Its place is free again when the result is dropped.
    pub(super) async fn enter(&self) -> Option<SemaphorePermit<'_>> {
        let _queued = metrics::is_queued();
        // The semaphore is never closed.
        self.0.acquire().await.ok()
    }
}
