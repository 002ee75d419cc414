//! Segments of blobs, their keys, and the format of their files.
//!
//! The file of a blob with one segment has only the blob's bytes, because the digest is their
//! checksum. Any other segment is followed by the BLAKE3 digest of its key and its bytes, in hex.
//! So a file that has the content of another fails its verification.

use std::{
    fs::File,
    io::{self, Read as _},
    ops::RangeInclusive,
    path::Path,
};

use zot_contract::{SEGMENT_BYTES, segment_number};
use zot_oci::{ByteRange, Digest, DigestAlgorithm, DigestHasher};
use zot_ports::{Error, Result, blobs::PIECE_BYTES};

use super::remote::RemoteBlob;

/// The size of the checksum behind a segment.
const CHECKSUM_BYTES: u64 = 64;

/// The key of a file in the cache. That of a whole blob is a digest of its store's name and its
/// address. In the key of a segment, its number replaces the last bytes of that digest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct SegmentKey([u64; 4]);

impl SegmentKey {
    /// Returns the key of a whole blob.
    pub(super) fn of_blob(store: &str, address: &str) -> Self {
        Self::of_digest(&Digest::sha256(format!("{store}\n{address}").as_bytes()))
    }

    /// Parses the name of a file.
    pub(super) fn parse(hex: &str) -> Option<Self> {
        format!("sha256:{hex}").parse().ok().as_ref().map(Self::of_digest)
    }

    fn of_digest(digest: &Digest) -> Self {
        let (words, _) = digest.value().as_chunks::<8>();
        Self(std::array::from_fn(|index| u64::from_be_bytes(words[index])))
    }

    /// Returns the name of its file.
    pub(super) fn hex(self) -> String {
        let [first, second, third, last] = self.0;
        format!("{first:016x}{second:016x}{third:016x}{last:016x}")
    }

    /// Returns all keys that the blob and its segments may have.
    pub(super) fn of_same_blob(self) -> RangeInclusive<Self> {
        self.numbered(0)..=self.numbered(u64::MAX)
    }

    fn numbered(mut self, number: u64) -> Self {
        self.0[3] = number;
        self
    }
}

/// The part of a blob that one file of the cache has.
#[derive(Debug, Clone)]
pub(super) struct BlobSegment {
    pub(super) key: SegmentKey,
    pub(super) blob: RemoteBlob,
    /// Its bytes in the blob.
    pub(super) span: ByteRange,
}

impl BlobSegment {
    /// Returns the segment in which `range` begins. `key` is that of the whole blob.
    pub(super) fn containing(key: SegmentKey, blob: &RemoteBlob, range: ByteRange) -> Self {
        let number = segment_number(range);
        let first = number * SEGMENT_BYTES;
        let last = blob.size.min(first + SEGMENT_BYTES).saturating_sub(1);
        let key = if blob.size > SEGMENT_BYTES { key.numbered(number) } else { key };
        Self { key, blob: blob.clone(), span: ByteRange::new(first, last).unwrap_or(range) }
    }

    /// Returns whether it has all bytes of its blob.
    pub(super) fn is_whole(&self) -> bool {
        self.span.length() == self.blob.size
    }

    /// Returns the size of its file.
    pub(super) fn file_bytes(&self) -> u64 {
        self.span.length() + if self.is_whole() { 0 } else { CHECKSUM_BYTES }
    }

    /// Converts a range of the blob, which lies in this segment, to a range of its file.
    pub(super) fn in_file(&self, range: ByteRange) -> ByteRange {
        let start = self.span.first();
        ByteRange::new(range.first() - start, range.last() - start).unwrap_or(range)
    }

    /// Returns a hasher for its checksum.
    pub(super) fn hasher(&self) -> DigestHasher {
        if self.is_whole() {
            return DigestHasher::new(self.blob.at.key.digest().algorithm());
        }
        let mut hasher = DigestHasher::new(DigestAlgorithm::Blake3);
        hasher.update(self.key.hex().as_bytes());
        hasher
    }

    /// Compares its file with its checksum. Waits for the disk.
    pub(super) fn verify(&self, path: &Path) -> Result<()> {
        if self.matches_checksum(path).map_err(Error::file("read", path))? {
            Ok(())
        } else {
            let cause = "its checksum is wrong, or from an earlier release";
            Err(Error::damaged(format!("file `{}`", path.display()), cause))
        }
    }

    fn matches_checksum(&self, path: &Path) -> io::Result<bool> {
        let mut file = File::open(path)?;
        let mut hasher = self.hasher();
        let mut left = self.span.length() as usize;
        let mut buffer = vec![0; left.min(PIECE_BYTES)];
        while left > 0 {
            let piece = &mut buffer[..left.min(PIECE_BYTES)];
            file.read_exact(piece)?;
            hasher.update(piece);
            left -= piece.len();
        }
        if self.is_whole() {
            return Ok(hasher.finish() == *self.blob.at.key.digest());
        }
        let mut checksum = [0; CHECKSUM_BYTES as usize];
        file.read_exact(&mut checksum)?;
        Ok(hasher.finish().hex().as_bytes() == checksum)
    }
}
