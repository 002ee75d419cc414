//! Keeps a backlog of reads in the gateway. There a read costs nothing while it waits; at the node
//! it has a lane, timers, and a place in the queue for the CPU.

use std::{pin::Pin, time::Duration};

use tokio::time::timeout;
use zot_contract::{RegistryError, Result};
use zot_macros::boxed;
use zot_runtime::fairness::{FairLimits, FairPermit, FairSemaphore, RequestFlow};

/// The most recent reads that a member has not responded to.
const READS_MAX: usize = 160;
/// The part of them that only small tenants get.
const READS_RESERVED: usize = 32;
/// How long a read counts. A slower one waits for an upstream or a store that others may not need.
const COUNTED_FOR: Duration = Duration::from_secs(1);
/// The longest wait. containerd waits 30 s for a response.
const WAIT_MAX: Duration = Duration::from_secs(20);
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// Limits the reads in progress at one member.
pub(super) struct ReadWindow(FairSemaphore);

impl ReadWindow {
    pub(super) fn new() -> Self {
        Self(FairSemaphore::new("node_reads", FairLimits::new(READS_MAX).reserving(READS_RESERVED)))
    }

    pub(super) fn try_enter(&self) -> Option<FairPermit> {
        self.0.try_acquire_for(RequestFlow::current(), 1)
    }

    #[boxed]
    pub(super) async fn enter(&self) -> Result<FairPermit> {
        match timeout(WAIT_MAX, self.0.acquire()).await {
            Ok(Ok(permit)) => Ok(permit),
            _ => Err(RegistryError::Unavailable {
                what: "capacity",
                retry_after: RETRY_AFTER,
                source: "too many reads are waiting for an overloaded node".into(),
            }),
        }
    }
}

/// Runs a read, and gives up its permit if it is slow.
pub(super) async fn run_counted<F: Future>(
    permit: Option<FairPermit>,
    mut read: Pin<&mut F>,
) -> F::Output {
    if let Some(_permit) = permit
        && let Ok(response) = timeout(COUNTED_FOR, &mut read).await
    {
        return response;
    }
    read.await
}

#[cfg(test)]
mod tests {
    use std::{future::pending, iter, pin::pin};

    use futures::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_full_window_admits_small_tenants_and_slow_reads_leave_it() {
        let window = ReadWindow::new();
        let mut permits: Vec<_> = iter::from_fn(|| window.try_enter()).collect();
        let quiet = RequestFlow::of_address([192, 0, 2, 1].into());
        assert!(quiet.sync_scope(|| window.try_enter()).is_some());
        assert!(window.enter().await.is_err());
        let hanging = pin!(pending::<()>());
        let mut slow = pin!(run_counted(permits.pop(), hanging));
        assert!((&mut slow).now_or_never().is_none() && window.try_enter().is_none());
        assert!(timeout(2 * COUNTED_FOR, &mut slow).await.is_err());
        assert!(window.try_enter().is_some());
    }
}
