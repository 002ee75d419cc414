//! The content of an upload in progress. It is hashed once. Small content stays in memory, and
//! larger content is staged in the blob store.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt};
use tokio::time::{Instant, timeout_at};
use zot_contract::{BoxError, LastUploadWrite, OperationId, UploadId};
use zot_oci::{Digest, DigestAlgorithm, DigestHasher};
use zot_ports::{
    blobs::{BlobStore, StagingProperties},
    metadata::INLINE_BYTES_MAX,
    sessions::SessionRecord,
};
use zot_runtime::telemetry::chain;

use super::hashing::UploadHasher;
use crate::{Error, Result, engine::upload_bytes::UploadBytes};

/// How often an upload that waits for its client offers its memory to others.
const YIELD_EVERY: Duration = Duration::from_millis(500);

/// The content of an upload so far.
#[derive(Debug)]
pub(crate) struct UploadContent {
    hashing: UploadHasher,
    offset: u64,
    staging: StagingProperties,
    /// The last operation that wrote to it.
    pub(super) written: Option<LastUploadWrite>,
    /// The announced length of the last body, if it should have contained the whole blob;
    /// otherwise 0.
    pub(super) announced_size: u64,
    /// Whether the stored bytes may differ from the hashed ones, because a failed write could not
    /// be undone.
    damaged: bool,
    pub(super) bytes: UploadBytes,
}

/// The hasher for an upload. If the store lets an upload resume without reading its bytes again,
/// the hasher's state must be portable.
fn hasher(algorithm: DigestAlgorithm, staging: StagingProperties) -> DigestHasher {
    if staging.durable_when_flushed {
        DigestHasher::resumable(algorithm)
    } else {
        DigestHasher::one_of_many(algorithm)
    }
}

/// The hash state for the session. If an upload resumes without reading its bytes again, this is
/// the hasher's state. Otherwise it is the digest, which shows on any CPU whether the bytes are the
/// same.
fn hash_state(hasher: &DigestHasher, staging: StagingProperties) -> Vec<u8> {
    if staging.durable_when_flushed {
        hasher.state()
    } else {
        hasher.clone().finish().value().to_vec()
    }
}

/// The reason why not all content was stored.
pub(super) enum TakeError {
    /// The client disconnected. The bytes that arrived are part of the content.
    Body(BoxError),
    /// The store failed. The content is as it was before.
    Store(Error),
}

/// A state of the content that can be restored.
pub(super) struct UploadCheckpoint {
    hasher: DigestHasher,
    offset: u64,
}

impl UploadContent {
    /// Creates empty content. `staging` describes the blob store.
    pub(super) fn new(algorithm: DigestAlgorithm, staging: StagingProperties) -> Self {
        let hashing = UploadHasher::new(hasher(algorithm, staging));
        Self {
            hashing,
            offset: 0,
            staging,
            written: None,
            announced_size: 0,
            damaged: false,
            bytes: UploadBytes::Inline(BytesMut::new()),
        }
    }

    /// Resumes saved content. Unless the store guarantees that the bytes are intact, they are
    /// hashed again and compared with the saved state: a power cut may have changed them. Returns
    /// nothing if they do not match.
    pub(super) async fn resume(
        upload: UploadId,
        saved: &SessionRecord,
        blobs: &dyn BlobStore,
    ) -> Result<Option<Self>> {
        let Ok(algorithm) = saved.algorithm.parse() else { return Ok(None) };
        let bytes = if saved.staged {
            let Some(staged) = blobs.resume(upload, saved.offset, &saved.stage_state).await? else {
                return Ok(None);
            };
            UploadBytes::Staged(staged)
        } else {
            if saved.offset != saved.inline.len() as u64 {
                return Ok(None);
            }
            UploadBytes::Inline(BytesMut::from(saved.inline.as_ref()))
        };
        let staging = blobs.staging();
        let trusted = saved.staged && staging.durable_when_flushed;
        let hasher = if trusted {
            DigestHasher::resume(algorithm, &saved.hash_state).ok()
        } else {
            Some(hasher(algorithm, staging))
        };
        let Some(hasher) = hasher else { return Ok(None) };
        let operation = OperationId::from_bytes(&saved.operation).ok();
        let written =
            operation.map(|operation| LastUploadWrite { operation, from: saved.operation_from });
        let (hashing, offset, announced_size) =
            (UploadHasher::new(hasher), saved.offset, saved.announced_size);
        let mut content =
            Self { hashing, offset, staging, written, announced_size, damaged: false, bytes };
        if !trusted {
            content.rehash(algorithm).await?;
        }
        Ok((hash_state(content.hashing.hasher(), staging) == saved.hash_state).then_some(content))
    }

    pub(super) fn offset(&self) -> u64 {
        self.offset
    }

    /// Whether there are no bytes, in memory or in the blob store.
    pub(super) fn is_empty(&self) -> bool {
        matches!(&self.bytes, UploadBytes::Inline(bytes) if bytes.is_empty())
    }

    /// Whether its bytes are a blob already, whose rows are missing.
    pub(super) fn is_placed(&self) -> bool {
        matches!(self.bytes, UploadBytes::Placed { .. })
    }

    /// Whether the content is unusable. Its saved state is not affected.
    pub(super) fn is_damaged(&self) -> bool {
        self.damaged || matches!(self.bytes, UploadBytes::Lost)
    }

    /// The present state, for [`UploadContent::go_back`].
    pub(super) fn checkpoint(&self) -> UploadCheckpoint {
        UploadCheckpoint { hasher: self.hashing.hasher().clone(), offset: self.offset }
    }

    /// The session from which [`UploadContent::resume`] can continue; the caller adds repository
    /// and user. Call it only when the store has all bytes.
    pub(super) fn record(&self) -> SessionRecord {
        self.record_at(&self.checkpoint())
    }

    /// The session for an earlier state. The store must have had all bytes at that point.
    pub(super) fn record_at(&self, checkpoint: &UploadCheckpoint) -> SessionRecord {
        let (inline, staged) = match &self.bytes {
            UploadBytes::Inline(bytes) => (
                Bytes::copy_from_slice(bytes.get(..checkpoint.offset as usize).unwrap_or_default()),
                false,
            ),
            UploadBytes::Staged(_) | UploadBytes::Placed { .. } | UploadBytes::Lost => {
                (Bytes::new(), true)
            }
        };
        let stage_state = self.stage_state();
        let algorithm = self.hashing.hasher().algorithm().to_string();
        let (operation, operation_from) = self.written.map_or_else(Default::default, |written| {
            (Bytes::copy_from_slice(written.operation.as_bytes()), written.from)
        });
        SessionRecord {
            algorithm,
            hash_state: hash_state(&checkpoint.hasher, self.staging),
            offset: checkpoint.offset,
            inline,
            staged,
            stage_state,
            operation,
            operation_from,
            announced_size: self.announced_size,
            ..Default::default()
        }
    }

    /// Returns the state from which the blob store can resume the staged bytes.
    pub(super) fn stage_state(&self) -> Bytes {
        match &self.bytes {
            UploadBytes::Staged(staged) | UploadBytes::Placed { staged: Some(staged), .. } => {
                staged.state()
            }
            UploadBytes::Inline(_)
            | UploadBytes::Placed { staged: None, .. }
            | UploadBytes::Lost => Bytes::new(),
        }
    }

    /// Changes the hash algorithm. Reads existing bytes again.
    pub(super) async fn use_algorithm(&mut self, algorithm: DigestAlgorithm) -> Result<()> {
        if self.hashing.hasher().algorithm() == algorithm {
            return Ok(());
        }
        self.rehash(algorithm).await
    }

    async fn rehash(&mut self, algorithm: DigestAlgorithm) -> Result<()> {
        let mut hasher = hasher(algorithm, self.staging);
        match &mut self.bytes {
            UploadBytes::Inline(bytes) => hasher.update(bytes),
            UploadBytes::Staged(staged) => {
                let mut pieces = staged.read_back().await?;
                while let Some(piece) = pieces.next().await {
                    hasher.update(&piece?);
                }
            }
            UploadBytes::Placed { .. } | UploadBytes::Lost => {
                return Err(Error::damaged(
                    "an upload",
                    "its bytes have become a blob with another digest",
                ));
            }
        }
        self.hashing = UploadHasher::new(hasher);
        Ok(())
    }

    /// The digest of all bytes so far.
    pub(super) fn digest(&self) -> Digest {
        self.hashing.hasher().clone().finish()
    }

    /// Removes the staged bytes.
    pub(super) async fn discard(self) -> Result<()> {
        match self.bytes {
            UploadBytes::Staged(mut staged) => staged.discard().await,
            UploadBytes::Inline(_) | UploadBytes::Placed { .. } | UploadBytes::Lost => Ok(()),
        }
    }

    /// Appends a stream. Waits until the store has all bytes, unless this is the `last` stream and
    /// arrived completely: the bytes become a blob next, and are not acknowledged before.
    pub(super) async fn take_in(
        &mut self,
        upload: UploadId,
        blobs: &dyn BlobStore,
        stream: impl Stream<Item = std::result::Result<Bytes, BoxError>> + Unpin,
        last: bool,
    ) -> std::result::Result<(), TakeError> {
        let checkpoint = self.checkpoint();
        let broken = match self.take_pieces(upload, blobs, stream, last).await {
            Ok(broken) => broken,
            Err(error) => {
                self.go_back(checkpoint).await;
                return Err(TakeError::Store(error));
            }
        };
        broken.map_or(Ok(()), |error| Err(TakeError::Body(error)))
    }

    /// Returns the error that ended the stream, if any.
    async fn take_pieces(
        &mut self,
        upload: UploadId,
        blobs: &dyn BlobStore,
        mut stream: impl Stream<Item = std::result::Result<Bytes, BoxError>> + Unpin,
        last: bool,
    ) -> Result<Option<BoxError>> {
        let mut gathered = GatheredPieces::default();
        let (mut broken, gathered_bytes) =
            (None, self.hashing.gathered_bytes(self.staging.gathered_bytes));
        let mut yield_at = Instant::now() + YIELD_EVERY;
        while let Some(piece) = self.next_piece(&mut stream, &mut yield_at).await? {
            let piece = match piece {
                Ok(piece) => piece,
                Err(error) => {
                    broken = Some(error);
                    break;
                }
            };
            self.hashing.arrived(&piece);
            self.offset += piece.len() as u64;
            gathered.push(piece);
            if gathered.length >= gathered_bytes {
                self.store(upload, blobs, std::mem::take(&mut gathered)).await?;
            }
        }
        self.store(upload, blobs, gathered).await?;
        self.hashing.settle().await?;
        if let UploadBytes::Staged(staged) = &mut self.bytes
            && (broken.is_some() || !last)
        {
            staged.flush().await?;
        }
        Ok(broken)
    }

    /// Waits for the client, without keeping memory that other uploads wait for.
    async fn next_piece(
        &mut self,
        stream: &mut (impl Stream<Item = std::result::Result<Bytes, BoxError>> + Unpin),
        yield_at: &mut Instant,
    ) -> Result<Option<std::result::Result<Bytes, BoxError>>> {
        let UploadBytes::Staged(staged) = &mut self.bytes else { return Ok(stream.next().await) };
        loop {
            if let Ok(piece) = timeout_at(*yield_at, stream.next()).await {
                return Ok(piece);
            }
            staged.yield_memory().await?;
            *yield_at = Instant::now() + YIELD_EVERY;
        }
    }

    /// Passes gathered pieces to the store, and hashes them meanwhile.
    async fn store(
        &mut self,
        upload: UploadId,
        blobs: &dyn BlobStore,
        gathered: GatheredPieces,
    ) -> Result<()> {
        if gathered.length == 0 {
            return Ok(());
        }
        self.hashing.gathered(&gathered.pieces, gathered.length).await?;
        match &mut self.bytes {
            UploadBytes::Inline(bytes) if bytes.len() + gathered.length <= INLINE_BYTES_MAX => {
                gathered.pieces.iter().for_each(|piece| bytes.extend_from_slice(piece));
                Ok(())
            }
            UploadBytes::Inline(bytes) => {
                let mut staged = blobs.stage(upload).await?;
                if !bytes.is_empty() {
                    // Keep them in memory until the store has them: if it fails, this is the state
                    // to restore.
                    staged.write(vec![bytes.clone().freeze()]).await?;
                    staged.flush().await?;
                }
                let written = staged.write(gathered.pieces).await;
                self.bytes = UploadBytes::Staged(staged);
                written
            }
            UploadBytes::Staged(staged) => staged.write(gathered.pieces).await,
            UploadBytes::Placed { .. } | UploadBytes::Lost => Ok(()),
        }
    }

    /// Restores an earlier state.
    pub(super) async fn go_back(&mut self, checkpoint: UploadCheckpoint) {
        self.hashing = UploadHasher::new(checkpoint.hasher);
        self.offset = checkpoint.offset;
        match &mut self.bytes {
            UploadBytes::Inline(bytes) => bytes.truncate(checkpoint.offset as usize),
            UploadBytes::Staged(staged) => {
                if let Err(error) = staged.truncate(checkpoint.offset).await {
                    self.damaged = true;
                    tracing::warn!(error = %chain(&error), "could not undo a failed write to an upload; its client may have to start over");
                }
            }
            UploadBytes::Placed { .. } | UploadBytes::Lost => {}
        }
    }
}

/// Pieces that will be written together.
#[derive(Default)]
struct GatheredPieces {
    pieces: Vec<Bytes>,
    length: usize,
}

impl GatheredPieces {
    fn push(&mut self, piece: Bytes) {
        self.length += piece.len();
        self.pieces.push(piece);
    }
}

#[cfg(test)]
mod tests {
    use futures::{executor::block_on, stream};
    use proptest::prelude::*;
    use prost::Message;
    use zot_ports::blobs::MemoryBlobs;

    use super::*;

    fn hashed_by(hasher: DigestHasher, blobs: &MemoryBlobs) -> UploadContent {
        UploadContent {
            hashing: UploadHasher::new(hasher),
            ..UploadContent::new(DigestAlgorithm::Sha256, blobs.staging())
        }
    }

    /// Content of this length, in pieces that are not whole blocks.
    fn pieces(length: usize) -> Vec<std::result::Result<Bytes, BoxError>> {
        let bytes: Bytes = (0..length).map(|at| (at * 7 + at / 251 + length) as u8).collect();
        (0..length).step_by(70_001).map(|at| Ok(bytes.slice(at..length.min(at + 70_001)))).collect()
    }

    fn digest_of(pieces: &[std::result::Result<Bytes, BoxError>]) -> Digest {
        Digest::sha256(&pieces.iter().flatten().flatten().copied().collect::<Vec<u8>>())
    }

    #[tokio::test]
    async fn uploads_that_are_hashed_together_have_the_digests_of_their_bytes() {
        let blobs = &MemoryBlobs::default();
        let uploads = (0..20).map(|number| async move {
            let (mut content, pieces) =
                (hashed_by(DigestHasher::in_lanes(), blobs), pieces(number * 123_457));
            let digest = digest_of(&pieces);
            let taken =
                content.take_in(UploadId::random(), blobs, stream::iter(pieces), false).await;
            assert!(
                taken.is_ok() && content.digest() == digest,
                "an upload of {} bytes",
                content.offset()
            );
        });
        futures::future::join_all(uploads.collect::<Vec<_>>()).await;
    }

    #[tokio::test]
    async fn an_upload_that_is_hashed_ahead_breaks_off_and_goes_back_to_where_it_was() {
        let (upload, blobs) = (UploadId::random(), MemoryBlobs::default());
        let mut content = hashed_by(DigestHasher::in_lanes(), &blobs);
        let (first, broken) =
            (pieces(1_200_000), || pieces(800_000).into_iter().chain([Err("broken off".into())]));
        let expected =
            digest_of(&pieces(1_200_000).into_iter().chain(broken()).collect::<Vec<_>>());
        assert!(content.take_in(upload, &blobs, stream::iter(first), false).await.is_ok());
        for _ in 0..2 {
            let checkpoint = content.checkpoint();
            let taken = content.take_in(upload, &blobs, stream::iter(broken()), false).await;
            assert!(matches!(taken, Err(TakeError::Body(_))));
            assert_eq!((content.offset(), content.digest()), (2_000_000, expected));
            content.go_back(checkpoint).await;
            assert_eq!(
                (content.offset(), content.digest()),
                (1_200_000, digest_of(&pieces(1_200_000)))
            );
        }
    }

    #[tokio::test]
    async fn a_session_on_disk_does_not_depend_on_what_hashed_the_bytes() {
        let (upload, blobs) = (UploadId::random(), MemoryBlobs::default());
        for hasher in [DigestHasher::new(DigestAlgorithm::Sha256), DigestHasher::in_lanes()] {
            let mut content = hashed_by(hasher, &blobs);
            assert!(
                content.take_in(upload, &blobs, stream::iter(pieces(1000)), false).await.is_ok()
            );
            let resumed = UploadContent::resume(upload, &content.record(), &blobs).await.unwrap();
            assert_eq!(resumed.map(|resumed| resumed.digest()), Some(content.digest()));
        }
    }

    proptest! {
        #[test]
        fn a_damaged_session_is_taken_up_as_it_was_or_not_at_all(
            bytes in prop::collection::vec(any::<u8>(), 0..100), place in any::<prop::sample::Index>(), byte in any::<u8>(), cut in any::<bool>(),
        ) {
            let (upload, blobs) = (UploadId::random(), MemoryBlobs::default());
            let mut content = UploadContent::new(DigestAlgorithm::Sha256, blobs.staging());
            prop_assert!(block_on(content.take_in(upload, &blobs, stream::iter([Ok(Bytes::from(bytes))]), false)).is_ok());
            let mut session = content.record().encode_to_vec();
            let place = place.index(session.len());
            session[place] = byte;
            session.truncate(if cut { place } else { session.len() });
            let resumed = SessionRecord::decode(session.as_slice()).map(|saved| block_on(UploadContent::resume(upload, &saved, &blobs)).unwrap());
            if let Ok(Some(resumed)) = resumed {
                prop_assert_eq!((resumed.offset(), resumed.digest()), (content.offset(), content.digest()));
            }
        }
    }
}
