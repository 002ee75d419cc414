//! The other nodes of a cluster, from which the cache fills the replicas of hot segments, and
//! collects the segments of a lost object.

use std::fmt::Debug;

use futures::{StreamExt as _, TryStreamExt as _};
use zot_contract::{BlobBody, CallContext};
use zot_macros::boxed;
use zot_oci::{ByteRange, Digest, RepositoryName};

use crate::{Error, blobs::Opened};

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
#[boxed]
pub trait SegmentPeers: Debug + Send + Sync {
    /// Reads a range of a blob from its source. Returns nothing if that fails.
    async fn read(&self, source: &SegmentSource, range: ByteRange) -> Option<BlobBody>;

    /// Reads a segment of a blob from any node that has it in its cache.
    async fn read_cached(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        segment: ByteRange,
    ) -> Option<BlobBody>;
}

/// Returns the bytes that another node sends.
pub(super) fn pieces_of(body: BlobBody) -> Opened {
    body.stream.map_err(|error| Error::remote("read a segment from a node", error)).boxed()
}
