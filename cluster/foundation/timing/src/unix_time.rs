//! Times as rows and messages have them: milliseconds since the Unix epoch.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use humantime::Rfc3339Timestamp;

/// The last time that can be written as a date: the end of the year 9999.
const DATE_MAX_UNIX_MS: u64 = 253_402_300_799_999;

/// Converts a duration to whole milliseconds, at most `u64::MAX`.
pub fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Returns how long after the Unix epoch a time is. An earlier time gives zero.
pub fn since_epoch(time: SystemTime) -> Duration {
    time.duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Returns the time of this machine's clock, since the Unix epoch.
pub fn now_since_epoch() -> Duration {
    since_epoch(SystemTime::now())
}

/// Converts a time to milliseconds since the Unix epoch. An earlier time gives zero.
pub fn unix_ms(time: SystemTime) -> u64 {
    milliseconds(since_epoch(time))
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

/// Formats a stored time to the second, like `2026-12-25T17:00:00Z`.
pub fn rfc3339(unix_ms: u64) -> Rfc3339Timestamp {
    humantime::format_rfc3339_seconds(printable_time(unix_ms))
}

/// Formats a stored time to the millisecond.
pub fn rfc3339_millis(unix_ms: u64) -> Rfc3339Timestamp {
    humantime::format_rfc3339_millis(printable_time(unix_ms))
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
