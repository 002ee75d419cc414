//! Detects that a database responds to no call from this process. Retries then end early, so that
//! the gateway can fail over to another node.

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

/// How long a database may stay unresponsive until calls are no longer retried. Shorter
/// interruptions are not noticed by clients.
const LONG: Duration = Duration::from_secs(5);

/// The time in which a database has responded to no attempt of any call.
#[derive(Debug, Default)]
pub struct OutageDetector(Mutex<Option<UnansweredAttempts>>);

/// The attempts since the last response.
#[derive(Debug, Clone, Copy)]
struct UnansweredAttempts {
    first_began: Instant,
    first_failed: Instant,
    last_failed: Instant,
}

impl OutageDetector {
    /// Notes that an attempt got a response, with an error or without.
    pub fn end(&self) {
        *self.lock_attempts() = None;
    }

    /// Notes that an attempt that began at `begun` got no response. A time without any attempts
    /// says nothing about the database, so silence begins anew after it.
    pub fn goes_on(&self, begun: Instant) {
        let mut unanswered = self.lock_attempts();
        let before = unanswered.filter(|before| before.last_failed + LONG >= begun);
        let now = Instant::now();
        let first = before.unwrap_or(UnansweredAttempts {
            first_began: begun,
            first_failed: now,
            last_failed: now,
        });
        *unanswered = Some(UnansweredAttempts { last_failed: now, ..first });
    }

    /// Returns whether the last attempt got no response.
    pub fn is_on(&self) -> bool {
        self.lock_attempts().is_some()
    }

    /// Returns whether it is no use to try again after an attempt that began at `begun`. One whose
    /// time was up while this process was stopped says nothing about the database, so there must
    /// have been a failure before it.
    pub fn is_long(&self, begun: Instant) -> bool {
        let is_long = |attempts: &UnansweredAttempts| {
            attempts.last_failed - attempts.first_began >= LONG && begun >= attempts.first_failed
        };
        self.lock_attempts().as_ref().is_some_and(is_long)
    }

    fn lock_attempts(&self) -> MutexGuard<'_, Option<UnansweredAttempts>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    /// Makes an attempt that fails after a time. Returns whether another one is of no use.
    async fn fail(silence: &OutageDetector, after: Duration) -> bool {
        let begun = Instant::now();
        sleep(after).await;
        silence.goes_on(begun);
        silence.is_long(begun)
    }

    #[tokio::test(start_paused = true)]
    async fn it_lasts_from_the_first_attempt_without_an_answer_to_the_next_answer() {
        let silence = OutageDetector::default();
        assert!(!silence.is_on());
        assert!(!fail(&silence, LONG / 2).await && silence.is_on());
        assert!(fail(&silence, LONG / 2).await);
        silence.end();
        assert!(!silence.is_on());
        assert!(!fail(&silence, LONG / 2).await);
    }

    #[tokio::test(start_paused = true)]
    async fn neither_a_time_without_attempts_nor_one_in_which_the_process_was_stopped_counts() {
        let silence = OutageDetector::default();
        assert!(!fail(&silence, Duration::ZERO).await);
        sleep(LONG * 10).await;
        assert!(!fail(&silence, Duration::ZERO).await);
        silence.end();
        let stopped = tokio::join!(fail(&silence, LONG * 10), fail(&silence, LONG * 10));
        assert_eq!(stopped, (false, false));
    }
}
