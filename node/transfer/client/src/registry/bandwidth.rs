//! Limits the bandwidth of scheduled sync (`syncBytesPerSec`).

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// Unused bandwidth accumulates for this long, so that pauses between requests cost no throughput.
const BURST: Duration = Duration::from_millis(250);

/// The bandwidth that all scheduled downloads from an upstream share.
#[derive(Debug)]
pub(crate) struct BandwidthLimit {
    bytes_per_second: u64,
    /// When the bytes so far will have taken their time.
    used_until: Mutex<Instant>,
}

impl BandwidthLimit {
    pub(super) fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second: bytes_per_second.max(1), used_until: Mutex::new(Instant::now()) }
    }

    /// Waits until the bandwidth allows more than the `bytes` that have just arrived.
    pub(crate) async fn pace(&self, bytes: usize) {
        let time = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        let until = {
            let mut used_until = self.used_until.lock();
            let now = Instant::now();
            *used_until = (*used_until).max(now.checked_sub(BURST).unwrap_or(now)) + time;
            *used_until
        };
        sleep_until(until).await;
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn concurrent_downloads_share_the_bandwidth_and_idle_time_is_not_saved_up() {
        let limit = BandwidthLimit::new(1_000_000);
        tokio::time::sleep(Duration::from_secs(3600)).await;
        let begun = Instant::now();
        let download = async || {
            for _ in 0..50 {
                limit.pace(50_000).await;
            }
        };
        join_all((0..4).map(|_| download())).await;
        let expected = Duration::from_secs(10) - BURST;
        assert!(begun.elapsed().abs_diff(expected) < Duration::from_millis(10));
    }
}
