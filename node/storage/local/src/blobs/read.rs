//! Reads files in pieces. A piece that is in the page cache stays there and is sent without a copy.
//! Otherwise a thread that may block reads it from disk into memory.

use std::{
    fs::File,
    io,
    num::NonZeroU64,
    path::{Path, PathBuf},
    sync::Arc,
};

use futures::{StreamExt, stream};
use zot_contract::{BlobPiece, FilePart, HELD_BYTES_MAX, KernelBytes};
use zot_oci::ByteRange;
use zot_ports::{
    Error, Result,
    blobs::{PIECE_BYTES, in_memory},
    blocking,
};

use crate::blobs::{Opened, Pieces};

/// Below this size, reading is faster than a separate call to send the piece.
const HELD_BYTES_MIN: u64 = 32 * 1024;

/// A file that is being read.
struct BlobFileReader {
    left: FilePart,
    path: PathBuf,
}

/// Reads `range` of the file at `path`, which must have `size` bytes. The first piece is ready when
/// this returns.
pub async fn read(path: PathBuf, size: u64, range: ByteRange) -> Result<Opened> {
    let (first, rest) = match BlobFileReader::open_cached(&path, size, range) {
        Some(mut reading) => (reading.held(), reading),
        None => {
            let memory = memory(range.length());
            blocking(move || {
                let mut reading = BlobFileReader::open(path, size, range)?;
                let first =
                    if reading.is_held() { reading.held() } else { reading.piece(memory)? };
                Ok((first, reading))
            })
            .await?
        }
    };
    let first = stream::iter([Ok(first)]);
    Ok(if rest.left.length == 0 { first.boxed() } else { first.chain(pieces(rest)).boxed() })
}

/// Reads all of a file, which must have `size` bytes, without taking room in the page cache from
/// files that clients read.
pub(super) async fn read_aside(path: PathBuf, size: u64) -> Result<Opened> {
    let reading = blocking(move || {
        let file = File::open(&path).map_err(Error::stored_file("open", &path))?;
        // Otherwise the kernel reads ahead, and it would look as if others had read the next bytes.
        zot_os::current().disable_readahead(&file);
        let whole = ByteRange::full(size).ok_or_else(|| {
            Error::damaged(format!("file `{}`", path.display()), "it should have bytes")
        })?;
        BlobFileReader::of(file, path, size, whole)
    });
    let pieces = stream::try_unfold(reading.await?, |mut reading| async {
        if reading.left.length == 0 {
            return Ok(None);
        }
        let memory = memory(reading.left.length);
        let next = blocking(move || {
            let piece = reading.piece_aside(memory)?;
            Ok((piece, reading))
        });
        next.await.map(Some)
    });
    Ok(pieces.boxed())
}

/// Reads all of `file`, from its start.
pub(super) fn entire_file(file: File, path: &Path) -> Result<Pieces> {
    let length = file.metadata().map_err(Error::file("stat", path))?.len();
    let left = FilePart { file: Arc::new(file), first: 0, length };
    Ok(in_memory(pieces(BlobFileReader { left, path: path.to_owned() }).boxed()))
}

fn pieces(reading: BlobFileReader) -> impl futures::Stream<Item = Result<BlobPiece>> + Send {
    stream::try_unfold(reading, |mut reading| async {
        if reading.left.length == 0 {
            return Ok(None);
        }
        if reading.is_held() {
            return Ok(Some((reading.held(), reading)));
        }
        let memory = memory(reading.left.length);
        if reading.left.is_cached(memory.capacity() as u64) {
            return reading.piece(memory).map(|piece| Some((piece, reading)));
        }
        let next = blocking(move || {
            let piece = reading.piece(memory)?;
            Ok((piece, reading))
        });
        next.await.map(Some)
    })
}

/// Allocates memory for the next piece. Call it on the asynchronous threads, which free the memory:
/// there are few of them, whereas each of the many blocking threads would hold on to some.
fn memory(left: u64) -> Vec<u8> {
    Vec::with_capacity(left.min(PIECE_BYTES as u64) as usize)
}

impl BlobFileReader {
    /// Opens a file if the kernel has its name and the next piece in memory. Nothing means that it
    /// may have to read from disk.
    fn open_cached(path: &Path, size: u64, range: ByteRange) -> Option<Self> {
        let file = zot_os::current().open_cached(path)?;
        let reading = Self::of(file, path.to_owned(), size, range).ok()?;
        reading.is_held().then_some(reading)
    }

    fn open(path: PathBuf, size: u64, range: ByteRange) -> Result<Self> {
        let file = File::open(&path).map_err(Error::stored_file("open", &path))?;
        Self::of(file, path, size, range)
    }

    fn of(file: File, path: PathBuf, size: u64, range: ByteRange) -> Result<Self> {
        let found = file.metadata().map_err(Error::file("stat", &path))?.len();
        if found != size {
            return Err(Error::damaged(
                format!("file `{}`", path.display()),
                format!("it has {found} bytes, {size} were stored"),
            ));
        }
        Ok(Self {
            left: FilePart { file: Arc::new(file), first: range.first(), length: range.length() },
            path,
        })
    }

    /// Whether the next piece is in the page cache and large enough for a call of its own.
    fn is_held(&self) -> bool {
        self.left.length >= HELD_BYTES_MIN && self.left.is_cached(HELD_BYTES_MAX as u64)
    }

    /// Returns the next piece as a part of the file.
    fn held(&mut self) -> BlobPiece {
        BlobPiece::Held(KernelBytes::File(self.left.split_to(HELD_BYTES_MAX as u64)))
    }

    /// Like [`BlobFileReader::piece`], but the page cache is as before.
    fn piece_aside(&mut self, memory: Vec<u8>) -> Result<BlobPiece> {
        let (first, length) = (self.left.first, memory.capacity() as u64);
        let was_cached = self.left.is_cached(length);
        let piece = self.piece(memory)?;
        if !was_cached {
            zot_os::current().evict(&self.left.file, first, NonZeroU64::new(length));
        }
        Ok(piece)
    }

    /// Reads the next piece into `memory`, up to its capacity. Fails if the file ends early.
    fn piece(&mut self, memory: Vec<u8>) -> Result<BlobPiece> {
        let read = self.left.take(memory);
        read.map(BlobPiece::from).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => {
                Error::damaged(format!("file `{}`", self.path.display()), "it ends before its size")
            }
            _ => Error::file("read", &self.path)(error),
        })
    }
}
