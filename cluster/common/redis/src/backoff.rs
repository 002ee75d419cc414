//! Backoff between connection attempts.

use std::time::Duration;

use crate::limits::RedisLimits;

/// Returns the pause after `failures` failures in a row. It doubles each time up to a limit.
/// `chance` shortens it by up to a half, so that processes that lost a server together do not
/// return together.
pub(crate) fn pause(limits: &RedisLimits, failures: u32, chance: f64) -> Duration {
    let doubled = limits.pause_min.saturating_mul(1 << failures.saturating_sub(1).min(16));
    doubled.min(limits.pause_max).mul_f64(1.0 - chance.clamp(0.0, 1.0) / 2.0)
}

/// Returns a random number from 0 to 1 that is good enough for jitter.
pub(crate) fn chance() -> f64 {
    f64::from(uuid::Uuid::new_v4().as_fields().0) / f64::from(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_limit() {
        let limits = RedisLimits::of(&zot_config::redis::RedisConfig::default());
        let pauses =
            [1, 2, 3, 4, 50, u32::MAX].map(|failures| pause(&limits, failures, 0.0).as_millis());
        assert_eq!(pauses, [20, 40, 80, 160, 1000, 1000]);
    }

    #[test]
    fn chance_takes_at_most_a_half_away() {
        let limits = RedisLimits::of(&zot_config::redis::RedisConfig::default());
        assert_eq!(pause(&limits, 1, 1.0), Duration::from_millis(10));
        assert!((0.0..=1.0).contains(&chance()));
    }
}
