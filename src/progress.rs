//! Progress reports for long operations, when there is no terminal for a progress bar.

use std::time::{Duration, Instant};

/// How often to print a progress line.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The time of a step, and of the last line about it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StepTime {
    begun: Instant,
    reported: Instant,
}

impl StepTime {
    /// A step that begins now.
    pub(crate) fn begin() -> Self {
        let now = Instant::now();
        Self { begun: now, reported: now }
    }

    /// Whether it is time for a line. Assumes that the caller writes one then.
    pub(crate) fn is_due(&mut self) -> bool {
        let is_due = self.reported.elapsed() >= REPORT_INTERVAL;
        if is_due {
            self.reported = Instant::now();
        }
        is_due
    }

    /// The time since the step began.
    pub(crate) fn took(&self) -> Duration {
        self.begun.elapsed()
    }

    /// The time that the rest takes at the pace so far. Unknown before the first part is done, and
    /// if the whole is unknown (zero).
    pub(crate) fn left(&self, done: u64, all: u64) -> Option<Duration> {
        left(self.took(), done, all)
    }
}

fn left(took: Duration, done: u64, all: u64) -> Option<Duration> {
    let rest = all.checked_sub(done).filter(|_| done > 0)?;
    Some(took.mul_f64(rest as f64 / done as f64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_follows_from_the_pace() {
        let minute = Duration::from_secs(60);
        assert_eq!(left(minute, 25, 100), Some(3 * minute));
        assert_eq!(left(minute, 100, 100), Some(Duration::ZERO));
        assert_eq!((left(minute, 0, 100), left(minute, 5, 0)), (None, None));
    }
}
