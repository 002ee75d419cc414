//! The types of the role [`Blobs`](crate::Blobs).

use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream::BoxStream};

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
}

impl BlobBody {
    /// Creates the body for a blob of `size` bytes, from the requested `bytes`.
    pub fn new(size: u64, bytes: impl Stream<Item = Result<Bytes>> + Send + 'static) -> Self {
        Self { size, stream: bytes.map_ok(BlobPiece::Bytes).boxed() }
    }

    /// Returns the requested bytes with all pieces read into memory.
    pub fn in_memory(self) -> BoxStream<'static, std::result::Result<Bytes, RegistryError>> {
        in_memory(self.stream, RegistryError::internal).boxed()
    }
}

/// A whole blob, or a URL for it.
#[derive(Debug)]
pub enum FetchedBlob {
    /// The blob.
    Here(BlobBody),
    /// The URL from which the client can read the blob.
    Elsewhere(BlobUrl),
}

impl std::fmt::Debug for BlobBody {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BlobBody").field("size", &self.size).finish_non_exhaustive()
    }
}
