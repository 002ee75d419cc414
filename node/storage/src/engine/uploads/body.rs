//! The body of an upload request. If the client disconnects or sends less than it announced, the
//! stream ends with an error and never just early.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use bytes::{Buf as _, Bytes};
use futures::{Stream, StreamExt as _, stream::BoxStream};
use tokio::sync::oneshot;
use zot_contract::{BoxError, OperationAttempt, UploadChunk};

/// A body that a task reads. The request may be dropped meanwhile.
pub(super) struct UploadBody {
    /// The operation that it belongs to, if that has an id.
    pub(super) operation: Option<OperationAttempt>,
    /// The offset at which it begins, according to the client.
    pub(super) at: Option<u64>,
    stream: BoxStream<'static, Result<Bytes, BoxError>>,
    /// Resolves when the request is dropped.
    dropped: oneshot::Receiver<()>,
    announced: Option<u64>,
    received: u64,
    /// How many of the next bytes to skip.
    unneeded: u64,
}

/// Held by the request. When it is dropped, the body ends with an error.
pub(super) struct UploadRequestGuard(
    #[expect(dead_code, reason = "it is there to be dropped")] oneshot::Sender<()>,
);

impl UploadBody {
    pub(super) fn new(
        operation: Option<OperationAttempt>,
        chunk: UploadChunk,
    ) -> (Self, UploadRequestGuard) {
        let (wanted, dropped) = oneshot::channel();
        let UploadChunk { at, length: announced, stream } = chunk;
        (
            Self { operation, at, stream, dropped, announced, received: 0, unneeded: 0 },
            UploadRequestGuard(wanted),
        )
    }

    /// The number of bytes that the client announced. Without an announcement, a body has at least
    /// one.
    pub(super) fn bytes_min(&self) -> u64 {
        self.announced.unwrap_or(1)
    }

    /// The announced length of a body without an offset; 0 for any other.
    pub(super) fn appended(&self) -> u64 {
        self.announced.filter(|_| self.at.is_none()).unwrap_or_default()
    }

    /// Skips the first bytes, which are stored already.
    pub(super) fn skip_stored(&mut self, bytes: u64) {
        self.unneeded = bytes;
    }

    /// Reads the rest without storing it. Clients such as docker only read a response after they
    /// have sent the whole body.
    pub(super) async fn drain(mut self) {
        while let Some(Ok(_)) = self.next().await {}
    }
}

impl Stream for UploadBody {
    type Item = Result<Bytes, BoxError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if Pin::new(&mut self.dropped).poll(cx).is_ready() {
            return Poll::Ready(Some(Err("the client disconnected".into())));
        }
        let item = std::task::ready!(self.stream.as_mut().poll_next(cx));
        Poll::Ready(match item {
            Some(Ok(mut piece)) => {
                self.received += piece.len() as u64;
                let there = self.unneeded.min(piece.len() as u64);
                self.unneeded -= there;
                piece.advance(there as usize);
                Some(Ok(piece))
            }
            None if self.announced.is_some_and(|announced| self.received < announced) => {
                Some(Err("the body ended before its announced length".into()))
            }
            other => other,
        })
    }
}
