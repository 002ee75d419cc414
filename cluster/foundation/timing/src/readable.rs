//! Sizes, numbers and times for people. The command line has the terse forms, and the web UI the longer ones.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::rfc3339;

const MINUTE: i64 = 60;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;

/// A size with two or three digits, like `1.2 MB` or `41 MB`.
pub fn size(bytes: u64) -> String {
    scaled_size(bytes, &["KB", "MB", "GB", "TB"], 9.95)
}

/// A size with one decimal up to 100, like `41.3 MB`.
pub fn precise_size(bytes: u64) -> String {
    scaled_size(bytes, &["kB", "MB", "GB", "TB", "PB"], 100.0)
}

fn scaled_size(bytes: u64, units: &[&'static str], decimal_below: f64) -> String {
    let mut value = bytes as f64;
    let mut unit = "B";
    for &larger in units {
        if value < 999.5 {
            break;
        }
        value /= 1000.0;
        unit = larger;
    }
    let decimals = usize::from(bytes >= 1000 && value < decimal_below);
    format!("{value:.decimals$} {unit}")
}

/// A size with at most one decimal, rounded down, so that a quota with room left never looks full.
pub fn size_rounded_down(bytes: u64) -> String {
    let units: [(&str, u64); 4] =
        [("TB", 1_000_000_000_000), ("GB", 1_000_000_000), ("MB", 1_000_000), ("kB", 1_000)];
    let Some((unit, factor)) = units.into_iter().find(|(_, factor)| bytes >= *factor) else {
        return format!("{bytes} bytes");
    };
    match bytes % factor / (factor / 10) {
        0 => format!("{} {unit}", bytes / factor),
        tenths => format!("{}.{tenths} {unit}", bytes / factor),
    }
}

/// A number of things, like `1 blob` or `2 blobs`.
pub fn count(number: usize, thing: &str) -> String {
    match thing.strip_suffix("ry") {
        _ if number == 1 => format!("1 {thing}"),
        Some(stem) => format!("{number} {stem}ries"),
        None => format!("{number} {thing}s"),
    }
}

/// How long ago a time was, in its largest unit.
pub fn ago(unix_ms: u64, now: SystemTime) -> String {
    let at = UNIX_EPOCH + Duration::from_millis(unix_ms);
    format!("{} ago", duration(now.duration_since(at).unwrap_or_default()))
}

/// An age in seconds, in words: `just now` or `2 months ago`.
pub fn age_in_words(seconds: i64) -> String {
    let (length, unit) = match seconds {
        ..MINUTE => return "just now".to_owned(),
        MINUTE..HOUR => (MINUTE, "minute"),
        HOUR..DAY => (HOUR, "hour"),
        _ if seconds < 60 * DAY => (DAY, "day"),
        _ if seconds < 730 * DAY => (30 * DAY, "month"),
        _ => (365 * DAY, "year"),
    };
    count((seconds / length) as usize, unit) + " ago"
}

/// The day of a time, like `2026-12-25`.
pub fn day(unix_ms: u64) -> String {
    date(unix_ms).chars().take(10).collect()
}

/// A time to the minute, like `2026-12-25 17:00 UTC`.
pub fn date(unix_ms: u64) -> String {
    let text = rfc3339(unix_ms).to_string();
    text.get(..16).unwrap_or_default().replace('T', " ") + " UTC"
}

/// A duration in its largest unit.
pub fn duration(duration: Duration) -> String {
    match duration.as_secs() {
        seconds @ 0..60 => format!("{seconds} s"),
        seconds @ 60..3600 => format!("{} min", seconds / 60),
        seconds @ 3600..86_400 => format!("{} h", seconds / 3600),
        seconds => format!("{} d", seconds / 86_400),
    }
}

/// A duration in milliseconds with two or three digits, like `1.2 s` or `2 h 1 min`.
pub fn precise_duration(ms: u64) -> String {
    match ms {
        0..1000 => format!("{ms} ms"),
        1000..60_000 => format!("{}.{} s", ms / 1000, ms / 100 % 10),
        60_000..3_600_000 => format!("{} min", ms / 60_000),
        _ => format!("{} h {} min", ms / 3_600_000, ms / 60_000 % 60),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_thing_is_singular() {
        assert_eq!(
            [count(1, "repository"), count(0, "repository")],
            ["1 repository", "0 repositories"]
        );
        assert_eq!(count(2, "key"), "2 keys");
    }

    #[test]
    fn sizes_have_two_or_three_digits() {
        let sizes =
            [0, 999, 1000, 1049, 9949, 9950, 999_499, 999_500, 1_234_567_890, u64::MAX].map(size);
        assert_eq!(
            sizes,
            [
                "0 B",
                "999 B",
                "1.0 KB",
                "1.0 KB",
                "9.9 KB",
                "10 KB",
                "999 KB",
                "1.0 MB",
                "1.2 GB",
                "18446744 TB"
            ]
        );
    }

    #[test]
    fn precise_sizes_have_a_decimal_up_to_a_hundred() {
        let sizes = [0, 999, 1000, 12_345, 123_456_789, u64::MAX].map(precise_size);
        assert_eq!(sizes, ["0 B", "999 B", "1.0 kB", "12.3 kB", "123 MB", "18447 PB"]);
    }

    #[test]
    fn sizes_for_quotas_are_rounded_down() {
        let sizes = [0, 999, 1000, 1099, 1_500_000, 10_000_000_000, 9_999_999_999_999]
            .map(size_rounded_down);
        assert_eq!(sizes, ["0 bytes", "999 bytes", "1 kB", "1 kB", "1.5 MB", "10 GB", "9.9 TB"]);
    }

    #[test]
    fn dates_are_in_utc() {
        assert_eq!([date(90_061_000), day(90_061_000)], ["1970-01-02 01:01 UTC", "1970-01-02"]);
    }

    #[test]
    fn durations_have_two_or_three_digits() {
        assert_eq!(
            [7, 1250, 59_999, 125_000, 7_260_000].map(precise_duration),
            ["7 ms", "1.2 s", "59.9 s", "2 min", "2 h 1 min"]
        );
    }

    #[test]
    fn times_are_formatted_relative_to_now() {
        let spans = [-5, 59, 60, 7200, 2 * DAY, 70 * DAY, 800 * DAY].map(age_in_words);
        assert_eq!(
            spans,
            [
                "just now",
                "just now",
                "1 minute ago",
                "2 hours ago",
                "2 days ago",
                "2 months ago",
                "2 years ago"
            ]
        );
    }
}
