//! The types of the role [`Blobs`](crate::Blobs).

use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream::BoxStream};
use zot_oci::ByteRange;

use crate::{
    BlobUrl, RegistryError, Result,
    piece::{BlobPiece, in_memory},
};

/// The properties of a blob.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlobInfo {
    /// Its size in bytes.
    pub size: u64,
}

/// The bytes of a blob in order. Each piece has at most a few hundred KiB in memory.
pub type BlobStream = BoxStream<'static, std::result::Result<BlobPiece, RegistryError>>;

/// A blob that is being read.
pub struct BlobBody {
    /// The size of the whole blob in bytes, even if only a part is read.
    pub size: u64,
    /// The requested bytes.
    pub stream: BlobStream,
    /// Whether the bytes come from an upstream, and only the end of this stream shows that they
    /// are right. The rest of the blob from a later read says nothing about them.
    pub is_unverified: bool,
}

impl BlobBody {
    /// Creates the body for a blob of `size` bytes, from the requested `bytes`.
    pub fn new(size: u64, bytes: impl Stream<Item = Result<Bytes>> + Send + 'static) -> Self {
        Self::of_pieces(size, bytes.map_ok(BlobPiece::Bytes).boxed())
    }

    /// Like [`Self::new`], for bytes that need not be in memory.
    pub fn of_pieces(size: u64, stream: BlobStream) -> Self {
        Self { size, stream, is_unverified: false }
    }

    /// Returns the requested bytes with all pieces read into memory.
    pub fn in_memory(self) -> BoxStream<'static, std::result::Result<Bytes, RegistryError>> {
        in_memory(self.stream, RegistryError::internal).boxed()
    }
}

/// The bytes of a blob that a caller wants, and the responses that it accepts instead of them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BlobRequest {
    /// The bytes; all if absent. The range must lie within the blob.
    pub range: Option<ByteRange>,
    /// Whether the response may be [`FetchedBlob::Elsewhere`].
    pub accepts_url: bool,
    /// The part that the node plays in the blob cache of its cluster.
    pub role: SegmentRole,
}

/// The part that a node plays in a download whose segments are spread over a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum SegmentRole {
    /// It serves the whole download.
    #[default]
    Alone,
    /// It owns the repository, and may respond with [`FetchedBlob::Segmented`].
    Owner,
    /// It serves a segment of a blob that the owner found.
    Holder {
        /// The IDs of the nodes that come before it for this segment. It fills its cache from the
        /// last of them, or from the store if there is none.
        sources: Vec<u64>,
    },
    /// It discards its cached segments of the blob, which did not match the digest.
    Discard,
    /// It sends a segment from its cache, for the repair of the blob. If it lacks that, it responds
    /// with [`FetchedBlob::Segmented`].
    CachedOnly,
}

impl BlobRequest {
    /// Creates the request for a whole blob or its URL.
    pub fn full_blob() -> Self {
        Self { accepts_url: true, ..Self::default() }
    }

    /// Returns whether a blob that is not stored may be fetched from another registry. Nodes that
    /// only hold segments leave that to the owner, so that it happens once.
    pub fn may_fetch_missing(&self) -> bool {
        matches!(self.role, SegmentRole::Alone | SegmentRole::Owner)
    }
}

/// The requested bytes of a blob, or where to get them.
#[derive(Debug)]
pub enum FetchedBlob {
    /// The blob.
    Here(BlobBody),
    /// The URL from which the client can read the blob.
    Elsewhere(BlobUrl),
    /// The blob is stored, and the caller should read each segment from the node that holds it.
    Segmented(BlobInfo),
}

impl std::fmt::Debug for BlobBody {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BlobBody").field("size", &self.size).finish_non_exhaustive()
    }
}
