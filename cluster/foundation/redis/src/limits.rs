//! Timeouts and retries.

use std::time::Duration;

use zot_config::redis::RedisConfig;
use zot_timing::ExponentialBackoff;

/// The time to connect, for all servers of a list together, unless `dial_timeout` sets it.
const DIAL: Duration = Duration::from_secs(2);
/// The time for a response, unless `read_timeout` or `write_timeout` sets it.
const ANSWER: Duration = Duration::from_secs(2);
/// The longest timeout. A longer one would hold requests for longer than clients wait.
const TIMEOUT_MAX: Duration = Duration::from_secs(60);
/// The first pause after a failed attempt to connect, unless `min_retry_backoff` sets it.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// The longest pause after a failed attempt to connect, unless `max_retry_backoff` sets it.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Timeouts and retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RedisLimits {
    /// The time to connect, for all servers together.
    pub(crate) dial: Duration,
    /// The time for one response.
    pub(crate) answer: Duration,
    /// The most attempts of a command.
    pub(crate) attempts: u32,
    /// The pauses after failed attempts to connect.
    pub(crate) backoff: ExponentialBackoff,
}

impl RedisLimits {
    pub(crate) fn of(settings: &RedisConfig) -> Self {
        let set = |time: Option<Duration>| time.filter(|time| !time.is_zero());
        let answer = set(settings.read_timeout).max(set(settings.write_timeout)).unwrap_or(ANSWER);
        let pause_min = set(settings.min_retry_backoff).unwrap_or(PAUSE_MIN).min(TIMEOUT_MAX);
        let pause_max = set(settings.max_retry_backoff).unwrap_or(PAUSE_MAX);
        Self {
            dial: set(settings.dial_timeout).unwrap_or(DIAL).min(TIMEOUT_MAX),
            answer: answer.min(TIMEOUT_MAX),
            attempts: if settings.max_retries.is_some_and(|retries| retries < 0) { 1 } else { 2 },
            backoff: ExponentialBackoff::new(pause_min, pause_max.clamp(pause_min, TIMEOUT_MAX)),
        }
    }

    /// Returns the time to connect to one server of a cluster.
    ///
    /// The client library connects to the listed servers, and then to all servers of the cluster.
    /// Each time it waits for the slowest. Both waits fit into the time for all servers. Otherwise
    /// one dead server would make every attempt too late.
    pub(crate) fn dial_member(&self) -> Duration {
        self.dial * 2 / 5
    }

    /// Returns the time for a whole command: waiting for another caller that connects, connecting,
    /// and the response.
    pub(crate) fn command(&self) -> Duration {
        2 * self.dial + self.answer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zero_and_nothing_are_the_defaults() {
        let zero = RedisConfig {
            dial_timeout: Some(Duration::ZERO),
            max_retries: Some(0),
            ..RedisConfig::default()
        };
        assert_eq!(RedisLimits::of(&zero), RedisLimits::of(&RedisConfig::default()));
        assert_eq!(RedisLimits::of(&zero).attempts, 2);
    }

    #[test]
    fn pauses_double_up_to_the_limit() {
        let backoff = RedisLimits::of(&RedisConfig::default()).backoff;
        let pauses = [0, 1, 2, 3, 50, u32::MAX].map(|earlier| backoff.pause(earlier).as_millis());
        assert_eq!(pauses, [20, 40, 80, 160, 1000, 1000]);
    }

    #[test]
    fn nothing_takes_for_ever() {
        let long = Some(Duration::from_secs(3600));
        let limits = RedisLimits::of(&RedisConfig {
            dial_timeout: long,
            read_timeout: long,
            min_retry_backoff: long,
            ..RedisConfig::default()
        });
        assert_eq!(
            [limits.dial, limits.answer, limits.backoff.pause(0), limits.backoff.longest()],
            [TIMEOUT_MAX; 4]
        );
    }
}
