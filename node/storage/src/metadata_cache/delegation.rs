//! The leases that this process grants to gateways. None lasts longer than its own.

use std::time::Duration;

use tokio::time::{Instant, timeout};
use zot_contract::LeaseStep;
use zot_oci::RepositoryName;

use super::{LEASE, MetadataCache, state::DelegatedLease};

/// The most leases of gateways on one repository.
const DELEGATED_MAX: usize = 4096;

impl MetadataCache {
    /// Takes a step for the lease `id` of a gateway. Returns for how long it is valid, from the
    /// beginning of this call.
    pub(crate) async fn delegate(
        &self,
        name: &RepositoryName,
        id: u64,
        step: LeaseStep,
    ) -> Option<Duration> {
        let arrived = Instant::now();
        match step {
            LeaseStep::Acquire => {}
            LeaseStep::Renew => {
                let mut changed = self.changed.subscribe();
                let news = async {
                    while self.has_no_news(name, id) && changed.changed().await.is_ok() {}
                };
                timeout(LEASE, news).await.ok();
            }
            LeaseStep::Release => {
                self.state.lock().repositories.get_mut(name)?.delegated.remove(&id);
                self.changed.send_replace(());
                return None;
            }
        }
        let waited = arrived.elapsed();
        Some(waited + self.grant(name, id, step)?)
    }

    /// Whether the lease of this process is as it was when the gateway got its own.
    fn has_no_news(&self, name: &RepositoryName, id: u64) -> bool {
        let state = self.state.lock();
        let repository = state.repositories.get(name);
        let both = repository.and_then(|it| it.lease.zip(it.delegated.get(&id).copied()));
        both.is_some_and(|(own, its)| (own.token, own.renewals) == (its.token, its.renewals))
    }

    /// Records a gateway's lease, and returns for how long it is valid from now on.
    fn grant(&self, name: &RepositoryName, id: u64, step: LeaseStep) -> Option<Duration> {
        let losses = self.database.losses();
        let mut state = self.state.lock();
        let repository = state.repositories.get_mut(name)?;
        let lease = repository.lease?;
        // The gateway keeps its responses across renewals, so nothing may have been written since.
        let is_allowed = match repository.delegated.get(&id) {
            Some(delegated) => delegated.token == lease.token,
            None => step == LeaseStep::Acquire && repository.delegated.len() < DELEGATED_MAX,
        };
        let remaining = lease.remaining(losses).filter(|_| is_allowed)?;
        let now = Instant::now();
        let (token, renewals) = (lease.token, lease.renewals);
        repository.delegated.insert(id, DelegatedLease { token, renewals, until: now + remaining });
        repository.last_hot = now;
        Some(remaining)
    }
}
