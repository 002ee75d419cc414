//! Holds the lease on one repository, from its acquisition to its release.

use std::{sync::Arc, time::Duration};

use tokio::time::{sleep, timeout};
use zot_contract::{CachedPulls, LeaseGrant, LeaseRenewal, LeaseStep, Registry};
use zot_oci::RepositoryName;
use zot_timing::LeaseStopwatch;

use super::ResponseCache;

/// How long a node may take to respond. It keeps a renewal waiting for up to 1.5 s.
const RESPONSE_WITHIN: Duration = Duration::from_secs(3);

/// How long a release may take. The node waits no longer than the lease lasts anyway.
const RELEASED_WITHIN: Duration = Duration::from_secs(1);

/// The pause before the next lease. After a revocation, the node pauses as long.
const PAUSE: Duration = Duration::from_millis(500);

/// The number of renewals in a row without a call, after which a lease is released.
const IDLE_RENEWALS_MAX: u32 = 3;

/// A lease and the node that grants it.
struct LeaseCalls<'a> {
    cache: &'a ResponseCache,
    node: &'a dyn Registry,
    repository: &'a RepositoryName,
    id: u64,
}

impl ResponseCache {
    /// Holds the lease that the state has begun, until it is revoked or unused.
    pub(super) async fn hold(self: Arc<Self>, repository: RepositoryName, id: u64) {
        let stop = self.tasks.stop();
        if let Some(owner) = self.cluster.lessor(&repository) {
            let calls = LeaseCalls { cache: &self, node: &*owner, repository: &repository, id };
            stop.run_until_cancelled(calls.keep_renewing()).await;
            // First, because the release tells the node that nothing is served from memory any more.
            let (_, pulls) = self.state.lock().grant(&repository, None);
            calls.call(LeaseStep::Release, pulls, RELEASED_WITHIN).await;
        }
        stop.run_until_cancelled(sleep(PAUSE)).await;
        self.state.lock().remove_lease(&repository);
    }
}

impl LeaseCalls<'_> {
    async fn keep_renewing(&self) {
        let (mut step, mut pulls, mut idle) = (LeaseStep::Acquire, Vec::new(), 0);
        while idle < IDLE_RENEWALS_MAX {
            let requested = LeaseStopwatch::start();
            let Some(grant) = self.call(step, pulls, RESPONSE_WITHIN).await else { return };
            let (calls, counted) =
                self.cache.state.lock().grant(self.repository, Some((grant, requested)));
            (step, pulls) = (LeaseStep::Renew, counted);
            idle = if calls == 0 { idle + 1 } else { 0 };
        }
    }

    /// Returns the grant. An error, such as that of an older release, is like a refusal.
    async fn call(
        &self,
        step: LeaseStep,
        pulls: Vec<CachedPulls>,
        within: Duration,
    ) -> Option<LeaseGrant> {
        let cx = (self.cache.context)(self.repository);
        let renewal = LeaseRenewal { id: self.id, step, pulls };
        timeout(within, self.node.renew_lease(&cx, self.repository, renewal)).await.ok()?.ok()?
    }
}
