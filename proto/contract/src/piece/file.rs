//! Parts of files.

use std::{fs::File, io, os::fd::AsFd, sync::Arc};

use bytes::Bytes;
use rustix::{buffer::spare_capacity, io::pread};

use super::ended;

/// A part of a file that no longer changes.
#[derive(Debug, Clone)]
pub struct FilePart {
    /// The file.
    pub file: Arc<File>,
    /// The offset of the first byte.
    pub first: u64,
    /// The number of bytes.
    pub length: u64,
}

impl FilePart {
    /// Returns whether the first `most` bytes are known to be in the page cache. Files are
    /// read ahead in order, so the last of these bytes shows that.
    pub fn is_cached(&self, most: u64) -> bool {
        let Some(last) = self.length.min(most).checked_sub(1) else { return true };
        zot_os::current().is_cached(&self.file, self.first + last)
    }

    /// Removes and returns the first `most` bytes, or all if there are fewer.
    #[must_use]
    pub fn split_to(&mut self, most: u64) -> Self {
        let taken = Self { length: self.length.min(most), ..self.clone() };
        self.skip(taken.length);
        taken
    }

    /// Appends `next` if it follows directly in the same file. Returns whether it does.
    pub fn join(&mut self, next: &Self) -> bool {
        let follows = Arc::ptr_eq(&self.file, &next.file) && self.first + self.length == next.first;
        if follows {
            self.length += next.length;
        }
        follows
    }

    /// Reads the first bytes into the empty `memory`, up to its capacity. Waits for the disk if
    /// necessary.
    ///
    /// # Errors
    /// Returns `UnexpectedEof` if the file ends too early, and all other errors of reading.
    pub fn take(&mut self, memory: Vec<u8>) -> io::Result<Bytes> {
        let mut bytes = memory;
        let most = self.at_most(bytes.capacity());
        while bytes.len() < most {
            let at = self.first + bytes.len() as u64;
            match pread(&self.file, spare_capacity(&mut bytes), at) {
                Ok(0) => return Err(ended()),
                Ok(_) | Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        bytes.truncate(most);
        self.skip(bytes.len() as u64);
        Ok(bytes.into())
    }

    pub(super) fn send(&mut self, socket: impl AsFd, most: usize) -> io::Result<usize> {
        let most = self.at_most(most);
        match zot_os::current().send_file(socket.as_fd(), &self.file, self.first, most)? {
            0 if self.length > 0 => Err(ended()),
            sent => {
                self.skip(sent as u64);
                Ok(sent)
            }
        }
    }

    fn at_most(&self, most: usize) -> usize {
        usize::try_from(self.length).map_or(most, |length| length.min(most))
    }

    fn skip(&mut self, count: u64) {
        self.first += count;
        self.length -= count;
    }
}
