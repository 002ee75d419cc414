//! The clock that signs requests to cloud services. It corrects the skew between this machine and the service.
//!
//! AWS refuses signatures that are more than a quarter of an hour off (DynamoDB: five minutes).
//! Without the correction, a machine with a wrong clock could not use the service.

use std::{
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::{Duration, SystemTime},
};

use zot_timing::since_epoch;

/// The smallest difference that is corrected, in seconds. A smaller one is not the reason of a
/// refusal.
const APART_SECONDS_MIN: i64 = 60;

/// A clock that can be corrected. Clones share the correction.
#[derive(Debug, Clone)]
pub struct SigningClock {
    service: &'static str,
    /// How many seconds it is ahead of this machine's clock.
    ahead_seconds: Arc<AtomicI64>,
}

impl SigningClock {
    /// Creates the clock for requests to a service.
    #[must_use]
    pub fn of(service: &'static str) -> Self {
        Self { service, ahead_seconds: Arc::default() }
    }

    /// Returns how many seconds it is ahead of this machine's clock.
    #[must_use]
    pub fn ahead_seconds(&self) -> i64 {
        self.ahead_seconds.load(Ordering::Relaxed)
    }

    /// Corrects the clock by the `Date` of a refusal. `ahead` is its value when the request was
    /// signed. Returns whether to sign the request again.
    #[must_use]
    pub fn correct(&self, date: &str, ahead: i64) -> bool {
        let Ok(theirs) = httpdate::parse_http_date(date) else { return false };
        let right = unix_seconds(theirs) - unix_seconds(SystemTime::now());
        if (right - self.ahead_seconds()).abs() >= APART_SECONDS_MIN {
            let service = self.service;
            tracing::warn!(
                service,
                ahead_seconds = right,
                "clock skew between {service} and this machine: signing requests with the time of {service}"
            );
            self.ahead_seconds.store(right, Ordering::Relaxed);
        }
        (right - ahead).abs() >= APART_SECONDS_MIN
    }

    /// Returns the time of the service.
    #[must_use]
    pub fn now(&self) -> SystemTime {
        let (now, ahead) = (SystemTime::now(), self.ahead_seconds());
        let apart = Duration::from_secs(ahead.unsigned_abs());
        let there = if ahead < 0 { now.checked_sub(apart) } else { now.checked_add(apart) };
        there.unwrap_or(now)
    }
}

fn unix_seconds(time: SystemTime) -> i64 {
    since_epoch(time).as_secs().cast_signed()
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    fn date(seconds_ahead: i64) -> String {
        let seconds = unix_seconds(SystemTime::now()) + seconds_ahead;
        httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_secs(seconds.cast_unsigned()))
    }

    fn ahead(clock: &SigningClock) -> i64 {
        unix_seconds(clock.now()) - unix_seconds(SystemTime::now())
    }

    #[test]
    fn a_clock_that_is_far_off_is_put_right_and_back_again() {
        let clock = SigningClock::of("a service");
        for far in [3600, -3600, 0] {
            let before = clock.ahead_seconds();
            assert!(clock.correct(&date(far), before), "{far}");
            assert!(clock.correct(&date(far), before), "{far}: for all that were signed before");
            assert!(
                !clock.correct(&date(far), clock.ahead_seconds()),
                "{far}: nothing is gained by asking again"
            );
            assert!((ahead(&clock) - far).abs() <= 2, "{far}: {}", ahead(&clock));
        }
    }

    #[test]
    fn small_differences_and_what_is_no_time_change_nothing() {
        let clock = SigningClock::of("a service");
        for date in [date(20), date(-20), String::new(), "yesterday".to_owned()] {
            assert!(!clock.correct(&date, 0), "{date}");
        }
        assert!(ahead(&clock).abs() <= 1);
    }
}
