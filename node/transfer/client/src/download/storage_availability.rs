//! Whether this registry can store images of upstream registries. While it cannot, for example
//! because the disk is full, they pass through.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use zot_contract::RegistryError;
use zot_runtime::telemetry::chain;

/// How long nothing is stored after a failure. Trying with each pull would fill the disk again and
/// again, and pushes would fail.
const PAUSE: Duration = Duration::from_secs(30);
/// How often the log repeats the warning while storage fails.
const REMINDER: Duration = Duration::from_secs(3600);

/// The state of storage, as far as it concerns the cache.
#[derive(Debug, Default)]
pub struct StorageAvailability(Mutex<StorageFailureTimes>);

#[derive(Debug, Default)]
struct StorageFailureTimes {
    failed_at: Option<Instant>,
    logged_at: Option<Instant>,
    /// The last failure.
    cause: String,
}

impl StorageAvailability {
    /// Whether to store what is fetched.
    pub fn is_there(&self) -> bool {
        self.0.lock().failed_at.is_none_or(|at| at.elapsed() >= PAUSE)
    }

    /// Fails with the cause while nothing is stored.
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.is_there() {
            return Ok(());
        }
        Err(format!("storing is paused after a failure: {}", self.0.lock().cause))
    }

    /// Notes an error of the registry here. Only failing storage stops the cache: an error of one
    /// image does not concern the others.
    pub fn note_refusal(&self, error: &RegistryError) {
        if matches!(error, RegistryError::Unavailable { .. }) {
            self.note_failure(error);
        }
    }

    /// Notes that storage failed.
    pub(crate) fn note_failure(&self, error: &(dyn std::error::Error + 'static)) {
        let mut lack = self.0.lock();
        let now = Instant::now();
        lack.failed_at = Some(now);
        lack.cause = chain(error).to_string();
        if lack.logged_at.is_none_or(|at| now - at >= REMINDER) {
            lack.logged_at = Some(now);
            tracing::warn!(
                error = %chain(error),
                "cannot store upstream images; they are passed through, and the next attempt to store is in {} s",
                PAUSE.as_secs()
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[test]
    fn nothing_is_stored_for_a_while_after_something_did_not_fit() {
        let room = StorageAvailability::default();
        assert!(room.is_there());
        room.note_failure(&io::Error::from(io::ErrorKind::StorageFull));
        assert!(!room.is_there());
        room.0.lock().failed_at = Instant::now().checked_sub(PAUSE);
        assert!(room.is_there());
    }

    #[test]
    fn a_pause_names_its_cause() {
        let room = StorageAvailability::default();
        assert_eq!(room.check(), Ok(()));
        room.note_failure(&io::Error::other("the database is down"));
        assert!(room.check().unwrap_err().ends_with("the database is down"));
    }
}
