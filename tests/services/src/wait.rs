//! Waits for a condition, with a time limit. Tests sleep only here.

use std::time::{Duration, Instant};

use crate::stall::missed_deadline;

/// The pause between checks of a condition is a tenth of the time waited so far, within these
/// limits. A check is often a request or a command, whose CPU time the other tests need.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(150);
/// The default time limit. It is much longer than necessary, for machines under load.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// Waits until `condition` holds. After [`PATIENCE`], fails the test with `what`.
pub async fn until(what: &str, condition: impl AsyncFnMut() -> bool) {
    if !within(PATIENCE, condition).await {
        missed_deadline(format!("waited {PATIENCE:?} in vain until {what}"));
    }
}

/// Waits until `log` contains `text`. Processes write their logs in the background, so a line may
/// appear after the response that it is about.
pub async fn until_logged<L: ToString>(text: &str, mut log: impl FnMut() -> L) {
    if !within(PATIENCE, async || log().to_string().contains(text)).await {
        let log = log().to_string();
        missed_deadline(format!("waited {PATIENCE:?} in vain for `{text}` in:\n{log}"));
    }
}

/// Returns whether `condition` holds within `time`.
pub async fn within(time: Duration, mut condition: impl AsyncFnMut() -> bool) -> bool {
    let begun = Instant::now();
    while !condition().await {
        if begun.elapsed() > time {
            return false;
        }
        tokio::time::sleep((begun.elapsed() / 10).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
    true
}
