//! The scanner's vulnerability database.

use std::time::Duration;

use tokio::time::Instant;
use zot_runtime::telemetry::chain;

use super::ImageScanner;

/// The pause after the first failed update. It doubles with each further one, up to the usual
/// pause.
const UPDATE_AGAIN: Duration = Duration::from_secs(10);

/// The state of the database.
pub(super) struct VulnerabilityDatabase {
    /// Its version, if there is one.
    pub(super) version: Option<String>,
    pub(super) next_update: Instant,
    pause_after_failure: Duration,
}

impl VulnerabilityDatabase {
    /// Finds the database of an earlier start. Its update is due.
    pub(super) async fn find(scans: &ImageScanner) -> Self {
        Self {
            version: scans.scanner.database().await,
            next_update: Instant::now(),
            pause_after_failure: UPDATE_AGAIN,
        }
    }

    /// Updates the database. Returns whether it has changed.
    pub(super) async fn update(&mut self, scans: &ImageScanner) -> bool {
        let pause = match scans.update().await {
            Ok(()) => {
                self.pause_after_failure = UPDATE_AGAIN;
                scans.update_every
            }
            Err(error) => {
                tracing::warn!(error = %chain(&*error), "could not update the vulnerability database, trying again");
                let pause = self.pause_after_failure.min(scans.update_every);
                self.pause_after_failure = pause * 2;
                pause
            }
        };
        self.next_update = Instant::now() + pause;
        let before = std::mem::replace(&mut self.version, scans.scanner.database().await);
        before != self.version
    }
}
