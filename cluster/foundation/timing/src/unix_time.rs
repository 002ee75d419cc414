//! Times as rows and messages have them: milliseconds since the Unix epoch.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The last time that can be written as a date: the end of the year 9999.
const DATE_MAX_UNIX_MS: u64 = 253_402_300_799_999;

/// Converts a duration to whole milliseconds, at most `u64::MAX`.
pub fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Converts a time to milliseconds since the Unix epoch. An earlier time gives zero.
pub fn unix_ms(time: SystemTime) -> u64 {
    milliseconds(time.duration_since(UNIX_EPOCH).unwrap_or_default())
}

/// Returns the time of this machine's clock, in milliseconds since the Unix epoch.
pub fn now_unix_ms() -> u64 {
    unix_ms(SystemTime::now())
}

/// Converts a stored time for display. A file or a peer may have any number, and formatting fails
/// after the year 9999, so a later time gives the end of that year.
pub fn printable_time(unix_ms: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(unix_ms.min(DATE_MAX_UNIX_MS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_out_of_range_become_the_nearest_limit() {
        assert_eq!(unix_ms(printable_time(1_234)), 1_234);
        assert_eq!(unix_ms(printable_time(u64::MAX)), DATE_MAX_UNIX_MS);
        assert_eq!(unix_ms(UNIX_EPOCH - Duration::from_secs(1)), 0);
        assert_eq!(milliseconds(Duration::MAX), u64::MAX);
    }
}
