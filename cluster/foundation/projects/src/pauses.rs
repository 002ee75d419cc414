//! Notices that the process was paused, for example by `SIGSTOP` or a frozen container.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

/// The pause between two checks.
const CHECK_EVERY: Duration = Duration::from_millis(250);

/// The time without a check that counts as a pause of the process.
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// Tells a process that did not run from one that could not read the rows. Both have an old snapshot.
#[derive(Default)]
pub(crate) struct PauseDetector(Mutex<LastCheck>);

#[derive(Default)]
struct LastCheck {
    at: Option<Instant>,
    resumed: Option<Instant>,
}

impl PauseDetector {
    /// The end of the last pause. A caller that runs before [`Self::watch`] notices it too.
    pub(crate) fn resumed(&self) -> Option<Instant> {
        let (mut last, now) = (self.0.lock(), Instant::now());
        if last.at.replace(now).is_some_and(|at| now.duration_since(at) > PAUSE_MIN) {
            last.resumed = Some(now);
        }
        last.resumed
    }

    /// Checks until the future is dropped.
    pub(crate) async fn watch(&self) {
        loop {
            self.resumed();
            sleep(CHECK_EVERY).await;
        }
    }
}
