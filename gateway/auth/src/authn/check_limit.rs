//! Limits how much work runs at a time, and how much waits.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The limits of one kind of work.
#[derive(Debug)]
pub(crate) struct PasswordCheckLimit {
    /// One permit for each piece of work that runs or waits.
    places: Arc<Semaphore>,
    running: Arc<Semaphore>,
}

/// The permission to run. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct PasswordCheckPermit {
    _running: OwnedSemaphorePermit,
    _place: OwnedSemaphorePermit,
}

/// Too much work waits already.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("too many password checks are queued")]
pub(crate) struct PasswordQueueFull;

impl PasswordCheckLimit {
    /// Lets `running` pieces of work run at a time, and `waiting` more wait.
    pub(crate) fn new(running: usize, waiting: usize) -> Self {
        Self {
            places: Arc::new(Semaphore::new(running + waiting)),
            running: Arc::new(Semaphore::new(running)),
        }
    }

    /// Waits for the permission to run. A caller that stops waiting frees its place.
    pub(crate) async fn take(&self) -> Result<PasswordCheckPermit, PasswordQueueFull> {
        let place = Arc::clone(&self.places).try_acquire_owned().map_err(|_| PasswordQueueFull)?;
        let running =
            Arc::clone(&self.running).acquire_owned().await.map_err(|_| PasswordQueueFull)?;
        Ok(PasswordCheckPermit { _running: running, _place: place })
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn password_checks_are_rejected_when_the_queue_is_full() {
        let turns = PasswordCheckLimit::new(1, 1);
        let first = turns.take().await.unwrap();
        let mut second = Box::pin(turns.take());
        assert!(second.as_mut().now_or_never().is_none(), "it waits");
        assert_eq!(turns.take().await.unwrap_err(), PasswordQueueFull);
        drop(first);
        let second = second.await.unwrap();
        assert!(turns.take().now_or_never().is_none(), "one more may wait again");
        drop(second);
        turns.take().await.unwrap();
    }

    #[tokio::test]
    async fn who_stops_waiting_gives_up_the_place() {
        let turns = PasswordCheckLimit::new(1, 1);
        let first = turns.take().await.unwrap();
        for _ in 0..3 {
            assert!(turns.take().now_or_never().is_none());
        }
        drop(first);
        turns.take().await.unwrap();
    }
}
