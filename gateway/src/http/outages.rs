//! Remembers the repositories whose database is unreachable, so that most pulls need not wait for it.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::Instant;
use zot_oci::RepositoryName;
use zot_timing::ExpiringCache;

/// The most repositories that are remembered.
const REPOSITORIES_MAX: usize = 4096;

/// How long after a failure the next pull tries the database again.
const TRIED_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// How long other pulls skip the database while one tries it. One that hangs takes 12 s to fail.
const TRIED_WITHIN: Duration = Duration::from_secs(15);

/// The failed pulls of repositories.
#[derive(Debug)]
pub(crate) struct DatabaseOutages {
    /// Whether there ever was one, so that pulls take no lock otherwise.
    any: AtomicBool,
    /// When the next pull of each repository tries the database. Without pulls, the entry expires.
    next_attempts: Mutex<ExpiringCache<RepositoryName, Option<Instant>>>,
}

impl Default for DatabaseOutages {
    fn default() -> Self {
        let next_attempts = Mutex::new(ExpiringCache::new(REPOSITORIES_MAX));
        Self { any: AtomicBool::new(false), next_attempts }
    }
}

impl DatabaseOutages {
    /// Whether a pull asks for a stale response first. If not, it is the one that tries the database.
    pub(crate) fn skips_database(&self, repository: &RepositoryName) -> bool {
        if !self.any.load(Ordering::Relaxed) {
            return false;
        }
        let (mut attempts, now) = (self.next_attempts.lock(), Instant::now());
        let Some(next) = attempts.get(repository).copied().flatten() else { return false };
        if next <= now {
            attempts.insert(repository.clone(), Some(now + TRIED_WITHIN), TRIED_WITHIN);
        }
        next > now
    }

    pub(crate) fn note_failure(&self, repository: &RepositoryName) {
        self.any.store(true, Ordering::Relaxed);
        let next = Instant::now() + TRIED_AGAIN_AFTER;
        self.next_attempts.lock().insert(repository.clone(), Some(next), TRIED_WITHIN);
    }

    pub(crate) fn note_success(&self, repository: &RepositoryName) {
        if self.any.load(Ordering::Relaxed) {
            let mut attempts = self.next_attempts.lock();
            if attempts.get(repository).is_some() {
                attempts.insert(repository.clone(), None, Duration::ZERO);
            }
        }
    }
}
