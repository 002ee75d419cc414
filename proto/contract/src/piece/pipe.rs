//! Bytes in pipes. The kernel splices them from one socket to another without copying them.

use std::{io, os::fd::AsFd, sync::Arc};

use bytes::Bytes;
use parking_lot::Mutex;
use zot_os::SplicePipe;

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
    empty: Vec<Box<dyn SplicePipe>>,
    full: usize,
}

/// Bytes in a pipe.
#[derive(Debug)]
pub struct PipePart {
    /// `None` only before the pipe is filled and while it is dropped.
    pipe: Option<Box<dyn SplicePipe>>,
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
        let Some(pipe) = self.open() else { return Ok(None) };
        let mut part = PipePart { pipe: None, length: 0, pipes: self.clone() };
        let moved = pipe.fill(socket.as_fd(), most.min(HELD_BYTES_MAX));
        part.pipe = Some(pipe);
        part.length = moved?;
        if part.length == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(Some(part)) }
    }

    /// Returns an empty pipe, if one is available.
    fn open(&self) -> Option<Box<dyn SplicePipe>> {
        let mut pool = self.0.lock();
        if pool.full == FULL_MAX {
            return None;
        }
        let pipe = pool.empty.pop().or_else(|| zot_os::current().open_pipe(PIPE_BYTES))?;
        pool.full += 1;
        Some(pipe)
    }
}

impl PipePart {
    pub(super) fn length(&self) -> usize {
        self.length
    }

    pub(super) fn send(&mut self, socket: impl AsFd, most: usize) -> io::Result<usize> {
        let most = most.min(self.length);
        self.moved(|pipe| pipe.send(socket.as_fd(), most))
    }

    pub(super) fn take(&mut self, memory: Vec<u8>) -> io::Result<Bytes> {
        let mut bytes = memory;
        while bytes.is_empty() && self.length > 0 {
            // The pipe contains only this part, so a larger buffer does no harm.
            match self.moved(|pipe| pipe.read(&mut bytes)) {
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
        leave: impl FnOnce(&dyn SplicePipe) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let moved = leave(self.pipe.as_deref().ok_or_else(ended)?)?;
        self.length = self.length.checked_sub(moved).ok_or_else(ended)?;
        Ok(moved)
    }
}

impl Drop for PipePart {
    /// Returns an empty pipe to the pool. Closes one with bytes in it, which discards them.
    fn drop(&mut self) {
        let mut pool = self.pipes.0.lock();
        pool.full -= 1;
        if let Some(pipe) = self.pipe.take()
            && self.length == 0
            && pool.empty.len() < EMPTY_MAX
        {
            pool.empty.push(pipe);
        }
    }
}
