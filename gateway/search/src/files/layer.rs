//! Reads the files of a layer: a tar archive, plain or compressed.

use std::{
    cell::Cell,
    hash::{DefaultHasher, Hasher as _},
    io::{self, BufRead, BufReader, Read},
    rc::Rc,
};

use flate2::bufread::MultiGzDecoder;
use tar::{Archive, EntryType};
use tokio_util::sync::CancellationToken;

/// The first bytes of compressed archives.
const GZIP: &[u8] = &[0x1f, 0x8b];
const ZSTD: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];

/// The maximum number of bytes between the contents of two files. The `tar` crate holds long names
/// in memory, whatever their size.
const HEADERS_BYTES_MAX: u64 = 1 << 20;

/// The maximum number of bytes of all files of a layer. A file may have holes, which take no room
/// in the archive and as long to read as any other bytes.
const CONTENT_BYTES_MAX: u64 = 64 << 30;

/// The longest path, in bytes, as on Linux.
const PATH_BYTES_MAX: usize = 4096;

/// The bytes of a path for which a file counts as one. With a longer path it counts as several,
/// because all paths are in memory.
const COUNTED_PATH_BYTES: usize = 128;

/// The prefix of names that remove files of the layers below, and the one that removes all of a
/// directory (OCI image specification, layers).
const REMOVED: &str = ".wh.";
const ALL_REMOVED: &str = ".wh..wh..opq";

/// An entry of a layer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum LayerEntry {
    /// A file.
    File { path: String, content: FileFingerprint },
    /// The file or directory at this path is gone.
    Removed(String),
    /// Everything below this directory is gone. It ends with a slash, or is empty for the root.
    Emptied(String),
}

/// The size of a file, and a hash by which it is recognised.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FileFingerprint {
    pub(super) size: u64,
    pub(super) hash: u64,
}

impl LayerEntry {
    /// How many files the entry counts as.
    pub(super) fn count(&self) -> usize {
        let (Self::File { path, .. } | Self::Removed(path) | Self::Emptied(path)) = self;
        1 + path.len() / COUNTED_PATH_BYTES
    }
}

#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidLayer {
    #[error("it has too many files")]
    Long,
    #[error("its files have more than {CONTENT_BYTES_MAX} bytes")]
    Large,
    #[error("the comparison was cancelled")]
    Unwanted,
    #[error("it cannot be read")]
    Unreadable(#[from] io::Error),
}

/// Reads a layer with at most `files_max` files, until `stop` is cancelled.
pub(super) fn read(
    layer: impl Read,
    files_max: usize,
    stop: &CancellationToken,
) -> Result<Vec<LayerEntry>, InvalidLayer> {
    let mut layer = BufReader::with_capacity(64 << 10, layer);
    let start = layer.fill_buf()?;
    if start.starts_with(GZIP) {
        entries(MultiGzDecoder::new(layer), files_max, stop)
    } else if start.starts_with(ZSTD) {
        entries(zstd::Decoder::with_buffer(layer)?, files_max, stop)
    } else {
        entries(layer, files_max, stop)
    }
}

fn entries(
    archive: impl Read,
    files_max: usize,
    stop: &CancellationToken,
) -> Result<Vec<LayerEntry>, InvalidLayer> {
    let left = Rc::new(Cell::new(HEADERS_BYTES_MAX));
    let mut archive = Archive::new(LimitedReader { archive, left: Rc::clone(&left) });
    let (mut files, mut entries) = (archive.entries()?, Vec::new());
    let (mut content_left, mut files_left) = (CONTENT_BYTES_MAX, files_max);
    loop {
        // Directories count against no limit, and millions of them compress to a few bytes.
        if stop.is_cancelled() {
            return Err(InvalidLayer::Unwanted);
        }
        left.set(HEADERS_BYTES_MAX);
        let Some(file) = files.next() else { return Ok(entries) };
        let mut file = file?;
        left.set(u64::MAX);
        let kind = file.header().entry_type();
        let path = String::from_utf8_lossy(&file.path_bytes()).into_owned();
        let path = path.trim_start_matches("./").trim_matches('/').to_owned();
        if path.len() > PATH_BYTES_MAX {
            return Err(io::Error::from(io::ErrorKind::InvalidData).into());
        }
        let (directory, name) =
            path.rfind('/').map_or(("", path.as_str()), |end| path.split_at(end + 1));
        let entry = if name == ALL_REMOVED {
            LayerEntry::Emptied(directory.to_owned())
        } else if let Some(removed) = name.strip_prefix(REMOVED) {
            LayerEntry::Removed(format!("{directory}{removed}"))
        } else if matches!(kind, EntryType::Directory) {
            continue;
        } else {
            content_left = content_left.checked_sub(file.size()).ok_or(InvalidLayer::Large)?;
            let link = file.link_name_bytes().unwrap_or_default().into_owned();
            LayerEntry::File { content: content(&mut file, &link, stop)?, path }
        };
        files_left = files_left.checked_sub(entry.count()).ok_or(InvalidLayer::Long)?;
        entries.push(entry);
    }
}

/// Fails after some bytes.
struct LimitedReader<R> {
    archive: R,
    left: Rc<Cell<u64>>,
}

impl<R: Read> Read for LimitedReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let most =
            usize::try_from(self.left.get()).map_or(buffer.len(), |left| left.min(buffer.len()));
        if most == 0 && !buffer.is_empty() {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let bytes = self.archive.read(&mut buffer[..most])?;
        self.left.set(self.left.get() - bytes as u64);
        Ok(bytes)
    }
}

/// Hashes a file, and the place that it points to if it is a link. A hole is read without the
/// archive, whose end would otherwise signal that `stop` is cancelled.
fn content(
    file: &mut impl Read,
    link: &[u8],
    stop: &CancellationToken,
) -> Result<FileFingerprint, InvalidLayer> {
    let (mut hasher, mut size, mut buffer) = (DefaultHasher::new(), 0, [0; 16 << 10]);
    hasher.write(link);
    loop {
        if stop.is_cancelled() {
            return Err(InvalidLayer::Unwanted);
        }
        match file.read(&mut buffer)? {
            0 => return Ok(FileFingerprint { size, hash: hasher.finish() }),
            bytes => {
                hasher.write(&buffer[..bytes]);
                size += bytes as u64;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tar::Header;

    use super::*;

    /// Writes a number that is too large for octal digits.
    fn large(number: u64) -> [u8; 12] {
        let mut field = [0; 12];
        field[0] = 0x80;
        field[4..].copy_from_slice(&number.to_be_bytes());
        field
    }

    /// A file with one hole of this length.
    fn hole(length: u64) -> Header {
        let mut header = Header::new_gnu();
        header.set_path("hole").unwrap();
        header.set_size(0);
        header.set_entry_type(EntryType::GNUSparse);
        let gnu = header.as_gnu_mut().unwrap();
        (gnu.sparse[0].offset, gnu.realsize) = (large(length), large(length));
        gnu.sparse[0].numbytes = *b"00000000000\0";
        header.set_cksum();
        header
    }

    #[test]
    fn a_small_layer_with_a_hole_of_an_exabyte_is_refused_at_once() {
        let read = read(&hole(1 << 60).as_bytes()[..], 10, &CancellationToken::new());
        assert!(matches!(read, Err(InvalidLayer::Large)), "{read:?}");
    }

    #[test]
    fn nobody_reads_the_rest_of_a_hole_after_the_comparison() {
        let stop = CancellationToken::new();
        stop.cancel();
        let read = read(&hole(60 << 30).as_bytes()[..], 10, &stop);
        assert!(matches!(read, Err(InvalidLayer::Unwanted)), "{read:?}");
    }

    #[test]
    fn files_with_long_paths_count_as_several() {
        let mut layer = tar::Builder::new(Vec::new());
        for number in 0..4 {
            let (path, mut header) = (format!("{number}{}", "a".repeat(1000)), Header::new_gnu());
            header.set_size(0);
            layer.append_data(&mut header, path, &[][..]).unwrap();
        }
        let (layer, stop) = (layer.into_inner().unwrap(), CancellationToken::new());
        assert_eq!(read(&layer[..], 4 * 8, &stop).unwrap().len(), 4);
        assert!(matches!(read(&layer[..], 4 * 8 - 1, &stop), Err(InvalidLayer::Long)));
    }
}
