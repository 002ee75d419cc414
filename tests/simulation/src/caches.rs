//! The metadata caches of the nodes, and the revocation of their read leases over the network.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::sleep;
use zot_cluster::{Claim, ClaimKey, GrantedActions, GrantedRights};
use zot_contract::{
    CallContext, LeaseGrant, LeaseRenewal, LeaseRevocation, LeaseStep, Registry,
    RegistryAdministration as _, RegistryCall, Result, SealedClaim,
};
use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_rpc::{NodeDialer, RemoteRegistry};
use zot_storage::{Engine, WallClock, metadata_cache::LeaseRevoker};

/// Returns the context of a process's own call about a lease.
pub(crate) fn lease_context(
    key: &ClaimKey,
    wall: &WallClock,
    name: &RepositoryName,
) -> CallContext {
    let acts = GrantedActions { read: true, ..GrantedActions::default() };
    let grants = GrantedRights::Repository { name: name.to_string(), acts, from: None };
    let claim = Claim::made_at(wall.now(), "", grants);
    CallContext::internal().claimed(SealedClaim::new(key.seal(&claim)))
}

/// Revokes leases with claims by the simulated clock.
pub(crate) struct Revoker {
    pub(crate) dialer: NodeDialer,
    pub(crate) key: ClaimKey,
    pub(crate) wall: WallClock,
    pub(crate) nodes: Mutex<BTreeMap<String, RemoteRegistry>>,
}

#[boxed]
impl LeaseRevoker for Revoker {
    async fn revoke(&self, at: &str, name: &RepositoryName, revocation: LeaseRevocation) -> bool {
        let dial = || RemoteRegistry::dial(&self.dialer, at).unwrap();
        let node = self.nodes.lock().entry(at.to_owned()).or_insert_with(dial).clone();
        let cx = lease_context(&self.key, &self.wall, name);
        node.revoke_lease(&cx, name, revocation).await.unwrap_or(false)
    }
}

/// A node that grants leases to gateways and never revokes them.
#[derive(Debug)]
pub(crate) struct ForgetfulNode(Engine);

impl ForgetfulNode {
    pub(crate) fn around(engine: Engine) -> Arc<dyn Registry> {
        Arc::new(Self(engine))
    }
}

impl zot_contract::RegistryGate for ForgetfulNode {
    fn admit(&self, _: &CallContext, _: RegistryCall<'_>) -> Result<&dyn Registry> {
        Ok(&self.0)
    }

    async fn renew_lease(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        renewal: LeaseRenewal,
    ) -> Result<Option<LeaseGrant>> {
        if renewal.step == LeaseStep::Renew {
            sleep(Duration::from_secs(1)).await;
        }
        let release = LeaseRenewal { step: LeaseStep::Release, ..renewal.clone() };
        let grant = self.0.renew_lease(cx, repository, renewal).await;
        self.0.renew_lease(cx, repository, release).await?;
        grant
    }
}
