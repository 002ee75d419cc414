//! A connection on which HTTP/2 has begun before the library takes over.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll},
};

use bytes::{Buf as _, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};

use super::connection::PlaneConnection;

/// The first bytes of HTTP/2 (RFC 9113 section 3.4).
pub(super) const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// A connection that returns bytes again that were read already, and skips bytes that were sent
/// already.
pub(super) struct RewoundConnection {
    pub(super) read: Bytes,
    /// How many of the next bytes were sent already.
    pub(super) sent: usize,
    pub(super) connection: PlaneConnection,
}

/// Begins HTTP/2 on a new connection and waits until the other end does too. From then on the other
/// process responds to calls on it, even while it stops. The system also accepts connections for a
/// process that never takes them: such a connection fails here, before a request is lost.
pub(super) async fn taken_up(mut connection: PlaneConnection) -> io::Result<PlaneConnection> {
    connection.write_all(PREFACE).await?;
    connection.flush().await?;
    let mut read = BytesMut::with_capacity(1024);
    if connection.read_buf(&mut read).await? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(PlaneConnection::new(RewoundConnection {
        read: read.freeze(),
        sent: PREFACE.len(),
        connection,
    }))
}

impl AsyncRead for RewoundConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.read.has_remaining() {
            let some = self.read.len().min(buffer.remaining());
            buffer.put_slice(&self.read.split_to(some));
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.connection).poll_read(cx, buffer)
    }
}

impl AsyncWrite for RewoundConnection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.sent > 0 {
            let some = self.sent.min(bytes.len());
            self.sent -= some;
            return Poll::Ready(Ok(some));
        }
        Pin::new(&mut self.connection).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.sent > 0 {
            let first =
                slices.iter().find(|slice| !slice.is_empty()).map_or(&[][..], |slice| slice);
            return self.poll_write(cx, first);
        }
        Pin::new(&mut self.connection).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.connection.is_write_vectored()
    }
}
