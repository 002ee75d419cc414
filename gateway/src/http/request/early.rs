//! Lets requests wait a moment while the process starts, so that a script which starts a registry
//! and uses it at once sees no error.

use std::time::Duration;

use tokio::{
    sync::Semaphore,
    time::{Instant, sleep},
};

use crate::http::health::{Health, HealthStage};

/// The maximum number of waiting requests at a time. Each keeps a connection open.
const WAITING_MAX: usize = 1000;
/// The interval at which a waiting request checks whether the process is ready.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The limits of waiting: a time and a number of requests.
#[derive(Debug)]
pub(crate) struct EarlyRequests {
    until: Instant,
    places: Semaphore,
}

impl EarlyRequests {
    /// Lets requests wait during the time `within` from now on. If the start takes longer, they are
    /// refused at once.
    pub(crate) fn within(within: Duration) -> Self {
        Self { until: Instant::now() + within, places: Semaphore::new(WAITING_MAX) }
    }

    /// Waits until the process is ready, or until the time is over.
    pub(crate) async fn wait(&self, health: &Health) {
        if self.is_over(health) {
            return;
        }
        let Ok(_place) = self.places.try_acquire() else { return };
        while !self.is_over(health) {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether no request has to wait any more.
    pub(crate) fn is_over(&self, health: &Health) -> bool {
        Instant::now() >= self.until || health.is_ready() || health.stage() == HealthStage::Draining
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;

    use super::*;

    const WITHIN: Duration = Duration::from_secs(3);

    async fn waited(early: &EarlyRequests, health: &Health) -> Duration {
        let begun = Instant::now();
        early.wait(health).await;
        begun.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_waits_until_the_process_is_ready() {
        let (early, health) = (EarlyRequests::within(WITHIN), Health::new());
        let open = async {
            sleep(Duration::from_secs(1)).await;
            health.enter(HealthStage::Ready);
        };
        let (waited_for, ()) = tokio::join!(waited(&early, &health), open);
        assert!((Duration::from_secs(1)..WITHIN).contains(&waited_for), "{waited_for:?}");
        assert_eq!(waited(&early, &health).await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn no_request_waits_for_a_start_that_takes_long() {
        let (early, health) = (EarlyRequests::within(WITHIN), Health::new());
        assert!(waited(&early, &health).await >= WITHIN);
        assert_eq!(waited(&early, &health).await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn only_so_many_wait() {
        let (early, health) = (EarlyRequests::within(WITHIN), Health::new());
        let all = join_all((0..=WAITING_MAX).map(|_| waited(&early, &health))).await;
        assert_eq!(all.into_iter().filter(Duration::is_zero).count(), 1);
    }
}
