//! A download for a single client, because the disk has no room for a file that all could read.

use bytes::{Buf as _, Bytes};
use futures::{
    StreamExt as _, TryStreamExt as _,
    channel::mpsc,
    future::ready,
    stream::{self, BoxStream},
};
use tokio::sync::mpsc as queue;
use zot_contract::GrowingFile;
use zot_oci::{Digest, DigestHasher};

use super::{
    Sources,
    blob_download::expected,
    upstream_download::{PIECES_MAX, UpstreamDownload},
};
use crate::error::PeerError;

/// The rest of a blob.
pub(super) struct DirectDownload {
    bytes: BoxStream<'static, Result<Bytes, PeerError>>,
    digest: Digest,
    /// The hash of all bytes so far.
    hasher: DigestHasher,
    /// The newest piece. It is held back because the last piece of the blob must not go out before
    /// the digest was checked.
    held: Bytes,
    /// How many of the next bytes the reader does not want.
    unwanted: u64,
}

impl DirectDownload {
    /// Fetches the bytes after the first `taken`, whose hash is `hasher`, and drops the first
    /// `unwanted` of them.
    pub(super) fn new(
        sources: Sources,
        digest: Digest,
        taken: u64,
        hasher: DigestHasher,
        unwanted: u64,
    ) -> Self {
        Self { bytes: fetch(sources, digest, taken), digest, hasher, held: Bytes::new(), unwanted }
    }

    /// The next bytes; none at the end.
    pub(super) async fn next(&mut self) -> Result<Bytes, PeerError> {
        loop {
            let mut piece = match self.bytes.try_next().await? {
                Some(piece) => {
                    self.hasher.update(&piece);
                    std::mem::replace(&mut self.held, piece)
                }
                None if self.held.is_empty() => return Ok(Bytes::new()),
                None => {
                    expected(&self.digest, self.hasher.clone().finish())?;
                    std::mem::take(&mut self.held)
                }
            };
            let unwanted = piece.len().min(usize::try_from(self.unwanted).unwrap_or(usize::MAX));
            self.unwanted -= unwanted as u64;
            piece.advance(unwanted);
            if !piece.is_empty() {
                return Ok(piece);
            }
        }
    }
}

/// Downloads a blob after its first `taken` bytes, as fast as the stream is read.
fn fetch(
    sources: Sources,
    digest: Digest,
    taken: u64,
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
