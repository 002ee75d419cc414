//! Wrong wall clocks: they are minutes off from the start, and jump now and then.

use std::{
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::{Duration, SystemTime},
};

use zot_storage::WallClock;

use crate::history::History;
use zot_services::SeededRandom;

/// When simulations begin, in seconds since 1970.
const BEGIN_S: u64 = 1_767_225_600;
/// How far a clock may be off, in milliseconds. Two clocks are then at most an hour apart, which a
/// cluster tolerates.
const OFF_MS_MAX: u64 = 30 * 60 * 1000;

/// The wall clock of a machine. It outlives the process.
#[derive(Debug, Clone)]
pub(crate) struct Wall(Arc<AtomicI64>);

impl Wall {
    /// Returns a clock that is off by a random time.
    pub(crate) fn new(random: &SeededRandom) -> Self {
        let wall = Self(Arc::default());
        wall.set(random);
        wall
    }

    /// Moves the clock by a random time, and returns how far it is ahead, in milliseconds.
    pub(crate) fn set(&self, random: &SeededRandom) -> i64 {
        let ahead_ms = random.within(0..2 * OFF_MS_MAX).cast_signed() - OFF_MS_MAX.cast_signed();
        self.0.store(ahead_ms, Ordering::Relaxed);
        ahead_ms
    }

    /// Returns the clock for a process.
    pub(crate) fn clock(&self, history: &History) -> WallClock {
        let (ahead_ms, history) = (Arc::clone(&self.0), history.clone());
        WallClock::new(move || {
            let begin = SystemTime::UNIX_EPOCH + Duration::from_secs(BEGIN_S) + history.now();
            let ahead_ms = ahead_ms.load(Ordering::Relaxed);
            let apart = Duration::from_millis(ahead_ms.unsigned_abs());
            if ahead_ms < 0 { begin - apart } else { begin + apart }
        })
    }
}
