//! Human-readable sizes, numbers and times.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use zot_timing::rfc3339;

const UNITS: [&str; 4] = ["KB", "MB", "GB", "TB"];

/// A size with two or three digits, like `1.2 MB`.
pub(crate) fn size(bytes: u64) -> String {
    if bytes < 1000 {
        return format!("{bytes} B");
    }
    let mut size = bytes as f64 / 1000.0;
    let mut unit = 0;
    while size >= 999.5 && unit + 1 < UNITS.len() {
        (size, unit) = (size / 1000.0, unit + 1);
    }
    let decimals = usize::from(size < 9.95);
    format!("{size:.decimals$} {}", UNITS[unit])
}

/// A number of things, like `1 blob` or `2 blobs`.
pub(crate) fn count(number: usize, thing: &str) -> String {
    match thing.strip_suffix("ry") {
        _ if number == 1 => format!("1 {thing}"),
        Some(stem) => format!("{number} {stem}ries"),
        None => format!("{number} {thing}s"),
    }
}

/// How long ago a time was, in its largest unit.
pub(crate) fn ago(unix_ms: u64, now: SystemTime) -> String {
    let at = UNIX_EPOCH + Duration::from_millis(unix_ms);
    format!("{} ago", duration(now.duration_since(at).unwrap_or_default()))
}

/// A time to the minute, like `2026-12-25 17:00 UTC`.
pub(crate) fn date(unix_ms: u64) -> String {
    let text = rfc3339(unix_ms).to_string();
    text.get(..16).unwrap_or_default().replace('T', " ") + " UTC"
}

/// A duration in its largest unit.
pub(crate) fn duration(duration: Duration) -> String {
    match duration.as_secs() {
        seconds @ 0..60 => format!("{seconds} s"),
        seconds @ 60..3600 => format!("{} min", seconds / 60),
        seconds @ 3600..86_400 => format!("{} h", seconds / 3600),
        seconds => format!("{} d", seconds / 86_400),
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
}
