//! A download for a single client, because the disk has no room for a file that all could read.

use std::{ops::Range, pin::Pin, sync::Arc};

use bytes::{Buf as _, Bytes};
use futures::{
    StreamExt as _, TryStreamExt as _,
    channel::mpsc,
    future::ready,
    stream::{self, BoxStream, Peekable},
};
use tokio::sync::mpsc as queue;
use zot_contract::GrowingFile;
use zot_oci::{Digest, DigestHasher};

use super::{
    Sources,
    blob_download::expected,
    uncached_blobs::UncachedBlob,
    upstream_download::{PIECES_MAX, UpstreamDownload},
};
use crate::error::PeerError;

/// A range of a blob.
pub(super) struct DirectDownload {
    bytes: Peekable<BoxStream<'static, Result<Bytes, PeerError>>>,
    blob: Arc<UncachedBlob>,
    /// The offset of the next byte from the upstream, and the hash of all bytes before it.
    offset: u64,
    hasher: DigestHasher,
    wanted: Range<u64>,
}

impl DirectDownload {
    /// Fetches the bytes from a checkpoint on, and drops those before `wanted`.
    pub(super) fn new(
        sources: Sources,
        blob: Arc<UncachedBlob>,
        (offset, hasher): (u64, DigestHasher),
        wanted: Range<u64>,
    ) -> Self {
        let last = wanted.end.checked_sub(1).filter(|_| wanted.end < blob.size);
        let bytes = fetch(sources, blob.digest, offset, last).peekable();
        Self { bytes, blob, offset, hasher, wanted }
    }

    /// Waits until the upstream sends something.
    pub(super) async fn connect(&mut self) -> Result<(), PeerError> {
        Pin::new(&mut self.bytes).next_if(Result::is_err).await.transpose().map(drop)
    }

    /// Returns the next bytes of the range. The last ones of the blob come only if its digest matches.
    pub(super) async fn next(&mut self) -> Result<Bytes, PeerError> {
        let length = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        while self.offset < self.wanted.end
            && let Some(mut piece) = self.bytes.try_next().await?
        {
            piece.truncate(length(self.wanted.end - self.offset));
            let unwanted = piece.len().min(length(self.wanted.start.saturating_sub(self.offset)));
            self.hasher.update(&piece);
            self.offset += piece.len() as u64;
            self.blob.add_checkpoint(self.offset, &self.hasher);
            if self.offset == self.blob.size {
                expected(&self.blob.digest, self.hasher.clone().finish())
                    .inspect_err(|_| self.blob.discard())?;
            }
            piece.advance(unwanted);
            if !piece.is_empty() {
                return Ok(piece);
            }
        }
        Err(PeerError::failed("a blob is shorter than the upstream announced"))
    }
}

/// Downloads a blob after its first `taken` bytes, as fast as the stream is read.
fn fetch(
    sources: Sources,
    digest: Digest,
    taken: u64,
    last: Option<u64>,
) -> BoxStream<'static, Result<Bytes, PeerError>> {
    let (to_file, mut pieces) = queue::channel(PIECES_MAX);
    let taking = async move {
        // Nothing is stored, and the size is known.
        let to_store = mpsc::channel(0).0;
        let file = GrowingFile::default();
        UpstreamDownload {
            to_file,
            to_store,
            file: &file,
            taken,
            last,
            is_for_client: true,
            limited: None,
        }
        .take_from_any(&sources, &digest)
        .await
        .map(drop)
    };
    let failure = stream::once(taking).filter_map(|taken| ready(taken.err().map(Err)));
    stream::select(stream::poll_fn(move |cx| pieces.poll_recv(cx)).map(Ok), failure).boxed()
}
