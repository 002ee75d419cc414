//! Lets `tests/fuzz` read generated archives.

use std::io::Cursor;

use crate::{ArchiveReader, ArchiveSource, list::blob_name};

/// Reads an archive as an import does. Returns whether it has the entries that its list names.
pub fn read(archive: &[u8]) -> bool {
    let source = ArchiveSource::of_pipe(Cursor::new(archive.to_vec()), "input".to_owned());
    let read = ArchiveReader::open(source, None).and_then(|mut reader| {
        reader.read_manifests()?;
        for blob in &reader.list.blobs {
            reader.entries.begin_entry(&blob_name(&blob.digest), blob.size)?;
            reader.entries.source.skip(blob.size)?;
            reader.entries.end_entry(blob.size)?;
        }
        reader.entries.end_archive()
    });
    read.is_ok()
}

#[cfg(test)]
mod tests {
    const ARCHIVE: &[u8] = include_bytes!("../../../../tests/fuzz/seeds/archives/format-1.tar");

    #[test]
    fn an_archive_of_format_1_is_read_and_no_beginning_of_it() {
        assert!(super::read(ARCHIVE));
        assert!((0..ARCHIVE.len()).step_by(97).all(|end| !super::read(&ARCHIVE[..end])));
    }
}
