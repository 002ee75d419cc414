//! Ends a request body whose client sends almost nothing while others wait for its slot.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::time::{Instant, Sleep, sleep};
use zot_runtime::{
    fairness::{FairSemaphore, RequestFlow},
    progress::SlowTransfer,
};

use super::{INTERRUPTED, must_share};

/// While others wait, a client must send this many bytes within [`WAITED_MAX`].
const BYTES_MIN: u64 = 8 << 10;
const WAITED_MAX: Duration = Duration::from_secs(5);
/// The time is counted in steps, so that a pause of this process counts only once.
const STEP: Duration = Duration::from_secs(1);

/// The pace of a body that has a slot.
pub(crate) struct UploadPace {
    slots: FairSemaphore,
    flow: RequestFlow,
    bytes: u64,
    waited: Duration,
    step: Option<Pin<Box<Sleep>>>,
}

impl UploadPace {
    pub(crate) fn new(slots: FairSemaphore) -> Self {
        Self { slots, flow: RequestFlow::current(), bytes: 0, waited: Duration::ZERO, step: None }
    }

    /// Counts bytes that arrived.
    pub(crate) fn received(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
        if self.bytes >= BYTES_MIN {
            (self.bytes, self.waited) = (0, Duration::ZERO);
        }
    }

    /// Runs the clock while the body waits for its client. It is ready when the body must end.
    pub(crate) fn poll_too_slow(&mut self, cx: &mut Context<'_>) -> Poll<SlowTransfer> {
        let step = self.step.get_or_insert_with(|| Box::pin(sleep(STEP)));
        loop {
            ready!(step.as_mut().poll(cx));
            step.as_mut().reset(Instant::now() + STEP);
            self.waited += STEP;
            if self.waited >= WAITED_MAX && must_share(&self.slots, self.flow) {
                INTERRUPTED.add(["upload"], 1);
                let (bytes, waited) = (self.bytes, self.waited);
                return Poll::Ready(SlowTransfer { bytes, bytes_min: BYTES_MIN, waited });
            }
        }
    }
}
