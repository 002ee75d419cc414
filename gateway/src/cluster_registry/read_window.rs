//! Keeps a backlog of reads in the gateway. There a read costs nothing while it waits; at the node
//! it has a lane, timers, and a place in the queue for the CPU.

use std::{
    pin::Pin,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

use tokio::time::timeout;
use zot_contract::{RegistryError, Result};
use zot_macros::boxed;
use zot_runtime::fairness::{FairLimits, FairPermit, FairSemaphore, RequestFlow};

/// The most reads that a member has not responded to.
const READS_MAX: usize = 160;
/// The part of them that only small tenants get.
const READS_RESERVED: usize = 32;
/// How often a slow read checks whether it should still count.
const CHECKED_EVERY: Duration = Duration::from_secs(1);
/// With fewer responses between two checks, the window is stuck.
const RESPONSES_MIN: usize = 4;
/// The most responses to other reads during one that counts.
const OVERTAKEN_MAX: usize = 4 * READS_MAX;
/// The longest wait. containerd waits 30 s for a response.
const WAIT_MAX: Duration = Duration::from_secs(20);

/// Limits the reads in progress at one member.
pub(super) struct ReadWindow {
    permits: FairSemaphore,
    responses: AtomicUsize,
}

impl ReadWindow {
    pub(super) fn new() -> Self {
        let limits = FairLimits::new(READS_MAX).reserving(READS_RESERVED);
        Self { permits: FairSemaphore::new("node_reads", limits), responses: AtomicUsize::new(0) }
    }

    pub(super) fn try_enter(&self) -> Option<FairPermit> {
        self.permits.try_acquire_for(RequestFlow::current(), 1)
    }

    #[boxed]
    pub(super) async fn enter(&self) -> Result<FairPermit> {
        match timeout(WAIT_MAX, self.permits.acquire()).await {
            Ok(Ok(permit)) => Ok(permit),
            _ => {
                Err(RegistryError::overloaded("too many reads are waiting for an overloaded node"))
            }
        }
    }

    /// Runs a read. It gives up its permit if it seems to wait for an upstream or a store that others
    /// do not need: hardly any read ends, or many overtake it. At a node that is only busy, it keeps it.
    pub(super) async fn run<F: Future>(
        &self,
        permit: FairPermit,
        mut read: Pin<&mut F>,
    ) -> F::Output {
        let first = self.responses.load(Relaxed);
        let mut last = first;
        loop {
            if let Ok(response) = timeout(CHECKED_EVERY, &mut read).await {
                self.responses.fetch_add(1, Relaxed);
                return response;
            }
            let now = self.responses.load(Relaxed);
            if now - last < RESPONSES_MIN || now - first > OVERTAKEN_MAX {
                break;
            }
            last = now;
        }
        drop(permit);
        read.await
    }
}

#[cfg(test)]
mod tests {
    use std::{future::pending, iter, pin::pin};

    use futures::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_full_window_admits_small_tenants_and_stuck_reads_leave_it() {
        let window = ReadWindow::new();
        let mut permits: Vec<_> = iter::from_fn(|| window.try_enter()).collect();
        let quiet = RequestFlow::of_address([192, 0, 2, 1].into());
        assert!(quiet.sync_scope(|| window.try_enter()).is_some());
        assert!(window.enter().await.is_err());
        let hanging = pin!(pending::<()>());
        let mut slow = pin!(window.run(permits.pop().unwrap(), hanging));
        assert!((&mut slow).now_or_never().is_none() && window.try_enter().is_none());
        window.responses.fetch_add(RESPONSES_MIN, Relaxed);
        assert!(timeout(CHECKED_EVERY * 3 / 2, &mut slow).await.is_err());
        assert!(window.try_enter().is_none(), "the node is only busy");
        assert!(timeout(CHECKED_EVERY, &mut slow).await.is_err());
        assert!(window.try_enter().is_some());
    }
}
