//! The role that reads and manages blobs.

use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream::BoxStream};
use zot_oci::{ByteRange, Digest, RepositoryName};

use crate::{
    BlobUrl, CallContext, RegistryError, Result,
    piece::{BlobPiece, in_memory},
};

/// Reads, mounts and deletes blobs.
///
/// # Contract
/// - A blob exists in a repository or not, even if repositories share its bytes. Only
///   [`Blobs::mount_blob`] shows whether another repository has a blob.
/// - Reading a digest returns exactly the bytes that had this digest when they were pushed. If they
///   are damaged or incomplete, the stream ends with an error.
/// - A manifest of the repository can also be read as a blob, by its digest.
#[async_trait::async_trait]
pub trait Blobs: Send + Sync {
    /// Returns the size of a blob without reading it.
    async fn stat_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<BlobInfo>;

    /// Reads a blob, or a part of it.
    ///
    /// `range` must lie within the blob: resolve it against [`Blobs::stat_blob`] first.
    async fn read_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        range: Option<ByteRange>,
    ) -> Result<BlobBody>;

    /// Reads a whole blob, or returns a URL from which the client can read it directly.
    async fn fetch_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<FetchedBlob> {
        self.read_blob(cx, repository, digest, None).await.map(FetchedBlob::Here)
    }

    /// Makes a blob of the repository `from` a blob of `repository` too. Without `from`, any
    /// repository may be the source.
    ///
    /// Returns whether `repository` has the blob now. `false` only means that the client must
    /// upload it: the source may lack the blob or be unreachable. The caller must have checked that
    /// the subject may read `from`, or all repositories if there is no `from`, because the response
    /// shows whether one of them has the blob.
    async fn mount_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        from: Option<&RepositoryName>,
    ) -> Result<bool>;

    /// Removes a blob from the repository. Returns [`RegistryError::BlobReferenced`] while a
    /// manifest of the repository needs it.
    async fn delete_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<()>;
}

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
