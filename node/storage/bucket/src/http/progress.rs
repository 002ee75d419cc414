//! Aborts a request when it makes no progress, however long it takes in total.

use std::{pin::pin, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

/// Nothing was sent or received for too long.
#[derive(Debug, thiserror::Error)]
#[error("no progress for {0:?}")]
pub struct StallError(pub(super) Duration);

/// The last time that a request made progress. Clones share it.
#[derive(Debug, Clone)]
pub(super) struct RequestProgress {
    last: Arc<Mutex<Instant>>,
    stall: Duration,
}

impl RequestProgress {
    pub(super) fn new(stall: Duration) -> Self {
        Self { last: Arc::new(Mutex::new(Instant::now())), stall }
    }

    /// Records progress.
    pub(super) fn made(&self) {
        *self.last.lock() = Instant::now();
    }

    fn deadline(&self) -> Instant {
        *self.last.lock() + self.stall
    }

    /// Runs `work` until it ends, or fails when there is no progress for too long.
    pub(super) async fn watch<T>(&self, work: impl Future<Output = T>) -> Result<T, StallError> {
        let mut work = pin!(work);
        loop {
            match tokio::time::timeout_at(self.deadline(), &mut work).await {
                Ok(done) => return Ok(done),
                Err(_) if self.deadline() > Instant::now() => {}
                Err(_) => return Err(StallError(self.stall)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn work_that_makes_progress_may_take_any_time() {
        let progress = RequestProgress::new(Duration::from_millis(40));
        let work = async {
            for _ in 0..10 {
                tokio::time::sleep(Duration::from_millis(20)).await;
                progress.made();
            }
        };
        assert!(progress.watch(work).await.is_ok());
        assert!(progress.watch(std::future::pending::<()>()).await.is_err());
    }
}
