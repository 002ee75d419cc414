//! Measures the age of a lease, including the time in which the machine was suspended.

use std::time::{Duration, SystemTime};

use tokio::time::Instant;

/// Measures time by two clocks, and believes the one that shows more. The monotonic clock stops while
/// the machine is suspended, and the wall clock can be set back.
#[derive(Debug, Clone, Copy)]
pub struct LeaseStopwatch {
    monotonic: Instant,
    wall: SystemTime,
}

impl LeaseStopwatch {
    /// Starts to measure.
    #[must_use]
    pub fn start() -> Self {
        Self { monotonic: Instant::now(), wall: SystemTime::now() }
    }

    /// Returns the time since the start. It may be too long, but never too short.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.monotonic.elapsed().max(self.wall.elapsed().unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_suspension_counts_and_a_clock_that_is_set_back_does_not() {
        let hour = Duration::from_secs(3600);
        let started = LeaseStopwatch::start();
        assert!(LeaseStopwatch { wall: started.wall - hour, ..started }.elapsed() >= hour);
        tokio::time::advance(hour).await;
        assert_eq!(LeaseStopwatch { wall: started.wall + hour, ..started }.elapsed(), hour);
    }
}
