//! Reads a blob while it is being fetched.

use std::{borrow::Borrow, sync::Arc};

use futures::{StreamExt as _, stream};
use zot_contract::{BlobBody, BlobPiece, GrowingFileError, RegistryError};
use zot_oci::{ByteRange, Digest, RepositoryName};

use super::{
    DownloadStop, DownloadedFile, Key, RunningDownload, RunningDownloads, Sources,
    direct_download::DirectDownload, uncached_blobs::UncachedBlobs,
};
use crate::{error::PeerError, registry::RemoteRepository};

/// A client that reads along.
struct DownloadReader {
    key: Key,
    sources: Sources,
    uncached: Arc<UncachedBlobs>,
    file: DownloadedFile,
    /// The next byte, and the one after the last.
    at: u64,
    end: u64,
    /// The client's own download, once the file has no more room.
    direct: Option<DirectDownload>,
}

impl RunningDownloads {
    /// Reads a later part of a blob that could not be stored, without another attempt to fetch all
    /// of it. Returns nothing for other blobs, and for a read from the first byte.
    pub async fn resume(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        sources: &[impl Borrow<RemoteRepository>],
        range: Option<ByteRange>,
    ) -> Result<Option<BlobBody>, PeerError> {
        let Some(range) = range.filter(|range| range.first() > 0) else { return Ok(None) };
        let blob = self.uncached.get(&(repository.clone(), *digest));
        let Some(blob) = blob.filter(|blob| range.last() < blob.size) else { return Ok(None) };
        let sources = sources.iter().map(|source| source.borrow().clone()).collect();
        let (size, checkpoint) = (blob.size, blob.checkpoint_before(range.first()));
        let mut direct =
            DirectDownload::new(sources, blob, checkpoint, range.first()..range.last() + 1);
        direct.connect().await?;
        let pieces =
            stream::try_unfold((direct, range.length()), |(mut direct, missing)| async move {
                if missing == 0 {
                    return Ok(None);
                }
                let bytes = direct.next().await.map_err(RegistryError::internal)?;
                let missing = missing - bytes.len() as u64;
                Ok(Some((bytes, (direct, missing))))
            });
        Ok(Some(BlobBody { is_unverified: true, ..BlobBody::new(size, pieces) }))
    }
}

impl RunningDownload {
    /// Waits for the size of the blob. Returns nothing if the blob is stored here by now.
    pub async fn size(&self) -> Result<Option<u64>, PeerError> {
        match self.task.followed.file.clone().size().await {
            // Only the file failed, not the upstream registry.
            Ok(size) | Err(GrowingFileError::Stopped(DownloadStop::Full { size, .. })) => {
                Ok(Some(size))
            }
            Err(GrowingFileError::Stopped(DownloadStop::Failed(failure))) => Err(failure),
            // Nothing was fetched.
            Err(GrowingFileError::Read(_)) => self.wait_until_stored().await.map(|()| None),
        }
    }

    /// Reads the blob, or a part of it. Returns nothing if the blob is stored here by now.
    pub async fn read(&self, range: Option<ByteRange>) -> Result<Option<BlobBody>, PeerError> {
        let Some(size) = self.size().await? else { return Ok(None) };
        let (at, end) = range
            .map_or((0, size), |range| (range.first(), range.last().saturating_add(1).min(size)));
        let sources = Arc::clone(&self.sources);
        let file = self.task.followed.file.clone();
        let (key, uncached) = (self.key.clone(), Arc::clone(&self.uncached));
        let reader = DownloadReader { key, sources, uncached, file, at, end, direct: None };
        let pieces = stream::try_unfold(reader, DownloadReader::next);
        Ok(Some(BlobBody { size, stream: pieces.boxed(), is_unverified: true }))
    }

    /// Waits until the blob is stored here.
    pub async fn wait_until_stored(&self) -> Result<(), PeerError> {
        let stored = self.task.result().await;
        stored.unwrap_or_else(|| Err(PeerError::failed("this process is shutting down")))
    }
}

impl DownloadReader {
    async fn next(mut self) -> Result<Option<(BlobPiece, Self)>, RegistryError> {
        if self.at >= self.end {
            return Ok(None);
        }
        let piece = self.piece().await?;
        self.at += piece.length();
        Ok(Some((piece, self)))
    }

    async fn piece(&mut self) -> Result<BlobPiece, RegistryError> {
        let mut direct = match self.direct.take() {
            Some(direct) => direct,
            None => match self.file.piece(self.at, self.end).await {
                Ok(piece) => return Ok(piece),
                Err(GrowingFileError::Stopped(DownloadStop::Full { size, taken, hasher })) => {
                    let sources = Arc::clone(&self.sources);
                    let blob = self.uncached.get_or_insert(&self.key, size);
                    DirectDownload::new(sources, blob, (taken, *hasher), self.at..self.end)
                }
                Err(GrowingFileError::Stopped(DownloadStop::Failed(failure))) => {
                    return Err(RegistryError::internal(failure));
                }
                Err(GrowingFileError::Read(error)) => return Err(RegistryError::internal(error)),
            },
        };
        let bytes = direct.next().await.map_err(RegistryError::internal)?;
        self.direct = Some(direct);
        Ok(BlobPiece::Bytes(bytes))
    }
}
