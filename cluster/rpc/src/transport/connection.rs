//! A connection with or without TLS.

use std::{
    io::{self, IoSlice},
    net::SocketAddr,
    pin::Pin,
    task::{Context, Poll},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};
use tonic::transport::server::Connected;

/// The stream of bytes below a connection.
trait ConnectionStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> ConnectionStream for T {}

/// A connection with or without TLS.
pub struct PlaneConnection {
    way: PlaneSocket,
    /// The process that made it, if this is the other end.
    caller: Option<SocketAddr>,
}

enum PlaneSocket {
    /// A socket without TLS.
    Plain(TcpStream),
    Other(Box<dyn ConnectionStream>),
}

impl PlaneConnection {
    /// Wraps any stream of bytes.
    pub fn new(io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Self {
        Self { way: PlaneSocket::Other(Box::new(io)), caller: None }
    }

    /// Wraps a socket without TLS.
    pub fn plain(socket: TcpStream) -> Self {
        Self { way: PlaneSocket::Plain(socket), caller: None }
    }

    /// Notes the process that made the connection.
    pub(crate) fn made_by(self, caller: Option<SocketAddr>) -> Self {
        Self { caller, ..self }
    }

    /// Returns the socket of a connection without TLS.
    pub(crate) fn plain_socket(&self) -> Option<&TcpStream> {
        match &self.way {
            PlaneSocket::Plain(socket) => Some(socket),
            PlaneSocket::Other(_) => None,
        }
    }

    fn io(self: Pin<&mut Self>) -> Pin<&mut dyn ConnectionStream> {
        match &mut self.get_mut().way {
            PlaneSocket::Plain(socket) => Pin::new(socket),
            PlaneSocket::Other(io) => Pin::new(&mut **io),
        }
    }
}

impl Connected for PlaneConnection {
    type ConnectInfo = Option<SocketAddr>;

    fn connect_info(&self) -> Option<SocketAddr> {
        self.caller
    }
}

impl AsyncRead for PlaneConnection {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.io().poll_read(cx, buffer)
    }
}

impl AsyncWrite for PlaneConnection {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.io().poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io().poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io().poll_shutdown(cx)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.io().poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        match &self.way {
            PlaneSocket::Plain(socket) => socket.is_write_vectored(),
            PlaneSocket::Other(io) => io.is_write_vectored(),
        }
    }
}
