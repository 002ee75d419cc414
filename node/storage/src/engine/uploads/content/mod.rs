//! The content of an upload in progress. It is hashed once. Small content stays in memory, and
//! larger content is staged in the blob store.

mod append;
#[cfg(test)]
mod tests;

use bytes::{Bytes, BytesMut};
use futures::StreamExt as _;
use zot_contract::{BoxError, LastUploadWrite, OperationId, UploadId};
use zot_oci::{Digest, DigestAlgorithm, DigestHasher};
use zot_ports::{
    blobs::{BlobStore, StagingProperties},
    sessions::SessionRecord,
};
use zot_runtime::telemetry::chain;

use super::hashing::UploadHasher;
use crate::{Error, Result, engine::upload_bytes::UploadBytes};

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
