//! Notices when the machine's clock is set ahead. All content looks old then, and rules that go by
//! age would remove it.

use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;

/// The largest difference that is no jump. Time servers correct a clock in smaller steps.
const STEADY_MAX: Duration = Duration::from_secs(5 * 60);

/// Compares the machine's clock with the time that has passed since the last check. Remembers
/// whether the clock had jumped then.
#[derive(Debug)]
pub(crate) struct ClockWatch(Mutex<(SystemTime, Instant, bool)>);

impl Default for ClockWatch {
    fn default() -> Self {
        Self(Mutex::new((SystemTime::now(), Instant::now(), false)))
    }
}

impl ClockWatch {
    /// Returns by how much the clock was set ahead since the last call, if it was. Never does so
    /// twice in a row: after each sleep of the machine it looks as if its clock was set ahead.
    pub(crate) fn jumped(&self) -> Option<Duration> {
        self.jumped_until(SystemTime::now(), Instant::now())
    }

    fn jumped_until(&self, wall: SystemTime, now: Instant) -> Option<Duration> {
        let mut sample = self.0.lock();
        let (last_wall, last, had_jumped) = *sample;
        let passed = wall.duration_since(last_wall).unwrap_or_default();
        let ahead = passed.saturating_sub(now.saturating_duration_since(last));
        let has_jumped = ahead > STEADY_MAX && !had_jumped;
        *sample = (wall, now, has_jumped);
        has_jumped.then_some(ahead)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clock_that_is_set_ahead_has_jumped() {
        const HOUR: Duration = Duration::from_secs(3600);
        let (wall, now) = (SystemTime::now(), Instant::now());
        let watch = ClockWatch(Mutex::new((wall, now, false)));
        assert_eq!(watch.jumped_until(wall + HOUR, now + HOUR), None);
        assert_eq!(watch.jumped_until(wall + HOUR * 5, now + HOUR * 2), Some(HOUR * 3));
        // It is noticed once.
        assert_eq!(watch.jumped_until(wall + HOUR * 6, now + HOUR * 3), None);
        assert_eq!(watch.jumped_until(wall, now + HOUR * 4), None);
        assert_eq!(watch.jumped_until(wall + HOUR + STEADY_MAX, now + HOUR * 5), None);
        // A machine that sleeps every night must not skip every run.
        let night =
            |number: u32| watch.jumped_until(wall + HOUR * 20 * number, now + HOUR * 10 * number);
        assert_eq!(
            [night(1), night(2), night(3)].map(|jumped| jumped.is_some()),
            [true, false, true]
        );
    }
}
