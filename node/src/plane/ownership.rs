//! The repositories that this node owns, by the newest view that it has applied.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use zot_cluster::{ClusterView, HashKey, MemberStorage, NodeId, RepositoryPlacement};
use zot_consensus::Consensus;
use zot_oci::RepositoryName;

use crate::metrics;

/// When a client may try again whose content needs the agreement of all members.
const MEMBERS_RETRY_AFTER: Duration = Duration::from_secs(1);

/// The repositories that this node owns. Clones share it. It is empty until the first view arrives.
#[derive(Clone, Debug)]
pub struct RepositoryOwnership {
    node: Arc<OnceLock<NodeId>>,
    placement: Arc<watch::Sender<Arc<RepositoryPlacement>>>,
    members: Arc<OnceLock<Consensus>>,
}

impl Default for RepositoryOwnership {
    fn default() -> Self {
        Self {
            node: Arc::default(),
            placement: Arc::new(watch::Sender::new(Arc::new(nobody(MemberStorage::Shared)))),
            members: Arc::default(),
        }
    }
}

/// The placement of a view without members: no node owns anything, whatever the key.
fn nobody(storage: MemberStorage) -> RepositoryPlacement {
    let view = ClusterView { cluster: None, number: 0, storage, members: Vec::new() };
    RepositoryPlacement::new(view, HashKey::new([0; 16]))
}

impl RepositoryOwnership {
    /// The newest placement.
    pub(super) fn placement(&self) -> watch::Receiver<Arc<RepositoryPlacement>> {
        self.placement.subscribe()
    }

    /// Whether this node owns a repository.
    pub fn owns(&self, repository: &RepositoryName) -> bool {
        let placement = Arc::clone(&self.placement.borrow());
        self.node
            .get()
            .is_some_and(|node| placement.owner(repository).is_some_and(|owner| owner.id == *node))
    }

    /// Notes where to ask about the members of the cluster.
    pub(super) fn know_members(&self, members: Consensus) {
        self.members.get_or_init(|| members);
    }

    /// Fails unless all members of the cluster can read a format of the stores.
    pub(crate) fn check_format(&self, format: u32) -> Result<(), zot_storage::Error> {
        let members = self.members.get();
        if members.is_some_and(|members| members.format() >= format) {
            return Ok(());
        }
        match members.and_then(|members| members.older_member(format)) {
            Some(member) => Err(zot_storage::Error::OlderMember { member }),
            None => Err(zot_storage::Error::unavailable(
                "the release of each member of the cluster",
                MEMBERS_RETRY_AFTER,
                "it is not known yet whether all members are upgraded; a running node finds out",
            )),
        }
    }

    /// Applies the current view at once and each new one until `stop` is cancelled, as the member
    /// `node` of a cluster with this kind of `storage`.
    pub(super) fn follow(
        &self,
        node: NodeId,
        storage: MemberStorage,
        mut views: watch::Receiver<Option<Arc<ClusterView>>>,
        key: HashKey,
        stop: CancellationToken,
    ) -> impl Future<Output = ()> + use<> {
        // There is no view before the first one arrives, and none after the node was removed.
        let sender = Arc::clone(&self.placement);
        let apply = move |view: Option<Arc<ClusterView>>| {
            let placement = Arc::new(view.map_or_else(
                || nobody(storage),
                |view| RepositoryPlacement::new(ClusterView::clone(&view), key),
            ));
            // First, because requests by the new view may be on their way.
            sender.send_replace(Arc::clone(&placement));
            metrics::placed(&placement, node);
        };
        let first = views.borrow_and_update().clone();
        self.node.get_or_init(|| node);
        apply(first);
        let following = async move {
            while views.changed().await.is_ok() {
                let view = views.borrow_and_update().clone();
                apply(view);
            }
        };
        async move {
            stop.run_until_cancelled(following).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use zot_contract::{Blobs as _, CallContext, MemoryRegistry, RegistryError};
    use zot_oci::Digest;

    use super::*;
    use crate::OwnedRegistry;

    #[tokio::test]
    async fn a_node_with_a_disk_of_its_own_calls_nothing_absent_before_its_first_view() {
        let (ownership, views, node) =
            (RepositoryOwnership::default(), watch::Sender::new(None), NodeId(1));
        drop(ownership.follow(
            node,
            MemberStorage::Local,
            views.subscribe(),
            HashKey::new([0; 16]),
            CancellationToken::new(),
        ));
        let owned =
            OwnedRegistry::new(Arc::new(MemoryRegistry::default()), node, ownership.placement());
        let response = owned
            .stat_blob(&CallContext::internal(), &"app".parse().unwrap(), &Digest::sha256(b""))
            .await;
        assert!(matches!(response, Err(RegistryError::Unavailable { .. })), "{response:?}");
    }
}
