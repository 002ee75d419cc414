//! Downloads one blob from an upstream registry into a temporary file and into the store.

use std::{io, path::PathBuf, sync::Arc};

use bytes::Bytes;
use futures::{StreamExt as _, channel::mpsc};
use tokio::sync::mpsc as queue;
use tokio_util::sync::CancellationToken;
use zot_contract::{CallContext, GrowingFile, Registry, RegistryError, UploadChunk};
use zot_oci::{Digest, DigestHasher, RepositoryName};
use zot_runtime::tasks::spawn_blocking;

use super::{
    DownloadStop, Sources,
    storage_availability::StorageAvailability,
    uncached_blobs::UncachedBlobs,
    upstream_download::{PIECES_MAX, UpstreamDownload},
};
use crate::error::PeerError;

/// The download of one blob.
pub(super) struct BlobDownload {
    pub(super) sources: Sources,
    /// Whether the registry here lists the blob but cannot read it.
    pub(super) is_lost: bool,
    /// Until this is cancelled, the bandwidth limit of scheduled sync applies.
    pub(super) limited: CancellationToken,
    /// The directory for the temporary file.
    pub(super) directory: PathBuf,
    pub(super) room: Arc<StorageAvailability>,
    pub(super) uncached: Arc<UncachedBlobs>,
    /// The temporary file.
    pub(super) file: Arc<GrowingFile<DownloadStop>>,
}

impl BlobDownload {
    /// Downloads the blob `digest` into a repository of `registry`.
    pub(super) async fn run(
        self,
        registry: &dyn Registry,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<(), PeerError> {
        let Self { sources, is_lost, limited, directory, room, uncached, file } = self;
        // The download before this one may have ended a moment ago.
        if !is_lost
            && registry.stat_blob(&CallContext::internal(), repository, digest).await.is_ok()
        {
            return Ok(());
        }
        let ((to_file, of_file), (to_store, of_store)) =
            (queue::channel(PIECES_MAX), mpsc::channel(PIECES_MAX));
        let temporary = TemporaryFile {
            directory,
            room: Arc::clone(&room),
            file: Arc::clone(&file),
            hasher: DigestHasher::new(digest.algorithm()),
        };
        let receiving = async {
            let taking = UpstreamDownload {
                to_file,
                to_store,
                file: &file,
                taken: 0,
                last: None,
                is_for_client: false,
                limited: Some(&limited),
            }
            .take_from_any(&sources, digest);
            let (taken, found) = tokio::join!(taking, temporary.fill(of_file));
            let received = found.map_err(PeerError::failed).and_then(|found| {
                let sender = taken?;
                expected(digest, found).inspect_err(|failure| sender.blame(failure))
            });
            match &received {
                Ok(()) => file.complete(),
                Err(failure) => file.stop(DownloadStop::Failed(failure.clone())),
            }
            received
        };
        let storing = async {
            room.check().map_err(PeerError::failed)?;
            let stored = store(registry, repository, digest, of_store).await;
            stored.inspect_err(|error| room.note_refusal(error)).map_err(PeerError::failed)
        };
        let (received, stored) = tokio::join!(receiving, storing);
        if let (Ok(()), Err(_), Some(size)) = (&received, &stored, file.size()) {
            uncached.get_or_insert(&(repository.clone(), *digest), size);
        }
        // If the download failed, that is why the blob could not be stored.
        stored.or_else(|failure| received.and(Err(failure)))
    }
}

/// Compares the digest of a blob with the one that was asked for.
pub(super) fn expected(digest: &Digest, found: Digest) -> Result<(), PeerError> {
    if found == *digest {
        Ok(())
    } else {
        Err(PeerError::failed(format!("a blob has the digest {found}, not {digest} as requested")))
    }
}

/// Fills the temporary file of a blob.
struct TemporaryFile {
    directory: PathBuf,
    room: Arc<StorageAvailability>,
    file: Arc<GrowingFile<DownloadStop>>,
    /// The hash of the bytes in the file.
    hasher: DigestHasher,
}

impl TemporaryFile {
    /// Writes the pieces, hashes them and returns the digest. It has a thread only while it writes:
    /// the process has few, and many downloads may wait for their turn, for a registry, or for the
    /// store, which needs threads too.
    async fn fill(mut self, mut pieces: queue::Receiver<Bytes>) -> io::Result<Digest> {
        let mut come = Vec::new();
        while pieces.recv_many(&mut come, PIECES_MAX).await > 0 {
            let next = std::mem::take(&mut come);
            self = spawn_blocking(move || self.append_all(&next)).await??;
        }
        Ok(self.hasher.finish())
    }

    /// Appends pieces. If one does not fit, clients learn how many bytes the file has and their
    /// hash, and continue from there.
    fn append_all(mut self, pieces: &[Bytes]) -> io::Result<Self> {
        for piece in pieces {
            if let Err(error) = self.append(piece) {
                if let Some(size) = self.file.size() {
                    let taken = self.file.written();
                    let hasher = Box::new(self.hasher);
                    self.file.stop(DownloadStop::Full { size, taken, hasher });
                }
                return Err(error);
            }
            self.hasher.update(piece);
        }
        Ok(self)
    }

    /// Appends a piece to the file. The first piece creates it, so that a blob which no registry
    /// has costs no file.
    fn append(&self, piece: &[u8]) -> io::Result<()> {
        if self.file.written() == 0 {
            self.room.check().map_err(io::Error::other)?;
            let new = tempfile::tempfile_in(&self.directory);
            self.file.open(Arc::new(new.inspect_err(|error| self.room.note_failure(error))?));
        }
        self.file.append(piece).inspect_err(|error| self.room.note_failure(error))
    }
}

/// Stores the pieces as the blob `digest`. Content with another digest is rejected.
async fn store(
    registry: &dyn Registry,
    repository: &RepositoryName,
    digest: &Digest,
    pieces: mpsc::Receiver<Bytes>,
) -> Result<(), RegistryError> {
    let mut pieces = Box::pin(pieces.peekable());
    // A blob that no registry has needs no upload. The empty blob has no pieces either.
    if pieces.as_mut().peek().await.is_none() && *digest != Digest::of(digest.algorithm(), b"") {
        return Err(RegistryError::BlobUnknown { repository: repository.clone(), digest: *digest });
    }
    let cx = CallContext::internal();
    let upload = registry.open_upload(&cx, repository, digest.algorithm()).await?;
    let chunk = UploadChunk { at: None, length: None, stream: pieces.map(Ok).boxed() };
    let finished = registry.finish_upload(&cx, repository, upload, chunk, digest).await;
    if finished.is_err() {
        // The upload may be gone already.
        registry.cancel_upload(&cx, repository, upload).await.ok();
    }
    finished
}
