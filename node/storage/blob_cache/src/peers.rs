//! The other nodes of a cluster, from which the cache fills the replicas of hot segments, and
//! collects the segments of a lost object.

use std::fmt::Debug;

use futures::{StreamExt as _, TryStreamExt as _};
use zot_contract::BlobBody;
use zot_macros::boxed;
use zot_oci::{ByteRange, Digest, RepositoryName};
use zot_ports::{
    Error,
    blobs::{Opened, SegmentSource},
};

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
