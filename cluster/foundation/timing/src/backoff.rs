//! Pauses between attempts. The caller sleeps, so it can also end a pause early.

use std::{
    hash::{BuildHasher as _, RandomState},
    time::Duration,
};

/// Pauses that double from a first one up to a longest one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExponentialBackoff {
    first: Duration,
    longest: Duration,
    /// The pauses that were taken since the last reset.
    taken: u32,
}

impl ExponentialBackoff {
    /// Creates a backoff whose pauses begin at `first` and never exceed `longest`.
    #[must_use]
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest, taken: 0 }
    }

    /// Returns the next pause, and doubles the one after it.
    pub fn next_pause(&mut self) -> Duration {
        let pause = self.pause(self.taken);
        self.taken = self.taken.saturating_add(1);
        pause
    }

    /// Begins again with the first pause, after a success.
    pub fn reset(&mut self) {
        self.taken = 0;
    }

    /// Returns the pause that follows `earlier` pauses, for callers that count their failures.
    #[must_use]
    pub fn pause(&self, earlier: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(earlier)).min(self.longest)
    }

    /// Returns the pause that follows `previous`, for callers that also choose pauses otherwise.
    #[must_use]
    pub fn after(&self, previous: Duration) -> Duration {
        previous.saturating_mul(2).max(self.first).min(self.longest)
    }

    /// Returns the longest pause.
    #[must_use]
    pub const fn longest(&self) -> Duration {
        self.longest
    }
}

/// Shortens a pause by a random part of up to a half, so that callers that failed together do not
/// return together.
#[must_use]
pub fn jitter(pause: Duration) -> Duration {
    jitter_by(pause, random_fraction())
}

/// Applies [`jitter`] with the caller's own random number from 0 to 1.
#[must_use]
pub fn jitter_by(pause: Duration, random: f64) -> Duration {
    pause.mul_f64(0.5 + random / 2.0)
}

/// Returns a random number from 0 to 1. It is good enough for timing, but not for secrets.
#[must_use]
pub fn random_fraction() -> f64 {
    RandomState::new().hash_one(0) as f64 / u64::MAX as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: ExponentialBackoff =
        ExponentialBackoff::new(Duration::from_millis(20), Duration::from_millis(100));

    #[test]
    fn pauses_double_up_to_the_limit_until_a_reset() {
        let mut backoff = BACKOFF;
        assert_eq!([(); 5].map(|()| backoff.next_pause().as_millis()), [20, 40, 80, 100, 100]);
        backoff.reset();
        assert_eq!(backoff.next_pause().as_millis(), 20);
        assert_eq!([0, 1, 50, u32::MAX].map(|n| BACKOFF.pause(n).as_millis()), [20, 40, 100, 100]);
    }

    #[test]
    fn a_pause_of_any_length_is_followed_by_one_within_the_limits() {
        let previous = [Duration::ZERO, Duration::from_millis(30), Duration::MAX];
        assert_eq!(previous.map(|pause| BACKOFF.after(pause).as_millis()), [20, 60, 100]);
    }

    #[test]
    fn jitter_takes_at_most_a_half_away() {
        let whole = Duration::from_secs(2);
        assert_eq!([0.0, 1.0].map(|random| jitter_by(whole, random)), [whole / 2, whole]);
        let pauses = [(); 100].map(|()| jitter(whole));
        assert!(pauses.iter().all(|pause| (whole / 2..=whole).contains(pause)));
        assert!(pauses.iter().any(|pause| *pause != pauses[0]));
    }
}
