//! Bytes in pipes. The kernel splices them from one socket to another without copying them.

use std::{
    io,
    os::fd::{AsFd, OwnedFd},
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::Mutex;
use rustix::{
    buffer::spare_capacity,
    io::read,
    pipe::{PipeFlags, SpliceFlags, fcntl_setpipe_size, pipe_with, splice},
};

use super::{HELD_BYTES_MAX, ended};

/// The size requested for a pipe, in bytes of ordinary memory pages. It is the most that an
/// unprivileged user gets. Each page refers to memory of any size, so nearly a whole piece fits in
/// at once.
const PIPE_BYTES: usize = 1024 * 1024;
/// The most pipes with bytes in them, which is the number of pipes of this size that an
/// unprivileged user gets (pipe(7)). Without a pipe, bytes are read into memory.
const FULL_MAX: usize = 64;
/// The most empty pipes kept for reuse.
const EMPTY_MAX: usize = 32;

/// A pool of pipes. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct PipePool(Arc<Mutex<PipePoolState>>);

#[derive(Debug, Default)]
struct PipePoolState {
    empty: Vec<PipeEnds>,
    full: usize,
}

#[derive(Debug)]
struct PipeEnds {
    entrance: OwnedFd,
    exit: OwnedFd,
}

/// Bytes in a pipe.
#[derive(Debug)]
pub struct PipePart {
    /// `None` only before the pipe is filled and while it is dropped.
    ends: Option<PipeEnds>,
    length: usize,
    pipes: PipePool,
}

impl PipePool {
    /// Moves up to `most` received bytes from a socket into a pipe. Returns `None` if no pipe is
    /// available; the bytes then stay in the socket.
    ///
    /// # Errors
    /// Returns `WouldBlock` if no bytes have arrived, `UnexpectedEof` if the socket has ended, and
    /// all other errors of the socket.
    pub fn fill(&self, socket: impl AsFd, most: usize) -> io::Result<Option<PipePart>> {
        let Some(ends) = self.open() else { return Ok(None) };
        let mut part = PipePart { ends: None, length: 0, pipes: self.clone() };
        let flags = SpliceFlags::MOVE | SpliceFlags::NONBLOCK;
        let moved = splice(socket, None, &ends.entrance, None, most.min(HELD_BYTES_MAX), flags);
        part.ends = Some(ends);
        part.length = moved?;
        if part.length == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(Some(part)) }
    }

    /// Returns an empty pipe, if one is available.
    fn open(&self) -> Option<PipeEnds> {
        let mut pool = self.0.lock();
        if pool.full == FULL_MAX {
            return None;
        }
        let ends = pool.empty.pop().or_else(|| PipeEnds::open().ok())?;
        pool.full += 1;
        Some(ends)
    }
}

impl PipeEnds {
    fn open() -> io::Result<Self> {
        let (exit, entrance) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
        // With many open pipes the kernel may refuse the larger size. A small pipe works too, but
        // is slower.
        fcntl_setpipe_size(&entrance, PIPE_BYTES).ok();
        Ok(Self { entrance, exit })
    }
}

impl PipePart {
    pub(super) fn length(&self) -> usize {
        self.length
    }

    pub(super) fn send(&mut self, socket: impl AsFd, most: usize) -> io::Result<usize> {
        let most = most.min(self.length);
        let flags = SpliceFlags::MOVE | SpliceFlags::NONBLOCK;
        self.moved(|exit| splice(exit, None, socket, None, most, flags))
    }

    pub(super) fn take(&mut self, memory: Vec<u8>) -> io::Result<Bytes> {
        let mut bytes = memory;
        while bytes.is_empty() && self.length > 0 {
            // The pipe contains only this part, so a larger buffer does no harm.
            match self.moved(|exit| read(exit, spare_capacity(&mut bytes))) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Ok(0) => return Err(ended()),
                moved => moved.map(drop)?,
            }
        }
        Ok(bytes.into())
    }

    /// Subtracts the bytes that leave the pipe.
    fn moved(
        &mut self,
        leave: impl FnOnce(&OwnedFd) -> rustix::io::Result<usize>,
    ) -> io::Result<usize> {
        let ends = self.ends.as_ref().ok_or_else(ended)?;
        let moved = leave(&ends.exit)?;
        self.length = self.length.checked_sub(moved).ok_or_else(ended)?;
        Ok(moved)
    }
}

impl Drop for PipePart {
    /// Returns an empty pipe to the pool. Closes one with bytes in it, which discards them.
    fn drop(&mut self) {
        let mut pool = self.pipes.0.lock();
        pool.full -= 1;
        if let Some(ends) = self.ends.take()
            && self.length == 0
            && pool.empty.len() < EMPTY_MAX
        {
            pool.empty.push(ends);
        }
    }
}
