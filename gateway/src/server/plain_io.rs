//! A connection without TLS. Bytes of blobs that the kernel holds are sent without a copy to this
//! process.

use std::{
    io::{self, IoSlice},
    os::fd::AsFd as _,
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, Interest, ReadBuf},
    net::TcpStream,
};

use crate::zero_copy_queue::ZeroCopyQueue;

/// A connection without TLS, with its outlet.
pub(super) struct PlainIo {
    socket: TcpStream,
    outlet: ZeroCopyQueue,
}

impl PlainIo {
    pub(super) fn new(socket: TcpStream, outlet: ZeroCopyQueue) -> Self {
        Self { socket, outlet }
    }

    /// Sends kernel-held bytes in the place of `count` stand-ins, or some of them.
    fn poll_send(&self, cx: &mut Context<'_>, count: usize) -> Poll<io::Result<usize>> {
        self.poll_by_system(cx, || self.outlet.send(&self.socket, count))
    }

    /// Writes bytes that kernel-held ones follow. The kernel sends both together (`MSG_MORE`), so
    /// that the client wakes up once.
    fn poll_write_before(
        &self,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_by_system(cx, || zot_os::current().send_more(self.socket.as_fd(), slices))
    }

    fn poll_by_system(
        &self,
        cx: &mut Context<'_>,
        call: impl Fn() -> io::Result<usize>,
    ) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.socket.poll_write_ready(cx))?;
            match self.socket.try_io(Interest::WRITABLE, &call) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                done => return Poll::Ready(done),
            }
        }
    }
}

impl AsyncRead for PlainIo {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(cx, buffer)
    }
}

impl AsyncWrite for PlainIo {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match slices.iter().position(|slice| ZeroCopyQueue::is_stand_in(slice)) {
            None => Pin::new(&mut self.get_mut().socket).poll_write_vectored(cx, slices),
            Some(0) => self.poll_send(cx, slices[0].len()),
            Some(before) => self.poll_write_before(cx, &slices[..before]),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// hyper flushes when everything is written. If stand-ins are still missing then, hyper copied
    /// them and sent them as content: the connection must break.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.outlet.is_empty() {
            return Poll::Ready(Err(io::Error::other(
                "part of a blob was not sent, because its stand-in bytes were copied",
            )));
        }
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
