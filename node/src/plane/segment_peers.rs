//! Reads segments of blobs from other nodes, for the replicas in this node's blob cache and for repairs.

use std::{fmt, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::sync::watch;
use zot_blob_cache::SegmentPeers;
use zot_cluster::{
    ClaimKeys, ClaimSealer, GrantedActions, GrantedRights, NodeId, RepositoryPlacement,
};
use zot_contract::{
    BlobBody, BlobRequest, Blobs as _, CallContext, FetchedBlob, SealedClaim, SegmentRole,
    segment_number,
};
use zot_macros::boxed;
use zot_oci::{ByteRange, Digest, RepositoryName};
use zot_ports::blobs::SegmentSource;
use zot_rpc::{NodeDialer, RemoteRegistry, UnreachablePeer};
use zot_runtime::telemetry::chain;
use zot_timing::ExpiringCache;

use super::ownership::RepositoryOwnership;
use crate::StorageNode;

/// The most nodes to which connections are kept.
const PEERS_MAX: usize = 256;
/// How long the connections to a node are kept.
const CONNECTED_FOR: Duration = Duration::from_secs(60 * 60);
/// How long a node that did not respond is skipped.
const SKIPPED_FOR: Duration = Duration::from_secs(10);

/// The other nodes of the cluster.
struct ClusterPeers {
    dialer: NodeDialer,
    sealer: ClaimSealer,
    placement: watch::Receiver<Arc<RepositoryPlacement>>,
    /// The nodes by address. One that did not respond has no registry.
    peers: Mutex<ExpiringCache<String, Option<RemoteRegistry>>>,
}

/// Lets the node's blob cache, if it has one, read from the other nodes.
pub(super) fn connect(
    node: &StorageNode,
    dialer: &NodeDialer,
    ownership: &RepositoryOwnership,
    keys: &ClaimKeys,
) {
    if let Some(cache) = node.blob_cache() {
        cache.connect(Arc::new(ClusterPeers {
            dialer: dialer.clone(),
            sealer: ClaimSealer::new(keys.clone()),
            placement: ownership.placement(),
            peers: Mutex::new(ExpiringCache::new(PEERS_MAX)),
        }));
    }
}

impl ClusterPeers {
    /// Returns the address and the registry of a node, unless it is unknown or skipped.
    fn peer(&self, id: u64) -> Option<(String, RemoteRegistry)> {
        let address = self.placement.borrow().view().member(NodeId(id))?.address.clone();
        let mut peers = self.peers.lock();
        let known = peers.get(&address).cloned();
        let registry = known.unwrap_or_else(|| {
            let dialed = RemoteRegistry::dial(&self.dialer, &address).ok();
            peers.insert(address.clone(), dialed.clone(), CONNECTED_FOR);
            dialed
        });
        Some((address, registry?))
    }

    /// Returns the bytes that a node sends for a request, if it sends any.
    async fn fetch(
        &self,
        (address, peer): (String, RemoteRegistry),
        source: &SegmentSource,
        request: &BlobRequest,
    ) -> Option<BlobBody> {
        match peer.fetch_blob(&source.cx, &source.repository, &source.digest, request).await {
            Ok(FetchedBlob::Here(body)) => Some(body),
            Ok(FetchedBlob::Elsewhere(_) | FetchedBlob::Segmented(_)) => None,
            Err(error) => {
                tracing::debug!(address, error = %chain(&error), "could not read a segment from a node: reading it elsewhere");
                if UnreachablePeer::caused(&error) {
                    self.peers.lock().insert(address, None, SKIPPED_FOR);
                }
                None
            }
        }
    }
}

#[boxed]
impl SegmentPeers for ClusterPeers {
    async fn read(&self, source: &SegmentSource, range: ByteRange) -> Option<BlobBody> {
        let mut nodes = source.nodes.iter().enumerate().rev();
        let (position, peer) =
            nodes.find_map(|(position, id)| Some((position, self.peer(*id)?)))?;
        let role = SegmentRole::Holder { sources: source.nodes[..position].to_vec() };
        let request = BlobRequest { range: Some(range), accepts_url: false, role };
        self.fetch(peer, source, &request).await
    }

    async fn read_cached(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        segment: ByteRange,
    ) -> Option<BlobBody> {
        let acts = GrantedActions { read: true, ..GrantedActions::default() };
        let grants = GrantedRights::Repository { name: repository.to_string(), acts, from: None };
        let cx = CallContext::internal().claimed(SealedClaim::new(self.sealer.seal("", grants)));
        let placement = Arc::clone(&self.placement.borrow());
        let holders = placement.holders_of_segment(digest, segment_number(segment));
        let nodes = holders.iter().map(|member| member.id.0).collect();
        let source = SegmentSource { cx, repository: repository.clone(), digest: *digest, nodes };
        let (range, role) = (Some(segment), SegmentRole::CachedOnly);
        let request = BlobRequest { range, accepts_url: false, role };
        for id in &source.nodes {
            if let Some(peer) = self.peer(*id)
                && let Some(body) = self.fetch(peer, &source, &request).await
            {
                return Some(body);
            }
        }
        None
    }
}

impl fmt::Debug for ClusterPeers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterPeers").finish_non_exhaustive()
    }
}
