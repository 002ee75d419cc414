//! The other nodes of a cluster, from which the cache fills the replicas of hot segments.

use std::fmt::Debug;

use zot_contract::{BlobBody, CallContext};
use zot_oci::{ByteRange, Digest, RepositoryName};

/// The nodes that hold a segment before this one, and the client's call, which permits the read.
#[derive(Debug, Clone)]
pub struct SegmentSource {
    /// The context of the call, with its signed claim.
    pub cx: CallContext,
    /// The repository in which the client reads the blob.
    pub repository: RepositoryName,
    /// The digest of the blob.
    pub digest: Digest,
    /// The IDs of the nodes. The last one is asked, and gets the others as its own sources.
    pub nodes: Vec<u64>,
}

/// Reads segments from other nodes.
#[async_trait::async_trait]
pub trait SegmentPeers: Debug + Send + Sync {
    /// Reads a range of a blob from its source. Returns nothing if that fails.
    async fn read(&self, source: &SegmentSource, range: ByteRange) -> Option<BlobBody>;
}
