//! Keeps scheduled garbage collection out of a test.

use std::time::{SystemTime, UNIX_EPOCH};

/// Returns a `gcTimeWindow` that is hours away, so that only commands collect garbage and apply
/// retention. A long `gcInterval` is not enough: the first run begins within a minute of the start.
#[must_use]
pub fn closed_gc_window() -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a time after 1970");
    let hour = now.as_secs() / 3600;
    format!("{:02}:00-{:02}:00", (hour + 10) % 24, (hour + 11) % 24)
}
