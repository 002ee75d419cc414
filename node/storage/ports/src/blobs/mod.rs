//! The port for bytes. They are staged while they arrive, committed under a key once, and read in
//! ranges.

mod memory;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod suite;

use std::{
    fmt::Debug,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt, stream::BoxStream};
use zot_contract::{BlobPiece, BlobUrl, CallContext, UploadId};
use zot_macros::boxed;
use zot_oci::{ByteRange, Digest, RepositoryName};

use crate::{BlobAddress, BlobKey, Error, Result};

pub use memory::MemoryBlobs;

/// The size of the pieces in which bytes are read. Larger pieces take more memory for each transfer
/// in progress, smaller ones more time.
pub const PIECE_BYTES: usize = 256 << 10;

/// Pieces of stored bytes, in order.
pub type Pieces = BoxStream<'static, Result<Bytes>>;

/// Stored bytes that are being read, in order. Some pieces may still be on disk.
pub type Opened = BoxStream<'static, Result<BlobPiece>>;

/// Opens bytes that are in memory.
pub fn opened(pieces: impl Stream<Item = Result<Bytes>> + Send + 'static) -> Opened {
    pieces.map_ok(BlobPiece::Bytes).boxed()
}

/// Reads opened bytes into memory, piece by piece.
pub fn in_memory(opened: Opened) -> Pieces {
    zot_contract::in_memory(opened, |error| Error::file("read", "a blob")(error)).boxed()
}

/// A store of bytes.
///
/// # Contract
/// - An address has all of a blob's bytes or none. They never change; committing to a key again
///   replaces them with the same bytes.
/// - When [`StagedBytes::commit`] or [`BlobStore::put`] returns, the bytes are durable. A store
///   that was opened for speed makes them durable with [`BlobStore::sync`].
/// - When [`StagedBytes::flush`] returns, the bytes written so far survive the death of this
///   process.
/// - Two processes that share a store may stage the same upload for a while. Bytes of one never
///   become part of what the other commits; committing may fail instead.
#[boxed]
pub trait BlobStore: Debug + Send + Sync {
    /// Returns how the store handles staged bytes.
    fn staging(&self) -> StagingProperties;

    /// Starts to stage the bytes of an upload. Bytes that were staged for it earlier do not become
    /// part of it. A store that several processes share keeps them, because another process may be
    /// continuing the upload.
    async fn stage(&self, upload: UploadId) -> Result<Box<dyn StagedBytes>>;

    /// Resumes an upload with its first `size` bytes, which were flushed, given the last
    /// [`StagedBytes::state`]. Returns nothing if they are gone.
    async fn resume(
        &self,
        upload: UploadId,
        size: u64,
        state: &[u8],
    ) -> Result<Option<Box<dyn StagedBytes>>>;

    /// Stores bytes that are in memory, always under their key.
    async fn put(&self, key: &BlobKey, bytes: Bytes) -> Result<()>;

    /// Makes all committed bytes durable. Returns whether there were any that may not have been.
    async fn sync(&self) -> Result<bool> {
        Ok(false)
    }

    /// Reads a range of the `size` bytes at an address. If the stored size differs, the bytes are
    /// damaged, and this is reported before the first byte.
    async fn read(&self, at: &BlobAddress, size: u64, range: ByteRange) -> Result<Opened>;

    /// Reads all of the `size` bytes at an address, which are at least one, to check them. Reads
    /// the original, not a copy in a cache, and leaves caches as they are.
    async fn read_original(&self, at: &BlobAddress, size: u64) -> Result<Opened> {
        match ByteRange::full(size) {
            Some(range) => self.read(at, size, range).await,
            None => Err(Error::damaged(format!("blob {}", at.as_str()), "it should have bytes")),
        }
    }

    /// Returns whether reads go through a blob cache.
    fn is_cached(&self) -> bool {
        false
    }

    /// Like [`BlobStore::read`], for one node of several: a cache takes what it lacks from another node,
    /// if the source names one. The caller compares the blob with its digest.
    async fn read_replica(
        &self,
        at: &BlobAddress,
        size: u64,
        range: ByteRange,
        _source: SegmentSource,
    ) -> Result<Opened> {
        self.read(at, size, range).await
    }

    /// Reads a range that lies in one segment, if the cache of this process has it.
    async fn read_cached(
        &self,
        _at: &BlobAddress,
        _size: u64,
        _range: ByteRange,
    ) -> Option<Opened> {
        None
    }

    /// Reads a copy of the `size` bytes at an address, if a cache of this process has any of them.
    /// The others come from the caches of other nodes, which know the blob in `repository`, or from
    /// the original.
    async fn read_copy(
        &self,
        _at: &BlobAddress,
        _size: u64,
        _repository: Option<&RepositoryName>,
    ) -> Result<Option<Opened>> {
        Ok(None)
    }

    /// Removes the bytes at an address from the cache of this process, if there is one.
    async fn discard_copy(&self, _at: &BlobAddress) {}

    /// Returns a URL from which a client can read all of the `size` bytes at an address, without
    /// this process, for a limited time. Returns nothing if the store has no such URLs, or if this
    /// process can serve the bytes faster. A different size is damage, as when reading.
    async fn url(
        &self,
        _at: &BlobAddress,
        _size: u64,
        _valid_for: Duration,
    ) -> Result<Option<BlobUrl>> {
        Ok(None)
    }

    /// Returns the size of the bytes at an address, if there are any.
    async fn size(&self, at: &BlobAddress) -> Result<Option<u64>>;

    /// Removes the bytes at an address, if there are any.
    async fn delete(&self, at: &BlobAddress) -> Result<()>;

    /// Lists the folders of committed bytes, if only this process uses the store. Other stores are
    /// listed by their own cleanup.
    async fn folders(&self) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    /// Lists the committed bytes in a folder.
    async fn files(&self, _folder: &str) -> Result<Vec<StoredFile>> {
        Ok(Vec::new())
    }

    /// Lists the uploads with staged bytes.
    async fn staged(&self) -> Result<Vec<UploadId>>;

    /// Removes the staged bytes of an upload, given the last [`StagedBytes::state`], or an empty
    /// state if it is unknown.
    ///
    /// Committed bytes stay. So do bytes that may have been committed, if the store cannot tell.
    /// Returns the places of these, if the state names them.
    async fn discard(&self, upload: UploadId, state: &[u8]) -> Result<Vec<String>>;
}

/// How a store handles staged bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StagingProperties {
    /// Whether flushed bytes survive a power cut too. If so, a resumed upload continues with its
    /// saved hash state; otherwise its bytes are read and hashed again.
    pub durable_when_flushed: bool,
    /// Whether committed bytes survive a power cut.
    pub durable_when_committed: bool,
    /// How many bytes to gather for one write, so that it is worth a call. More than a row may
    /// hold.
    pub gathered_bytes: usize,
    /// Whether a blob that is stored again gets the same name. Then a removal must not run beside a
    /// push of the same blob. Only stores of one process do this.
    pub reuses_names: bool,
}

/// The bytes of an upload before they have a digest.
#[boxed]
pub trait StagedBytes: Debug + Send + Sync {
    /// Appends bytes. A failure may be reported by a later call.
    async fn write(&mut self, pieces: Vec<Bytes>) -> Result<()>;

    /// Releases memory that other uploads wait for. It is called repeatedly while the client is
    /// slow. A failure is like that of a write.
    async fn yield_memory(&mut self) -> Result<()> {
        Ok(())
    }

    /// Waits until the store has everything that was written.
    async fn flush(&mut self) -> Result<()>;

    /// Removes everything after the first `size` bytes, also after a failed write. Fails if there
    /// are fewer bytes.
    async fn truncate(&mut self, size: u64) -> Result<()>;

    /// Reads all staged bytes.
    async fn read_back(&mut self) -> Result<Pieces>;

    /// Returns what [`BlobStore::resume`] needs to continue from the last flush, apart from the
    /// bytes; empty if it needs nothing.
    fn state(&self) -> Bytes;

    /// Turns the bytes into a blob. Returns the place of its [`BlobAddress`], which is empty if the
    /// bytes are under the key.
    ///
    /// After success, only [`StagedBytes::finish`] may be called. After a failure,
    /// [`StagedBytes::truncate`] shows whether the bytes are good for another attempt.
    async fn commit(&mut self, key: &BlobKey) -> Result<String>;

    /// Removes in the background what is left of the upload apart from the committed blob. Call it
    /// once rows refer to the blob, when no process needs to resume the upload any more.
    fn finish(&mut self);

    /// Removes the bytes. No other method may be called afterwards.
    async fn discard(&mut self) -> Result<()>;
}

/// Reads all of the `size` bytes at an address into memory.
pub async fn read_to_bytes(blobs: &dyn BlobStore, at: &BlobAddress, size: u64) -> Result<Bytes> {
    let Some(range) = ByteRange::full(size) else { return Ok(Bytes::new()) };
    let pieces: Vec<Bytes> = in_memory(blobs.read(at, size, range).await?).try_collect().await?;
    Ok(pieces.concat().into())
}

/// Bytes that a store has under their key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredFile {
    /// Their key.
    pub key: BlobKey,
    /// The repository that has them to itself, if one does.
    pub repository: Option<RepositoryName>,
    /// When they were stored.
    pub modified: SystemTime,
}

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
