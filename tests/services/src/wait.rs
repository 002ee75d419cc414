//! Waits for a condition, with a time limit. Tests sleep only here.

use std::time::{Duration, Instant};

/// The pause between checks of a condition.
const POLL_EVERY: Duration = Duration::from_millis(10);
/// The default time limit. It is much longer than necessary, for machines under load.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// Waits until `condition` holds. After [`PATIENCE`], fails the test with `what`.
pub async fn until(what: &str, condition: impl AsyncFnMut() -> bool) {
    assert!(within(PATIENCE, condition).await, "waited {PATIENCE:?} in vain until {what}");
}

/// Returns whether `condition` holds within `time`.
pub async fn within(time: Duration, mut condition: impl AsyncFnMut() -> bool) -> bool {
    let begun = Instant::now();
    while !condition().await {
        if begun.elapsed() > time {
            return false;
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
    true
}
