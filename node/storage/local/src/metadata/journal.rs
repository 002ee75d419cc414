//! The journal: the commits since the database was last saved.
//!
//! One short write to the journal makes a commit durable. Saving the database takes two syncs and
//! many more bytes, so many commits share one save. After a crash, the database has its last saved
//! state, and the store applies the entries of the journal to it.
//!
//! An entry consists of its length, its seal and its rows. The seal is the SHA-256 of the previous
//! seal and the rows. The first seal is a random value that the saved database has too. So reading
//! stops at the first entry that is torn, older than the database or from another database.

use std::io;

use ::redb::StorageBackend;
use prost::Message;
use zot_oci::{Digest, DigestAlgorithm, DigestHasher};
use zot_ports::{Error, Result};

/// The most bytes in the journal: about 400 small pushes, which are applied within some hundredths
/// of a second after a crash.
pub(super) const JOURNAL_BYTES_MAX: u64 = 512 << 10;

/// The size of the length and the seal before an entry's rows, in bytes.
const HEAD_BYTES: usize = size_of::<u32>() + 32;

/// The rows that one commit wrote.
#[derive(Clone, PartialEq, Message)]
pub(super) struct JournalEntry {
    #[prost(message, repeated, tag = "1")]
    pub(super) rows: Vec<StoredRow>,
}

/// A row as the database stores it.
#[derive(Clone, PartialEq, Message)]
pub(super) struct StoredRow {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) key: Vec<u8>,
    /// `None` if the row was removed.
    #[prost(bytes = "vec", optional, tag = "2")]
    pub(super) value: Option<Vec<u8>>,
}

/// An open journal.
#[derive(Debug)]
pub(super) struct MetadataJournal {
    file: Box<dyn StorageBackend>,
    /// The offset of the next entry.
    end: u64,
    /// The seal before the next entry. If there is none, the database must be saved before the next
    /// commit.
    seal: Option<Digest>,
}

impl MetadataJournal {
    /// Opens the journal of a database that was saved with the seal `first`. Returns the commits
    /// since then.
    pub(super) fn open(
        file: Box<dyn StorageBackend>,
        first: Option<Digest>,
    ) -> Result<(Self, Vec<JournalEntry>)> {
        let mut journal = Self { file, end: 0, seal: first };
        let bytes = journal.bytes().map_err(Error::metadata("read the journal of"))?;
        let (mut rest, mut entries) = (&bytes[..], Vec::new());
        while let Some((seal, rows)) = journal.seal.as_ref().and_then(|last| next(rest, last)) {
            entries.push(
                JournalEntry::decode(rows)
                    .map_err(|error| Error::damaged("the journal of the metadata", error))?,
            );
            rest = &rest[HEAD_BYTES + rows.len()..];
            journal.seal = Some(seal);
        }
        journal.end = (bytes.len() - rest.len()) as u64;
        Ok((journal, entries))
    }

    fn bytes(&self) -> io::Result<Vec<u8>> {
        let length = self.file.len()?.min(JOURNAL_BYTES_MAX);
        let mut bytes = vec![0; usize::try_from(length).map_err(io::Error::other)?];
        self.file.read(0, &mut bytes)?;
        Ok(bytes)
    }

    /// Returns the size of all entries in bytes.
    pub(super) fn len(&self) -> u64 {
        self.end
    }

    /// Appends an entry and syncs it. Returns false if the journal is full; the database must be
    /// saved then.
    pub(super) fn append(&mut self, entry: &JournalEntry) -> io::Result<bool> {
        let Some(last) = &self.seal else { return Ok(false) };
        let rows = entry.encode_to_vec();
        let end = self.end + (HEAD_BYTES + rows.len()) as u64;
        let Some(length) = u32::try_from(rows.len()).ok().filter(|_| end <= JOURNAL_BYTES_MAX)
        else {
            return Ok(false);
        };
        let seal = sealed(last, &rows);
        self.file.write(self.end, &[&length.to_le_bytes(), seal.value(), &rows].concat())?;
        self.file.sync_data()?;
        (self.end, self.seal) = (end, Some(seal));
        Ok(true)
    }

    /// Empties the journal after the database was saved with the seal `first`.
    pub(super) fn begin(&mut self, first: Digest) {
        (self.end, self.seal) = (0, Some(first));
    }
}

/// Creates a seal that no other journal has.
pub(super) fn first_seal() -> Digest {
    Digest::sha256(uuid::Uuid::new_v4().as_bytes())
}

fn sealed(last: &Digest, rows: &[u8]) -> Digest {
    let mut hasher = DigestHasher::new(DigestAlgorithm::Sha256);
    hasher.update(last.value());
    hasher.update(rows);
    hasher.finish()
}

/// Returns the seal and the rows of the entry at the start of `bytes`, if it follows the entry with
/// the seal `last`.
fn next<'a>(bytes: &'a [u8], last: &Digest) -> Option<(Digest, &'a [u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (found, rest) = rest.split_at_checked(HEAD_BYTES - length.len())?;
    let rows = rest.get(..usize::try_from(u32::from_le_bytes(*length)).ok()?)?;
    let seal = sealed(last, rows);
    (seal.value() == found).then_some((seal, rows))
}
