//! Pipes for `splice`.

use std::{
    io,
    os::fd::{BorrowedFd, OwnedFd},
};

use rustix::{
    buffer::spare_capacity,
    pipe::{PipeFlags, SpliceFlags, fcntl_setpipe_size, pipe_with, splice},
};

use crate::SplicePipe;

const FLAGS: SpliceFlags = SpliceFlags::MOVE.union(SpliceFlags::NONBLOCK);

#[derive(Debug)]
pub(super) struct Pipe {
    reader: OwnedFd,
    writer: OwnedFd,
}

impl Pipe {
    pub(super) fn open(capacity: usize) -> io::Result<Self> {
        let (reader, writer) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
        // With many open pipes the kernel may refuse the larger size. A small pipe works too, but
        // is slower.
        fcntl_setpipe_size(&writer, capacity).ok();
        Ok(Self { reader, writer })
    }
}

impl SplicePipe for Pipe {
    fn fill(&self, socket: BorrowedFd<'_>, most: usize) -> io::Result<usize> {
        Ok(splice(socket, None, &self.writer, None, most, FLAGS)?)
    }

    fn send(&self, socket: BorrowedFd<'_>, most: usize) -> io::Result<usize> {
        Ok(splice(&self.reader, None, socket, None, most, FLAGS)?)
    }

    fn read(&self, memory: &mut Vec<u8>) -> io::Result<usize> {
        Ok(rustix::io::read(&self.reader, spare_capacity(memory))?)
    }
}
