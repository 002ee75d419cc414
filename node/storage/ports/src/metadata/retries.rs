//! Limits how often a change is retried after conflicts with other changes.

use std::time::Duration;

use futures::TryFutureExt as _;
use zot_timing::{ExponentialBackoff, jitter};

use crate::{Error, Result};

/// The most attempts. They take some seconds in all; after that, the client is told to retry later.
const ATTEMPTS_MAX: u32 = 32;

/// The pauses between attempts.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_millis(4), Duration::from_millis(250));

/// When a client should retry.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The attempts made at one change.
#[derive(Debug, Default)]
pub struct ConflictRetries {
    made: u32,
}

impl ConflictRetries {
    /// Counts a failed attempt, and waits before the next. The pause is random and grows, so that
    /// the same changes do not collide again.
    pub async fn again(&mut self) -> Result<()> {
        self.made += 1;
        if self.made >= ATTEMPTS_MAX {
            let reason = format!(
                "other requests changed the same content during each of {ATTEMPTS_MAX} attempts"
            );
            return Err(Error::unavailable(
                "content that other requests are changing",
                RETRY_AFTER,
                reason,
            ));
        }
        // The other change of the first collision is done already.
        if self.made > 1 {
            tokio::time::sleep(jitter(BACKOFF.pause(self.made - 2))).await;
        }
        Ok(())
    }
}

/// Repeats `attempt` until it returns `true`. It returns `false` after a conflict.
pub async fn retry_conflicts<F>(mut attempt: impl FnMut() -> F) -> Result<()>
where
    F: Future<Output = Result<bool>>,
{
    retry_for_value(|| attempt().map_ok(|is_done| is_done.then_some(()))).await
}

/// Repeats `attempt` until it returns a value. It returns `None` after a conflict.
pub async fn retry_for_value<T, E, F>(mut attempt: impl FnMut() -> F) -> std::result::Result<T, E>
where
    E: From<Error>,
    F: Future<Output = std::result::Result<Option<T>, E>>,
{
    let mut retries = ConflictRetries::default();
    loop {
        if let Some(value) = attempt().await? {
            return Ok(value);
        }
        retries.again().await?;
    }
}
