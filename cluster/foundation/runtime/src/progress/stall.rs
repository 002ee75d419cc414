//! The clock of both adaptors. It runs only while a caller waits.
//!
//! When a paused process continues, every limit seems to be exceeded before the process has read
//! what arrived meanwhile. So a limit is measured in slices, and each slice counts once, however
//! long it took.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

/// There was no progress within the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no progress for {} s", limit.as_secs_f64())]
pub struct StalledTransfer {
    /// The limit.
    pub limit: Duration,
}

impl From<StalledTransfer> for io::Error {
    fn from(stalled: StalledTransfer) -> Self {
        Self::new(io::ErrorKind::TimedOut, stalled)
    }
}

/// The number of slices of a limit.
const SLICES: u32 = 4;

/// Measures the time without progress.
pub(super) struct StallClock {
    limit: Duration,
    waiting: Option<RemainingTime>,
    /// Created at the first wait, and set again only when it fires, so that progress never touches
    /// a timer.
    timer: Option<Pin<Box<Sleep>>>,
}

/// The rest of a limit.
#[derive(Clone, Copy)]
struct RemainingTime {
    slice_ends: Instant,
    slices_left: u32,
}

impl StallClock {
    pub(super) const fn new(limit: Duration) -> Self {
        Self { limit, waiting: None, timer: None }
    }

    /// Resets the clock, after progress or when the caller no longer waits.
    pub(super) fn progressed(&mut self) {
        self.waiting = None;
    }

    /// Runs the clock while the caller waits. It is ready when the limit is exceeded.
    pub(super) fn poll_stalled(&mut self, cx: &mut Context<'_>) -> Poll<StalledTransfer> {
        let (now, slice) = (Instant::now(), self.limit / SLICES);
        let waiting = self
            .waiting
            .get_or_insert(RemainingTime { slice_ends: now + slice, slices_left: SLICES });
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(waiting.slice_ends)));
        loop {
            ready!(timer.as_mut().poll(cx));
            if now >= waiting.slice_ends {
                waiting.slices_left -= 1;
                if waiting.slices_left == 0 {
                    return Poll::Ready(StalledTransfer { limit: self.limit });
                }
                waiting.slice_ends = now + slice;
            }
            timer.as_mut().reset(waiting.slice_ends);
        }
    }
}
