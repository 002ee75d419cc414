//! The two ways to reach a member: a connection to another process, or a direct call if the member
//! is the node of this process.

use std::{sync::Arc, time::Duration};

use zot_cluster::NodeId;
use zot_contract::{CallContext, Registry, RegistryCall, RegistryGate, Result};
use zot_macros::boxed;
use zot_rpc::RemoteRegistry;

/// The registry of a member.
#[boxed]
pub(super) trait MemberRegistry: Registry {
    /// Returns whether the member responds within a time, without using its stores.
    async fn responds_within(&self, within: Duration) -> bool;
}

#[boxed]
impl MemberRegistry for RemoteRegistry {
    async fn responds_within(&self, within: Duration) -> bool {
        Self::responds_within(self, within).await
    }
}

/// The node of this process. Its gateway calls it without a connection, so that blobs go from their
/// file to the client at once.
#[derive(Debug, Clone)]
pub struct OwnNode {
    /// Its identity in the cluster.
    pub id: NodeId,
    /// The registry that it serves to other processes, with all checks of their calls. A request
    /// can do here what it could do there.
    pub registry: Arc<dyn Registry>,
}

impl RegistryGate for OwnNode {
    fn admit(&self, _: &CallContext, _: RegistryCall<'_>) -> Result<&dyn Registry> {
        Ok(&*self.registry)
    }
}

#[boxed]
impl MemberRegistry for OwnNode {
    async fn responds_within(&self, _: Duration) -> bool {
        true
    }
}
