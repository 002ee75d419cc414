//! Turns the pieces of a blob into frames for the HTTP library, which never gives one back. Large
//! frames therefore hold a permit until they are sent. A download without a permit sends small
//! frames, one at a time.

use std::{
    io,
    sync::{Arc, Weak},
    task::{Context, Poll, ready},
};

use bytes::{Buf as _, Bytes};
use futures::FutureExt as _;
use tokio::sync::oneshot;
use zot_contract::{BlobPiece, KernelBytes};
use zot_runtime::fairness::{FairPermit, FairSemaphore, RequestFlow};

use super::SMALL_BYTES_MAX;
use crate::{guarded_bytes::guarded, zero_copy_queue::ZeroCopyQueue};

/// Makes the frames of one download.
pub(super) struct DownloadFrames {
    outlet: Option<ZeroCopyQueue>,
    /// The budget of large frames. A small download has none.
    buffers: Option<(FairSemaphore, RequestFlow)>,
    /// The permit that its unsent frames share.
    permit: Weak<FairPermit>,
    /// Resolves when the last small frame is sent.
    unsent: Option<oneshot::Receiver<()>>,
}

/// A frame, and the rest of its piece.
type SplitPiece = (Bytes, Option<BlobPiece>);

impl DownloadFrames {
    pub(super) fn new(
        outlet: Option<ZeroCopyQueue>,
        buffers: Option<(FairSemaphore, RequestFlow)>,
    ) -> Self {
        Self { outlet, buffers, permit: Weak::new(), unsent: None }
    }

    /// Waits until the download may make another frame.
    pub(super) fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let Some(unsent) = &mut self.unsent {
            ready!(unsent.poll_unpin(cx)).ok();
            self.unsent = None;
        }
        Poll::Ready(())
    }

    /// Makes a frame from the beginning of `piece`.
    pub(super) fn split(&mut self, piece: BlobPiece) -> io::Result<SplitPiece> {
        // The page cache is no memory of this download.
        let is_free =
            self.outlet.is_some() && matches!(piece, BlobPiece::Held(KernelBytes::File(_)));
        let Some((buffers, flow)) = self.buffers.as_ref().filter(|_| !is_free) else {
            return self.split_large(piece);
        };
        let permit = self.permit.upgrade();
        match permit.or_else(|| buffers.try_acquire_for(*flow, 1).map(Arc::new)) {
            Some(permit) => {
                self.permit = Arc::downgrade(&permit);
                self.split_large(piece).map(|(frame, rest)| (guarded(frame, permit), rest))
            }
            None => {
                let (sent, unsent) = oneshot::channel();
                self.unsent = Some(unsent);
                split_small(piece).map(|(frame, rest)| (guarded(frame, sent), rest))
            }
        }
    }

    fn split_large(&self, piece: BlobPiece) -> io::Result<SplitPiece> {
        let mut held = match (piece, &self.outlet) {
            (BlobPiece::Bytes(bytes), _) => return Ok((bytes, None)),
            (BlobPiece::Held(held), None) => held,
            (BlobPiece::Held(held), Some(outlet)) => match outlet.put(held) {
                Ok(stand_ins) => return Ok((stand_ins, None)),
                Err(held) => held,
            },
        };
        Ok((held.take()?, unless_empty(BlobPiece::Held(held))))
    }
}

fn split_small(mut piece: BlobPiece) -> io::Result<SplitPiece> {
    let frame = match &mut piece {
        BlobPiece::Held(held) => held.take_at_most(SMALL_BYTES_MAX)?,
        BlobPiece::Bytes(bytes) => {
            // A slice would keep the memory of the whole piece.
            let frame = Bytes::copy_from_slice(&bytes[..bytes.len().min(SMALL_BYTES_MAX)]);
            bytes.advance(frame.len());
            frame
        }
    };
    Ok((frame, unless_empty(piece)))
}

fn unless_empty(piece: BlobPiece) -> Option<BlobPiece> {
    (piece.length() > 0).then_some(piece)
}
