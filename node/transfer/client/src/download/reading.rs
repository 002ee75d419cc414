//! Reads a blob while it is being fetched.

use std::sync::Arc;

use futures::{StreamExt as _, stream};
use zot_contract::{BlobBody, BlobPiece, GrowingFileError, RegistryError};
use zot_oci::{ByteRange, Digest};

use super::{
    DownloadStop, DownloadedFile, RunningDownload, Sources, direct_download::DirectDownload,
};
use crate::error::PeerError;

/// A client that reads along.
struct DownloadReader {
    digest: Digest,
    sources: Sources,
    file: DownloadedFile,
    /// The next byte, and the one after the last.
    at: u64,
    end: u64,
    /// The client's own download, once the file has no more room.
    direct: Option<DirectDownload>,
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
        let reader = DownloadReader { digest: self.digest, sources, file, at, end, direct: None };
        let pieces = stream::try_unfold(reader, DownloadReader::next);
        Ok(Some(BlobBody { size, stream: pieces.boxed() }))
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
                Err(GrowingFileError::Stopped(DownloadStop::Full { taken, hasher, .. })) => {
                    let sources = Arc::clone(&self.sources);
                    let unwanted = self.at.saturating_sub(taken);
                    DirectDownload::new(sources, self.digest, taken, *hasher, unwanted)
                }
                Err(GrowingFileError::Stopped(DownloadStop::Failed(failure))) => {
                    return Err(RegistryError::internal(failure));
                }
                Err(GrowingFileError::Read(error)) => return Err(RegistryError::internal(error)),
            },
        };
        let mut bytes = direct.next().await.map_err(RegistryError::internal)?;
        if bytes.is_empty() {
            return Err(RegistryError::internal("a blob is shorter than the upstream announced"));
        }
        bytes.truncate(usize::try_from(self.end - self.at).unwrap_or(usize::MAX));
        self.direct = Some(direct);
        Ok(BlobPiece::Bytes(bytes))
    }
}
