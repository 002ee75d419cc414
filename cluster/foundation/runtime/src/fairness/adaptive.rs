//! Allows only as many concurrent calls as a service completes in time.
//!
//! An overloaded service responds too late to all callers. They time out and retry, and its work is
//! wasted. So calls wait here first, which costs the service nothing. The limit grows by one for
//! each round of timely responses, and shrinks by three tenths after a sign of overload.

use parking_lot::Mutex;
use tokio::time::Instant;

use super::semaphore::{FairLimits, FairSemaphore};

/// The factor by which overload lowers the limit.
const DECREASE: f64 = 0.7;

/// The values that an [`AdaptiveLimit`] may take.
#[derive(Debug, Clone, Copy)]
pub struct LimitRange {
    /// The lowest limit.
    pub calls_min: usize,
    /// The limit at the start.
    pub calls_first: usize,
    /// The highest limit.
    pub calls_max: usize,
    /// The [reserve](FairLimits::reserving), which is in addition to the limit.
    pub calls_reserved: usize,
}

impl LimitRange {
    fn limits(&self, calls: usize) -> FairLimits {
        FairLimits::new(calls + self.calls_reserved).reserving(self.calls_reserved)
    }
}

/// The load of a service, as one call shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoadSignal {
    /// The call got a response in good time.
    Timely,
    /// The call timed out, was throttled, or waited long in the service's own queue.
    Overloaded,
}

/// A [`FairSemaphore`] whose size follows the responses of a service.
#[derive(Debug)]
pub struct AdaptiveLimit {
    semaphore: FairSemaphore,
    range: LimitRange,
    state: Mutex<LimitState>,
}

#[derive(Debug)]
struct LimitState {
    calls: f64,
    /// When the limit was last lowered. Calls that began earlier do not lower it again.
    lowered: Option<Instant>,
}

impl AdaptiveLimit {
    /// Creates a limit. `resource` is its label in metrics.
    pub fn new(resource: &'static str, range: LimitRange) -> Self {
        let semaphore = FairSemaphore::new(resource, range.limits(range.calls_first));
        let state = Mutex::new(LimitState { calls: range.calls_first as f64, lowered: None });
        Self { semaphore, range, state }
    }

    /// Returns the semaphore, of which each call needs one unit.
    pub fn semaphore(&self) -> &FairSemaphore {
        &self.semaphore
    }

    /// Adjusts the limit after a call that got its permit at `begun`, and still has it.
    pub fn record(&self, begun: Instant, signal: LoadSignal) {
        let mut state = self.state.lock();
        let (range, before) = (&self.range, state.calls as usize);
        match signal {
            // Beyond its first value, the limit only grows while it is reached.
            LoadSignal::Timely
                if before < range.calls_first
                    || (before < range.calls_max && self.semaphore.used() >= before) =>
            {
                state.calls += 1.0 / state.calls;
            }
            LoadSignal::Overloaded if state.lowered.is_none_or(|lowered| begun >= lowered) => {
                state.calls = (state.calls * DECREASE).max(range.calls_min as f64);
                state.lowered = Some(Instant::now());
            }
            _ => {}
        }
        if state.calls as usize != before {
            self.semaphore.resize(range.limits(state.calls as usize));
        }
    }
}
