//! Continues the download of a blob on another member when the first one fails.

use std::sync::Arc;

use futures::{StreamExt as _, stream};
use zot_contract::{BlobBody, BlobPiece, BlobStream, CallContext, RegistryError, Result};
use zot_oci::{ByteRange, Digest, RepositoryName};
use zot_rpc::UnreachablePeer;

use super::{ClusterRegistry, members::MemberBackend};

/// How often one download may be continued.
const CONTINUATIONS_MAX: u32 = 3;

/// The request.
#[derive(Clone)]
pub(super) struct DownloadRequest {
    pub(super) cx: CallContext,
    pub(super) repository: RepositoryName,
    pub(super) digest: Digest,
    pub(super) range: Option<ByteRange>,
}

/// A download.
struct FailoverDownload {
    registry: ClusterRegistry,
    wanted: DownloadRequest,
    /// The size of the whole blob.
    size: u64,
    /// The offset of the next byte, and of the one after the last.
    next: u64,
    end: u64,
    stream: BlobStream,
    /// The member that sends it.
    node: Arc<MemberBackend>,
    continuations: u32,
}

/// Returns the same body, which continues on another member at the next byte if its connection
/// breaks.
pub(super) fn continued(
    registry: ClusterRegistry,
    wanted: DownloadRequest,
    body: BlobBody,
    node: Arc<MemberBackend>,
) -> BlobBody {
    let BlobBody { size, stream, is_unverified } = body;
    let (next, end) =
        wanted.range.map_or((0, size), |range| (range.first(), range.first() + range.length()));
    let reading =
        FailoverDownload { registry, wanted, size, next, end, stream, node, continuations: 0 };
    let stream = stream::try_unfold(reading, FailoverDownload::piece).boxed();
    BlobBody { size, stream, is_unverified }
}

impl FailoverDownload {
    async fn piece(mut self) -> Result<Option<(BlobPiece, Self)>> {
        loop {
            match self.stream.next().await {
                Some(Ok(piece)) => {
                    self.next += piece.length();
                    return Ok(Some((piece, self)));
                }
                Some(Err(error)) if UnreachablePeer::caused(&error) => match self.rest() {
                    Some(rest) if self.continuations < CONTINUATIONS_MAX => {
                        self.take_up(rest).await?
                    }
                    Some(_) => return Err(error),
                    None => return Ok(None),
                },
                Some(Err(error)) => return Err(error),
                None => return Ok(None),
            }
        }
    }

    /// Returns the range that is still missing.
    fn rest(&self) -> Option<ByteRange> {
        ByteRange::new(self.next, self.end.checked_sub(1)?)
    }

    async fn take_up(&mut self, rest: ByteRange) -> Result<()> {
        self.node.lose();
        self.continuations += 1;
        let DownloadRequest { cx, repository, digest, .. } = &self.wanted;
        let (body, node) = self.registry.read_of(cx, repository, digest, Some(rest)).await?;
        if body.size != self.size {
            return Err(RegistryError::internal(format!(
                "blob has {} bytes on one node and {} on another",
                self.size, body.size
            )));
        }
        (self.stream, self.node) = (body.stream, node);
        Ok(())
    }
}
