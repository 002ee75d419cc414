//! The time that sites agree on, although the clock of a machine may be wrong.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::WallClock;

/// How long the time that a site has reported is used. The monotonic clock that carries it on may
/// drift, or stand still while a machine is suspended.
const REPORT_VALID_FOR: Duration = Duration::from_secs(24 * 60 * 60);

/// How far this machine's clock may be from the agreed time and still count as right, in
/// milliseconds. The times of other sites are late by the time that their responses took, so clocks
/// that are set by NTP order changes better than those do.
const RIGHT_WITHIN_MS: u64 = 2000;

/// The median of this machine's clock and the clocks of the other sites. Of two in the middle it is
/// the earlier one: a stamp in the past does harm while the clock is wrong, one in the future until
/// that time has come.
#[derive(Debug, Default)]
pub struct SiteClock {
    wall: WallClock,
    /// The last time that each site has reported, and when. This machine's is noted with each, so
    /// that a jump of its clock does not count before the other sites can learn of it.
    reported: Mutex<BTreeMap<Option<String>, (u64, Instant)>>,
}

impl SiteClock {
    /// Creates a clock that knows only that of this machine.
    pub fn new(wall: WallClock) -> Self {
        Self { wall, reported: Mutex::default() }
    }

    /// Notes the time of another site's machine.
    pub fn note(&self, site: &str, unix_ms: u64) {
        let (own, now) = (self.wall.unix_ms(), Instant::now());
        self.reported.lock().extend([(Some(site.to_owned()), (unix_ms, now)), (None, (own, now))]);
    }

    /// Returns the agreed time, in milliseconds since the Unix epoch.
    pub fn unix_ms(&self) -> u64 {
        let reported = self.reported.lock();
        let valid = reported.values().filter(|(_, at)| at.elapsed() < REPORT_VALID_FOR);
        let mut times: Vec<u64> =
            valid.map(|(time, at)| time.saturating_add(at.elapsed().as_millis() as u64)).collect();
        times.sort_unstable();
        let (median, own) = (times.get(times.len().saturating_sub(1) / 2), self.wall.unix_ms());
        median.copied().filter(|median| median.abs_diff(own) > RIGHT_WITHIN_MS).unwrap_or(own)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_answers_do_not_turn_a_right_clock_back() {
        let clock = SiteClock::default();
        let before = clock.unix_ms();
        for site in ["a", "b"] {
            clock.note(site, before - 500);
        }
        assert!(clock.unix_ms() >= before);
        for site in ["a", "b"] {
            clock.note(site, before - 3_600_000);
        }
        assert!(clock.unix_ms() < before, "a wrong clock is outvoted");
    }
}
