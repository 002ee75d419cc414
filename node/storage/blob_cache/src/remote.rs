//! The remote store behind the cache. A read continues from there if the cache fails in the middle
//! of it.

use std::sync::Arc;

use futures::{StreamExt, stream};
use zot_oci::ByteRange;
use zot_ports::{
    BlobAddress, Error, Result,
    blobs::{BlobStore, Opened},
};
use zot_runtime::telemetry::chain;

/// A blob in the remote store.
#[derive(Debug, Clone)]
pub(super) struct RemoteBlob {
    pub(super) remote: Arc<dyn BlobStore>,
    pub(super) at: BlobAddress,
    pub(super) size: u64,
}

impl RemoteBlob {
    pub(super) async fn read(&self, range: ByteRange) -> Result<Opened> {
        self.remote.read(&self.at, self.size, range).await
    }
}

/// A read from the cache that can continue from the remote store.
struct CachedBlobReader {
    pieces: Opened,
    /// Taken when the read continues from the remote store.
    source: Option<RemoteBlob>,
    next: u64,
    last: u64,
}

/// Reads pieces from the cache. After an error of the cache, reads the rest from the remote store.
pub(super) fn or_else_remote(
    pieces: Opened,
    source: RemoteBlob,
    range: ByteRange,
    is_own: fn(&Error) -> bool,
) -> Opened {
    let reading =
        CachedBlobReader { pieces, source: Some(source), next: range.first(), last: range.last() };
    stream::try_unfold(reading, move |mut reading| async move {
        loop {
            match reading.pieces.next().await.transpose() {
                Ok(None) => return Ok(None),
                Ok(Some(piece)) => {
                    reading.next += piece.length();
                    return Ok(Some((piece, reading)));
                }
                Err(error) if is_own(&error) => reading.turn_to_remote(error).await?,
                Err(error) => return Err(error),
            }
        }
    })
    .boxed()
}

impl CachedBlobReader {
    async fn turn_to_remote(&mut self, error: Error) -> Result<()> {
        let (Some(source), Some(rest)) = (self.source.take(), ByteRange::new(self.next, self.last))
        else {
            return Err(error);
        };
        tracing::debug!(
            error = %chain(&error),
            blob = source.at.as_str(),
            "a read from the cache failed; continuing from the remote store"
        );
        self.pieces = source.read(rest).await?;
        Ok(())
    }
}
