//! Appends a request body to the content of an upload.

use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use tokio::time::{Instant, timeout_at};
use zot_contract::{BoxError, UploadId};
use zot_ports::{blobs::BlobStore, metadata::INLINE_BYTES_MAX};

use super::{TakeError, UploadContent};
use crate::{Result, engine::upload_bytes::UploadBytes};

/// How often an upload that waits for its client offers its memory to others.
const YIELD_EVERY: Duration = Duration::from_millis(500);

impl UploadContent {
    /// Appends a stream. Waits until the store has all bytes, unless this is the `last` stream and
    /// arrived completely: the bytes become a blob next, and are not acknowledged before.
    pub(in crate::engine::uploads) async fn take_in(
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
