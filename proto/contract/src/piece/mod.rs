//! Pieces of blobs in transit, in memory or still held by the kernel.

mod file;
mod growing;
mod pipe;

use std::{io, os::fd::AsFd};

use bytes::Bytes;
use futures::{Stream, StreamExt as _, stream};

pub use self::{
    file::FilePart,
    growing::{GrowingFile, GrowingFileError, GrowingFileReader},
    pipe::{PipePart, PipePool},
};

/// The most bytes in a piece that the kernel holds. After each piece, the sender can choose again
/// between the kernel and memory.
pub const HELD_BYTES_MAX: usize = 1024 * 1024;
/// The most bytes of such a piece that are read into memory at a time.
const TAKEN_BYTES_MAX: usize = 256 * 1024;

/// A piece of a blob.
#[derive(Debug)]
pub enum BlobPiece {
    /// Bytes in the memory of this process.
    Bytes(Bytes),
    /// Bytes that the kernel holds for this process.
    Held(KernelBytes),
}

/// Up to [`HELD_BYTES_MAX`] bytes that the kernel holds. It can send them without copying them into
/// the memory of this process.
#[derive(Debug)]
pub enum KernelBytes {
    /// A part of a file that can be read without waiting for the disk.
    File(FilePart),
    /// Bytes in a pipe.
    Pipe(PipePart),
}

impl BlobPiece {
    /// Returns the number of bytes.
    pub fn length(&self) -> u64 {
        match self {
            Self::Bytes(bytes) => bytes.len() as u64,
            Self::Held(held) => held.length(),
        }
    }
}

impl From<Bytes> for BlobPiece {
    fn from(bytes: Bytes) -> Self {
        Self::Bytes(bytes)
    }
}

impl KernelBytes {
    /// Returns the number of bytes that are left.
    pub fn length(&self) -> u64 {
        match self {
            Self::File(part) => part.length,
            Self::Pipe(part) => part.length() as u64,
        }
    }

    /// Sends up to `most` of the next bytes, each only once. Returns how many were sent.
    ///
    /// # Errors
    /// Returns `WouldBlock` if the socket accepts no bytes now, `UnexpectedEof` if a file is
    /// shorter than its part, and all other errors of the socket.
    pub fn send(&mut self, socket: impl AsFd, most: usize) -> io::Result<usize> {
        match self {
            Self::File(part) => part.send(socket, most),
            Self::Pipe(part) => part.send(socket, most),
        }
    }

    /// Reads the next bytes into memory, at most a few hundred KiB. Returns no bytes only if none
    /// are left.
    ///
    /// # Errors
    /// Returns `UnexpectedEof` if a file is shorter than its part, and all other errors of reading.
    pub fn take(&mut self) -> io::Result<Bytes> {
        self.take_at_most(TAKEN_BYTES_MAX)
    }

    /// Reads up to `most` of the next bytes into memory.
    ///
    /// # Errors
    /// Like [`Self::take`].
    pub fn take_at_most(&mut self, most: usize) -> io::Result<Bytes> {
        let memory = Vec::with_capacity(self.length().min(most as u64) as usize);
        match self {
            Self::File(part) => part.take(memory),
            Self::Pipe(part) => part.take(memory),
        }
    }
}

/// Reads all pieces into memory. `unreadable` converts the error of a piece that cannot be read.
pub fn in_memory<E>(
    pieces: impl Stream<Item = Result<BlobPiece, E>> + Unpin,
    unreadable: impl Fn(io::Error) -> E,
) -> impl Stream<Item = Result<Bytes, E>> {
    let taken = move |(mut pieces, held, unreadable): (_, Option<KernelBytes>, _)| async move {
        let mut held = match held.filter(|held| held.length() > 0) {
            Some(held) => held,
            None => match next(&mut pieces).await? {
                Some(BlobPiece::Bytes(bytes)) => {
                    return Ok(Some((bytes, (pieces, None, unreadable))));
                }
                Some(BlobPiece::Held(held)) => held,
                None => return Ok(None),
            },
        };
        let bytes = held.take().map_err(&unreadable)?;
        Ok(Some((bytes, (pieces, Some(held), unreadable))))
    };
    stream::try_unfold((pieces, None, unreadable), taken)
}

async fn next<E>(
    pieces: &mut (impl Stream<Item = Result<BlobPiece, E>> + Unpin),
) -> Result<Option<BlobPiece>, E> {
    pieces.next().await.transpose()
}

/// Creates the error for a file or pipe with fewer bytes than expected.
fn ended() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "a file or pipe has fewer bytes than the blob")
}
