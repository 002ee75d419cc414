//! A connection that records when bytes arrive and when writes block. It reads the first bytes
//! ahead to recognise the protocol, and returns them to the first reader.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};

use super::activity::ConnectionActivity;

/// The beginning of HTTP/2's preface (RFC 9113 section 3.4). No method of HTTP/1 begins with it.
const PREFACE: &[u8; 3] = b"PRI";

/// A watched connection.
pub(super) struct WatchedIo<S> {
    stream: S,
    activity: Arc<ConnectionActivity>,
    first: [u8; PREFACE.len()],
    /// The number of first bytes that were returned to the reader.
    given: usize,
}

impl<S: AsyncRead + AsyncWrite + Unpin> WatchedIo<S> {
    /// Waits for the first bytes.
    pub(super) async fn begin(
        mut stream: S,
        activity: Arc<ConnectionActivity>,
    ) -> io::Result<Self> {
        let mut first = [0; PREFACE.len()];
        stream.read_exact(&mut first).await?;
        activity.received();
        Ok(Self { stream, activity, first, given: 0 })
    }

    /// Whether the client speaks HTTP/2.
    pub(super) fn speaks_http2(&self) -> bool {
        self.first == *PREFACE
    }
}

impl<S> WatchedIo<S> {
    fn record_write(&self, wrote: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        self.activity.wrote(wrote.is_pending());
        wrote
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WatchedIo<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(rest) = self.first.get(self.given..).filter(|rest| !rest.is_empty()) {
            let some = &rest[..rest.len().min(buffer.remaining())];
            buffer.put_slice(some);
            self.given += some.len();
            return Poll::Ready(Ok(()));
        }
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(cx, buffer);
        if buffer.filled().len() > before {
            self.activity.received();
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WatchedIo<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let wrote = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.record_write(wrote)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let wrote = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        self.record_write(wrote)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
