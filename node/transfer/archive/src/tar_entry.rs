//! Tar headers. An archive has only regular files.

use std::io;

use tar::{Builder, EntryType, Header};

/// The size of a header, and the unit to which content is padded.
pub(crate) const BLOCK_BYTES: usize = 512;

/// The zeros that end a tar.
pub(crate) const END: [u8; 2 * BLOCK_BYTES] = [0; 2 * BLOCK_BYTES];

/// The longest name in a header. A longer one, such as that of a SHA-512 digest, takes another
/// header and a block.
const NAME_BYTES_MAX: usize = 100;

/// The facts of a header.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum TarHeader {
    /// A regular file.
    File { name: Vec<u8>, size: u64 },
    /// The next block has the name of the next header.
    LongName { size: usize },
    /// A link, a directory or a device, by its name.
    Other(Vec<u8>),
}

impl TarHeader {
    /// Reads a header. Returns nothing if the block is none.
    pub(crate) fn parse(block: &[u8; BLOCK_BYTES]) -> Option<Self> {
        let header = Header::from_byte_slice(block);
        let mut summed = header.clone();
        summed.set_cksum();
        if header.cksum().ok()? != summed.cksum().ok()? {
            return None;
        }
        let (name, size) = (header.path_bytes().into_owned(), header.entry_size().ok()?);
        Some(match (header.entry_type(), usize::try_from(size)) {
            (EntryType::Regular, _) => Self::File { name, size },
            (EntryType::GNULongName, Ok(size @ 1..=BLOCK_BYTES)) => Self::LongName { size },
            _ => Self::Other(name),
        })
    }
}

/// Returns the bytes before the content of a file.
pub(crate) fn header(name: &str, size: u64, changed_unix_s: u64) -> io::Result<Vec<u8>> {
    let mut header = Header::new_gnu();
    header.set_entry_type(EntryType::Regular);
    header.set_size(size);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(changed_unix_s);
    let mut builder = Builder::new(Vec::new());
    builder.append_data(&mut header, name, io::empty())?;
    Ok(builder.get_ref().clone())
}

/// Returns the zeros after content.
pub(crate) fn padding(size: u64) -> &'static [u8] {
    &END[..(size.next_multiple_of(BLOCK_BYTES as u64) - size) as usize]
}

/// Returns the bytes that a file takes in a tar.
pub(crate) fn entry_bytes(name: &str, size: u64) -> u64 {
    let blocks = if name.len() > NAME_BYTES_MAX { 3 } else { 1 };
    (blocks * BLOCK_BYTES + padding(size).len()) as u64 + size
}

/// Returns the bytes that these files take, with the end of the tar.
pub(crate) fn bytes_to_end(entries: impl Iterator<Item = (String, u64)>) -> u64 {
    entries.map(|(name, size)| entry_bytes(&name, size)).sum::<u64>() + END.len() as u64
}

#[cfg(test)]
mod tests {
    use zot_oci::{Digest, DigestAlgorithm};

    use super::*;
    use crate::list::blob_name;

    #[test]
    fn the_size_of_an_entry_is_known_for_every_algorithm() {
        for algorithm in DigestAlgorithm::ALL {
            let name = blob_name(&Digest::of(algorithm, b""));
            let header = header(&name, 513, 0).unwrap();
            assert_eq!(entry_bytes(&name, 513), header.len() as u64 + 1024, "{name}");
        }
    }

    #[test]
    fn a_header_holds_more_than_8_gib() {
        let mut block: [u8; BLOCK_BYTES] = header("a", 1 << 40, 0).unwrap().try_into().unwrap();
        let expected = TarHeader::File { name: b"a".to_vec(), size: 1 << 40 };
        assert_eq!(TarHeader::parse(&block), Some(expected));
        block[0] = b'b';
        assert_eq!(TarHeader::parse(&block), None);
    }
}
