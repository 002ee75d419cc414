//! Request and response bodies. Requests are sent in frames small enough to show progress. Each
//! frame of a response has a timeout.

use std::{
    future::poll_fn,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use tokio::time::{Sleep, sleep};

use super::progress::{RequestProgress, StallError};
use crate::{BoxError, BoxedBody};

/// The largest frame sent at a time, in bytes. When the connection takes the next frame, the
/// previous one is on its way.
const FRAME_BYTES_MAX: usize = 256 << 10;

/// The body of a request.
pub(super) struct SentBody {
    body: BoxedBody,
    /// The rest of a frame that was too large.
    rest: Bytes,
    progress: RequestProgress,
}

impl SentBody {
    pub(super) fn new(body: BoxedBody, progress: RequestProgress) -> Self {
        Self { body, rest: Bytes::new(), progress }
    }
}

impl Body for SentBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        while self.rest.is_empty() {
            match ready!(self.body.as_mut().poll_frame(cx)) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(bytes) => self.rest = bytes,
                    Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
                },
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => return Poll::Ready(None),
            }
        }
        self.progress.made();
        let length = self.rest.len().min(FRAME_BYTES_MAX);
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(length)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && Body::is_end_stream(&self.body)
    }

    fn size_hint(&self) -> SizeHint {
        let (inner, rest) = (Body::size_hint(&self.body), self.rest.len() as u64);
        let mut hint = SizeHint::new();
        hint.set_lower(inner.lower() + rest);
        if let Some(upper) = inner.upper() {
            hint.set_upper(upper + rest);
        }
        hint
    }
}

/// The body of a response.
#[derive(Debug)]
pub struct ReceivedBody {
    body: Incoming,
    stall: Duration,
    /// Runs while the body waits for the next frame, and not while the reader is busy.
    waiting: Option<Pin<Box<Sleep>>>,
}

impl ReceivedBody {
    pub(super) fn new(body: Incoming, stall: Duration) -> Self {
        Self { body, stall, waiting: None }
    }
}

impl Body for ReceivedBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) {
            self.waiting = None;
            return Poll::Ready(frame.map(|frame| frame.map_err(Into::into)));
        }
        let stall = self.stall;
        let waiting = self.waiting.get_or_insert_with(|| Box::pin(sleep(stall)));
        ready!(waiting.as_mut().poll(cx));
        Poll::Ready(Some(Err(StallError(stall).into())))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Reads a short response into memory.
///
/// # Errors
/// The response breaks off, or has more than `bytes_max`.
pub async fn read_to_end(mut body: ReceivedBody, bytes_max: usize) -> Result<Bytes, BoxError> {
    let mut read = BytesMut::new();
    while let Some(frame) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {
        read.extend_from_slice(&frame?.into_data().unwrap_or_default());
        if read.len() > bytes_max {
            return Err(format!("the response exceeds {bytes_max} bytes").into());
        }
    }
    Ok(read.freeze())
}
