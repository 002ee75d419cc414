//! Connects consensus with gRPC. Neither crate knows the other.

use std::{fmt, net::SocketAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use parking_lot::Mutex;
use zot_admin::AdminExecutor;
use zot_cluster::{
    AuditedChange, BackgroundActivity, ClaimKeys, ClusterCall, ClusterState, ClusterView,
    ContentLossPolicy, NodeId, UntrustedCaller,
};
use zot_consensus::{Consensus, ConsensusError, ConsensusTransport, TransportError};
use zot_contract::RegistryChanges;
use zot_macros::boxed;
use zot_rpc::{ClusterPlane, PeerError, PeerTransport, PlaneError, views_of};
use zot_runtime::version;

use super::caller_log::CallerLog;
use crate::{NodeAdministration, StorageNode};

/// Sends the messages of consensus.
pub(super) struct GrpcConsensusTransport(PeerTransport);

impl GrpcConsensusTransport {
    pub(super) fn new(transport: PeerTransport) -> Self {
        Self(transport)
    }
}

impl fmt::Debug for GrpcConsensusTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("GrpcConsensusTransport").finish_non_exhaustive()
    }
}

#[boxed]
impl ConsensusTransport for GrpcConsensusTransport {
    async fn call(
        &self,
        address: &str,
        message: Bytes,
        within: Duration,
    ) -> Result<Bytes, TransportError> {
        self.0.call(address, message, within).await.map_err(|error| match error {
            PeerError::Disbelieved { why, .. } => TransportError::Disbelieved(why),
            // The wire cannot tell whether a message without a response was handled.
            error => TransportError::Failed(error.into()),
        })
    }
}

/// Responds to calls for consensus.
pub struct ConsensusPlane {
    consensus: Consensus,
    keys: ClaimKeys,
    callers: CallerLog,
    /// Nothing if only consensus is served.
    node: Option<(Arc<StorageNode>, NodeAdministration)>,
    /// The last changes in the audit logs of gateways, the last one first.
    audited: Mutex<Vec<AuditedChange>>,
}

impl ConsensusPlane {
    /// Responds to callers that know one of the cluster secrets.
    pub fn new(consensus: Consensus, keys: impl Into<ClaimKeys>) -> Self {
        Self {
            consensus,
            keys: keys.into(),
            callers: CallerLog::default(),
            node: None,
            audited: Mutex::default(),
        }
    }

    /// Also serves the changes, the background work and the administration of a node.
    pub(super) fn serving(
        self,
        node: &Arc<StorageNode>,
        administration: NodeAdministration,
    ) -> Self {
        Self { node: Some((Arc::clone(node), administration)), ..self }
    }
}

#[boxed]
impl ClusterPlane for ConsensusPlane {
    fn admit(
        &self,
        call: ClusterCall<'_>,
        proofs: &[Bytes],
        caller: Option<SocketAddr>,
    ) -> Result<(), UntrustedCaller> {
        let admitted = match proofs {
            [] => Err(UntrustedCaller::Unproven),
            proofs => self.keys.check(call, proofs),
        };
        self.callers.note(caller, admitted);
        admitted.map(drop)
    }

    async fn peer(&self, message: Bytes) -> Result<Bytes, PlaneError> {
        self.consensus.handle(message).await.map_err(refused)
    }

    fn views(&self) -> BoxStream<'static, ClusterView> {
        // A removed node has no views any more.
        views_of(self.consensus.views())
    }

    fn changes(&self) -> BoxStream<'static, RegistryChanges> {
        self.node.as_ref().map_or_else(|| stream::pending().boxed(), |(node, _)| node.changes()())
    }

    async fn status(&self) -> Result<ClusterState, PlaneError> {
        let status = self.consensus.status().await.map_err(refused)?;
        Ok(ClusterState { version: Some(version::full()), ..status })
    }

    async fn probe_stores(&self) -> Vec<String> {
        match &self.node {
            Some((node, _)) => Arc::clone(node).probe_stores().await,
            None => Vec::new(),
        }
    }

    async fn activity(&self) -> BackgroundActivity {
        let activity = match &self.node {
            Some((node, _)) => Arc::clone(node).activity().await,
            None => BackgroundActivity::default(),
        };
        BackgroundActivity { changes: self.audited.lock().clone(), ..activity }
    }

    fn administration(&self) -> Option<&dyn AdminExecutor> {
        self.node.as_ref().map(|(_, administration)| administration as _)
    }

    fn note_audited(&self, changes: Vec<AuditedChange>) {
        let mut known = self.audited.lock();
        *known = AuditedChange::last_of(known.drain(..).chain(changes));
    }

    async fn drain(&self, node: NodeId) -> Result<(), PlaneError> {
        self.consensus.drain(node).await.map_err(refused)
    }

    async fn undrain(&self, node: NodeId) -> Result<(), PlaneError> {
        self.consensus.undrain(node).await.map_err(refused)
    }

    async fn remove(&self, node: NodeId, loss: ContentLossPolicy) -> Result<(), PlaneError> {
        self.consensus.remove(node, loss).await.map_err(refused)
    }

    async fn join(&self, address: &str) -> Result<(), PlaneError> {
        self.consensus.join(address).await.map_err(refused)
    }
}

fn refused(error: ConsensusError) -> PlaneError {
    match error {
        ConsensusError::NoLeader
        | ConsensusError::NoMajority { .. }
        | ConsensusError::NotLeader { .. }
        | ConsensusError::NoCluster
        | ConsensusError::Busy
        | ConsensusError::Unreachable { .. } => PlaneError::Unavailable(error.into()),
        ConsensusError::OtherCluster
        | ConsensusError::OtherNode
        | ConsensusError::OtherStorage
        | ConsensusError::OtherStore(_)
        | ConsensusError::FixedMembers
        | ConsensusError::KeepsRepositories { .. }
        | ConsensusError::NoHeir { .. }
        | ConsensusError::LastUp { .. }
        | ConsensusError::UnknownMember(_)
        | ConsensusError::LastMember
        | ConsensusError::Removed
        | ConsensusError::Closed
        | ConsensusError::Malformed(_) => PlaneError::Refused { reason: error.to_string() },
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use zot_cluster::{ClaimKey, MemberStorage, UsedStores};
    use zot_consensus::{BeforeWrites, ConsensusOptions, ConsensusTimings};
    use zot_rpc::NodeDialer;

    use super::*;

    #[tokio::test]
    async fn a_new_cluster_lets_nobody_drain_a_node_without_a_proof() {
        let directory = tempfile::tempdir().unwrap();
        let options = ConsensusOptions {
            directory: directory.path().to_owned(),
            before_writes: BeforeWrites::default(),
            name: "n1".to_owned(),
            address: "n1:9090".to_owned(),
            storage: MemberStorage::Shared,
            stores: UsedStores::default(),
            seeds: Vec::new(),
            format: zot_storage::format::FORMAT,
            timings: ConsensusTimings::default(),
            snapshot_entries: ConsensusOptions::SNAPSHOT_ENTRIES,
            seed: None,
        };
        let peers = Arc::new(GrpcConsensusTransport::new(PeerTransport::new(NodeDialer::plain())));
        let consensus = Consensus::open(options, peers).await.unwrap();
        let (key, drain) = (ClaimKey::new(b"secret"), ClusterCall::Drain(consensus.id()));
        let plane = ConsensusPlane::new(consensus.clone(), key.clone());
        for waits in [false, true] {
            if waits {
                consensus.views().wait_for(Option::is_some).await.unwrap();
            }
            let admit = |proofs: &[Vec<u8>]| {
                plane.admit(
                    drain,
                    &proofs.iter().cloned().map(Bytes::from).collect::<Vec<_>>(),
                    None,
                )
            };
            assert_eq!(admit(&[]), Err(UntrustedCaller::Unproven));
            assert_eq!(admit(&[key.prove(ClusterCall::Status)]), Err(UntrustedCaller::Seal));
            assert_eq!(admit(&[ClaimKey::new(b"other").prove(drain)]), Err(UntrustedCaller::Seal));
            assert_eq!(admit(&[key.prove(drain)]), Ok(()));
        }
        consensus.close(Duration::from_secs(10)).await;
    }
}
