//! Calls the nodes whose read leases a write of this process revokes.

use std::time::Duration;

use parking_lot::Mutex;
use zot_cluster::{ClaimKeys, ClaimSealer, GrantedActions, GrantedRights};
use zot_contract::{CallContext, LeaseRevocation, RegistryAdministration as _, SealedClaim};
use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_rpc::{NodeDialer, RemoteRegistry};
use zot_runtime::fairness::RequestFlow;
use zot_storage::metadata_cache::LeaseRevoker;
use zot_timing::ExpiringCache;

/// The most nodes to which connections are kept, and for how long.
const NODES_MAX: usize = 256;
const CONNECTED_FOR: Duration = Duration::from_secs(3600);

/// Revokes leases over the internal plane.
pub(crate) struct PlaneRevoker {
    dialer: NodeDialer,
    sealer: ClaimSealer,
    nodes: Mutex<ExpiringCache<String, RemoteRegistry>>,
}

impl PlaneRevoker {
    pub(crate) fn new(dialer: NodeDialer, keys: ClaimKeys) -> Self {
        let nodes = Mutex::new(ExpiringCache::new(NODES_MAX));
        Self { dialer, sealer: ClaimSealer::new(keys), nodes }
    }

    fn node(&self, address: &str) -> Option<RemoteRegistry> {
        let mut nodes = self.nodes.lock();
        if let Some(node) = nodes.get(address) {
            return Some(node.clone());
        }
        let node = RemoteRegistry::dial(&self.dialer, address).ok()?;
        nodes.insert(address.to_owned(), node.clone(), CONNECTED_FOR);
        Some(node)
    }
}

#[boxed]
impl LeaseRevoker for PlaneRevoker {
    async fn revoke(
        &self,
        address: &str,
        repository: &RepositoryName,
        revocation: LeaseRevocation,
    ) -> bool {
        let Some(node) = self.node(address) else { return false };
        let acts = GrantedActions { read: true, ..GrantedActions::default() };
        let grants = GrantedRights::Repository { name: repository.to_string(), acts, from: None };
        let cx = CallContext::internal().claimed(SealedClaim::new(self.sealer.seal("", grants)));
        RequestFlow::EXEMPT
            .scope(node.revoke_lease(&cx, repository, revocation))
            .await
            .unwrap_or(false)
    }
}
