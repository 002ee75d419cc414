//! Reads an archive, and validates each entry against the list.
//!
//! No name in an archive ever becomes a path. An entry has exactly the name and size that the list
//! gives to its place, or the archive is refused.

use std::{collections::HashMap, path::Path};

use bytes::Bytes;
use zot_oci::Digest;

use crate::{
    ArchiveError, ArchiveList, ArchiveSource, ListVerifyingKey, Result,
    list::{LAYOUT_NAMES, LIST_BYTES_MAX, LIST_NAME, ListedFile, SIGNATURE_NAME, blob_name},
    tar_entry::{BLOCK_BYTES, END, TarHeader, bytes_to_end, padding},
};

/// The largest signature, as text.
const SIGNATURE_BYTES_MAX: u64 = 4096;

/// An archive whose list is read.
#[derive(Debug)]
pub struct ArchiveReader {
    pub(crate) list: ArchiveList,
    pub(crate) is_signed: bool,
    pub(crate) entries: EntryReader,
}

/// The entries of an archive, one after the other.
#[derive(Debug)]
pub(crate) struct EntryReader {
    pub(crate) source: ArchiveSource,
    /// A header that was read ahead, with its position.
    ahead: Option<(u64, Option<TarHeader>)>,
}

impl ArchiveReader {
    /// Reads the list of an archive. With `key`, the list must be signed by it.
    ///
    /// # Errors
    /// The archive does not come from `zot export`, is cut off, or lacks the signature.
    pub fn open(mut source: ArchiveSource, key: Option<&ListVerifyingKey>) -> Result<Self> {
        let block = first_block(&mut source)?;
        Self::after_block(source, &block, key)
    }

    fn after_block(
        source: ArchiveSource,
        block: &[u8],
        key: Option<&ListVerifyingKey>,
    ) -> Result<Self> {
        let place = source.place_since(0);
        let size = match block.try_into().ok().and_then(TarHeader::parse) {
            Some(TarHeader::File { name, size })
                if name == LIST_NAME.as_bytes() && size <= LIST_BYTES_MAX =>
            {
                size
            }
            _ => return Err(foreign(&place, block)),
        };
        let mut entries = EntryReader { source, ahead: None };
        let list = entries.content(size)?;
        let signature = entries.signature()?;
        if let Some(key) = key {
            key.verify(&list, signature.as_deref(), &place)?;
        }
        let list = ArchiveList::parse(&list, &place)?;
        let position = entries.ahead.as_ref().map_or(entries.source.position(), |(at, _)| *at);
        entries.source.check_size(position + bytes_to_end(list.entries()))?;
        Ok(Self { list, is_signed: signature.is_some(), entries })
    }

    /// Reads the list of a whole archive, or a list that was saved alone.
    ///
    /// # Errors
    /// The file is neither, or the archive is cut off: the other side did not get all of it.
    pub fn list_in(path: &Path) -> Result<ArchiveList> {
        let mut source = ArchiveSource::open(&[path.to_owned()])?;
        let mut bytes = first_block(&mut source)?;
        if !begins_as_list(&bytes) {
            return Ok(Self::after_block(source, &bytes, None)?.list);
        }
        source.read_up_to(LIST_BYTES_MAX, &mut bytes)?;
        ArchiveList::parse(&bytes, &source.place_since(0))
    }

    /// Reads and checks everything before the first blob. Returns the bytes of the manifests.
    pub(crate) fn read_manifests(&mut self) -> Result<HashMap<Digest, Bytes>> {
        for (name, file) in LAYOUT_NAMES.into_iter().zip(self.list.layout) {
            self.entries.read_checked(name, file)?;
        }
        let read = |file: ListedFile| {
            Ok((file.digest, self.entries.read_checked(&blob_name(&file.digest), file)?.into()))
        };
        self.list.manifest_files().into_iter().map(read).collect()
    }
}

/// Returns whether a file is a list that was saved alone.
pub(crate) fn is_list(path: &Path) -> bool {
    let source = ArchiveSource::open(&[path.to_owned()]);
    let block = source.and_then(|mut source| first_block(&mut source));
    block.is_ok_and(|block| begins_as_list(&block)) && ArchiveReader::list_in(path).is_ok()
}

fn begins_as_list(block: &[u8]) -> bool {
    block.trim_ascii_start().starts_with(b"{")
}

fn first_block(source: &mut ArchiveSource) -> Result<Vec<u8>> {
    let mut block = Vec::new();
    source.read_up_to(BLOCK_BYTES as u64, &mut block)?;
    Ok(block)
}

/// Returns the error for a file that does not begin with a list.
fn foreign(place: &str, block: &[u8]) -> ArchiveError {
    ArchiveError::Refused(match block {
        [] => format!("{place} is empty"),
        [0x1f, 0x8b, ..] | [0x28, 0xb5, 0x2f, 0xfd, ..] | [0xfd, b'7', b'z', b'X', b'Z', ..] => {
            format!(
                "{place} is compressed: unpack it into a pipe, as in `zcat FILE | zot import …`"
            )
        }
        _ => format!(
            "{place} does not begin as an archive of `zot export` does. Parts must keep their names and their order; \
             push archives from other tools with `skopeo copy`"
        ),
    })
}

impl EntryReader {
    /// Reads the next header. Returns its position too.
    fn header(&mut self) -> Result<(u64, Option<TarHeader>)> {
        if let Some(ahead) = self.ahead.take() {
            return Ok(ahead);
        }
        let position = self.source.position();
        let header = match self.block()? {
            Some(TarHeader::LongName { size }) => {
                let mut name = self.content(size as u64)?;
                name.pop_if(|last| *last == 0);
                match self.block()? {
                    Some(TarHeader::File { size, .. }) => Some(TarHeader::File { name, size }),
                    _ => Some(TarHeader::Other(name)),
                }
            }
            header => header,
        };
        Ok((position, header))
    }

    fn block(&mut self) -> Result<Option<TarHeader>> {
        let block = self.source.read(BLOCK_BYTES as u64)?;
        Ok(block.as_slice().try_into().ok().and_then(TarHeader::parse))
    }

    fn content(&mut self, size: u64) -> Result<Vec<u8>> {
        let bytes = self.source.read(size)?;
        self.end_entry(size).map(|()| bytes)
    }

    /// Reads the signature, if it comes next.
    fn signature(&mut self) -> Result<Option<Vec<u8>>> {
        match self.header()? {
            (_, Some(TarHeader::File { name, size }))
                if name == SIGNATURE_NAME.as_bytes() && size <= SIGNATURE_BYTES_MAX =>
            {
                self.content(size).map(Some)
            }
            other => {
                self.ahead = Some(other);
                Ok(None)
            }
        }
    }

    /// Reads the header of the next entry, which must be this file.
    pub(crate) fn begin_entry(&mut self, expected: &str, expected_size: u64) -> Result<()> {
        let (position, header) = self.header()?;
        let found = match header {
            Some(TarHeader::File { name, size }) if name == expected.as_bytes() => {
                if size == expected_size {
                    return Ok(());
                }
                format!("{size} bytes instead of {expected_size}")
            }
            Some(TarHeader::File { name, .. }) => format!("the file `{}`", name.escape_ascii()),
            Some(TarHeader::Other(name)) => {
                format!("`{}`, which is not a regular file,", name.escape_ascii())
            }
            Some(TarHeader::LongName { .. }) | None => "other bytes".to_owned(),
        };
        Err(self.damaged(position, format!("it has {found} where its list names `{expected}`")))
    }

    /// Skips the zeros after the content of an entry.
    pub(crate) fn end_entry(&mut self, size: u64) -> Result<()> {
        self.source.skip(padding(size).len() as u64)
    }

    fn read_checked(&mut self, name: &str, file: ListedFile) -> Result<Vec<u8>> {
        if file.size > LIST_BYTES_MAX {
            return Err(crate::list::too_large());
        }
        self.begin_entry(name, file.size)?;
        let position = self.source.position();
        let bytes = self.content(file.size)?;
        if Digest::of(file.digest.algorithm(), &bytes) != file.digest {
            return Err(self.damaged(
                position,
                format!("`{name}` does not match the digest in the archive's list"),
            ));
        }
        Ok(bytes)
    }

    /// Reads the end of the tar. Other tools would read entries that the list does not cover.
    pub(crate) fn end_archive(&mut self) -> Result<()> {
        let position = self.source.position();
        if self.source.read(END.len() as u64)? != END {
            return Err(self.damaged(position, "it has more than its list names".to_owned()));
        }
        Ok(())
    }

    fn damaged(&self, position: u64, reason: String) -> ArchiveError {
        ArchiveError::Damaged { place: self.source.place_since(position), reason }
    }
}
