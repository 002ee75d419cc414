//! How a call proves that its sender knows the cluster secret: in its gRPC metadata, which older
//! releases ignore. During a secret rotation, there is a proof for each secret that the sender
//! knows.

use bytes::Bytes;
use tonic::{Request, metadata::MetadataValue};
use zot_cluster::{ClaimKeys, ClusterCall, NodeId};
use zot_proto::v1;

use crate::convert::loss_policy;

/// The name of the metadata.
const PROOF: &str = "zot-proof-bin";

/// Makes requests that carry their proof. Without a key they carry none: members refuse them.
#[derive(Clone, Debug)]
pub(crate) struct RequestProver(pub(crate) Option<ClaimKeys>);

/// A message that makes a call which needs a proof. Both ends ask it what the proof covers.
pub(crate) trait ProvableMessage {
    fn call(&self) -> ClusterCall<'_>;
}

impl RequestProver {
    /// The request that `message` is, with its proofs.
    pub(crate) fn request<T: ProvableMessage>(&self, message: T) -> Request<T> {
        let proofs = self.0.as_ref().map(|keys| keys.prove(message.call())).unwrap_or_default();
        let mut request = Request::new(message);
        for proof in proofs {
            let mut value = MetadataValue::from_bytes(&proof);
            // No proof is sent twice: HTTP/2 need not remember it.
            value.set_sensitive(true);
            request.metadata_mut().append_bin(PROOF, value);
        }
        request
    }
}

/// The proofs that came with a request. One that cannot be decoded counts as a wrong one, not as
/// absent.
pub(crate) fn of<T>(request: &Request<T>) -> Vec<Bytes> {
    request
        .metadata()
        .get_all_bin(PROOF)
        .iter()
        .map(|value| value.to_bytes().unwrap_or_default())
        .collect()
}

impl ProvableMessage for v1::PeerMessage {
    fn call(&self) -> ClusterCall<'_> {
        ClusterCall::Peer(&self.content)
    }
}

impl ProvableMessage for v1::WatchViewsRequest {
    fn call(&self) -> ClusterCall<'_> {
        ClusterCall::Views
    }
}

impl ProvableMessage for v1::WatchChangesRequest {
    fn call(&self) -> ClusterCall<'_> {
        ClusterCall::Changes
    }
}

impl ProvableMessage for v1::StatusRequest {
    fn call(&self) -> ClusterCall<'_> {
        ClusterCall::Status
    }
}

impl ProvableMessage for v1::ActivityRequest {
    fn call(&self) -> ClusterCall<'_> {
        ClusterCall::Activity
    }
}

impl ProvableMessage for v1::AuditReport {
    fn call(&self) -> ClusterCall<'_> {
        ClusterCall::Audit(&self.content)
    }
}

impl ProvableMessage for v1::DrainRequest {
    fn call(&self) -> ClusterCall<'_> {
        ClusterCall::Drain(NodeId(self.node))
    }
}

impl ProvableMessage for v1::UndrainRequest {
    fn call(&self) -> ClusterCall<'_> {
        ClusterCall::Undrain(NodeId(self.node))
    }
}

impl ProvableMessage for v1::RemoveRequest {
    fn call(&self) -> ClusterCall<'_> {
        ClusterCall::Remove(NodeId(self.node), loss_policy(self))
    }
}

impl ProvableMessage for v1::JoinRequest {
    fn call(&self) -> ClusterCall<'_> {
        ClusterCall::Join(&self.address)
    }
}

impl ProvableMessage for v1::RunOperationRequest {
    fn call(&self) -> ClusterCall<'_> {
        ClusterCall::Operation(&self.content)
    }
}
