//! The scanner's vulnerability database.

use std::time::Duration;

use tokio::time::Instant;
use zot_runtime::telemetry::chain;
use zot_timing::ExponentialBackoff;

use super::ImageScanner;

/// The pause after the first failed update. It doubles with each further one, up to the usual
/// pause.
const UPDATE_AGAIN: Duration = Duration::from_secs(10);

/// The state of the database.
pub(super) struct VulnerabilityDatabase {
    /// Its version, if there is one.
    pub(super) version: Option<String>,
    pub(super) next_update: Instant,
    backoff: ExponentialBackoff,
}

impl VulnerabilityDatabase {
    /// Finds the database of an earlier start. Its update is due.
    pub(super) async fn find(scans: &ImageScanner) -> Self {
        Self {
            version: scans.scanner.database().await,
            next_update: Instant::now(),
            backoff: ExponentialBackoff::new(UPDATE_AGAIN, scans.update_every),
        }
    }

    /// Updates the database. Returns whether it has changed.
    pub(super) async fn update(&mut self, scans: &ImageScanner) -> bool {
        let pause = match scans.update().await {
            Ok(()) => {
                self.backoff.reset();
                scans.update_every
            }
            Err(error) => {
                tracing::warn!(error = %chain(&*error), "could not update the vulnerability database, trying again");
                self.backoff.next_pause()
            }
        };
        self.next_update = Instant::now() + pause;
        let before = std::mem::replace(&mut self.version, scans.scanner.database().await);
        before != self.version
    }
}
