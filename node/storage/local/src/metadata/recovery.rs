//! Opens a database, also after a crash: its last saved state plus the commits in the journal.

use std::collections::BTreeMap;

use ::redb::{
    Database, Durability, ReadableDatabase, ReadableTable, TableDefinition, TableError,
    WriteTransaction,
};
use zot_oci::{Digest, DigestAlgorithm};
use zot_ports::{Error, Result};

use super::{
    ROWS,
    file::DatabaseOpener,
    journal::{JournalEntry, MetadataJournal, first_seal},
    row,
    transactions::VERSION_KEY,
};

/// Connects the saved database with its journal. Releases without a journal ignore this table.
const JOURNAL: TableDefinition<'_, (), &[u8]> = TableDefinition::new("journal");

/// The entry of [`JOURNAL`].
struct JournalStart {
    /// The first seal of the journal.
    seal: Digest,
    /// The last version that a row had when the database was saved.
    version: u64,
}

/// Opens the database and its journal.
///
/// This takes about as long for a large database as for a small one, with one exception: after a
/// crash of a release without a journal, redb reads the whole file.
pub(super) fn open(source: &dyn DatabaseOpener) -> Result<(Database, MetadataJournal)> {
    let database = source.database()?;
    let saved = saved(&database)?;
    let (seal, version) = saved.map_or((None, 0), |saved| (Some(saved.seal), saved.version));
    let (journal, entries) = MetadataJournal::open(source.journal()?, seal)?;
    if !entries.is_empty() {
        tracing::debug!(
            commits = entries.len(),
            "the metadata store was not closed cleanly: restoring the latest commits from the journal"
        );
        write_again(&database, &entries, version)?;
    }
    Ok((database, journal))
}

fn saved(database: &Database) -> Result<Option<JournalStart>> {
    let reading = database.begin_read().map_err(Error::metadata("read"))?;
    let table = match reading.open_table(JOURNAL) {
        Ok(table) => table,
        Err(TableError::TableDoesNotExist(_)) => return Ok(None),
        Err(error) => return Err(Error::metadata("read")(error)),
    };
    let Some(found) = table.get(()).map_err(Error::metadata("read"))? else { return Ok(None) };
    let saved = found.value().split_last_chunk().and_then(|(seal, version)| {
        Some(JournalStart {
            seal: Digest::from_value(DigestAlgorithm::Sha256, seal)?,
            version: u64::from_le_bytes(*version),
        })
    });
    saved.map(Some).ok_or_else(|| {
        Error::damaged("the journal position in the metadata", "it has the wrong length")
    })
}

/// Applies the entries without saving the database, so that reads work with a full disk. Rows newer
/// than `version` stay: a release without a journal wrote them after a crash of this one.
fn write_again(database: &Database, entries: &[JournalEntry], version: u64) -> Result<()> {
    let latest: BTreeMap<&[u8], &Option<Vec<u8>>> = entries
        .iter()
        .flat_map(|entry| &entry.rows)
        .map(|row| (&row.key[..], &row.value))
        .collect();
    let mut writing = database.begin_write().map_err(Error::metadata("begin to write"))?;
    writing.set_durability(Durability::None).map_err(Error::metadata("begin to write"))?;
    {
        let mut rows = writing.open_table(ROWS).map_err(Error::metadata("open"))?;
        for (key, value) in latest {
            let there = rows
                .get(key)
                .map_err(Error::metadata("read"))?
                .map(|row| version_of(row.value()))
                .transpose()?;
            // No version is given out twice, whoever gave the last.
            let oldest = if key == VERSION_KEY {
                value.as_deref().map(version_of).transpose()?.unwrap_or_default()
            } else {
                version
            };
            if there.is_some_and(|there| there > oldest) {
                continue;
            }
            match value {
                Some(value) => rows.insert(key, &value[..]).map_err(Error::metadata("write"))?,
                None => rows.remove(key).map_err(Error::metadata("remove"))?,
            };
        }
    }
    writing.commit().map_err(Error::metadata("commit"))
}

fn version_of(stored: &[u8]) -> Result<u64> {
    row(stored).map(|row| row.version)
}

/// Commits a transaction together with everything that only the journal has, then empties the
/// journal. Afterwards the database opens quickly after a crash.
pub(super) fn save(mut writing: WriteTransaction, journal: &mut MetadataJournal) -> Result<()> {
    let first = first_seal();
    {
        let rows = writing.open_table(ROWS).map_err(Error::metadata("open"))?;
        let version = rows
            .get(VERSION_KEY)
            .map_err(Error::metadata("read"))?
            .map(|row| version_of(row.value()))
            .transpose()?;
        let saved = [first.value(), &version.unwrap_or_default().to_le_bytes()].concat();
        let mut table = writing.open_table(JOURNAL).map_err(Error::metadata("open"))?;
        table.insert((), &saved[..]).map_err(Error::metadata("write"))?;
    }
    // Without this, redb reads the whole file when it opens it after a crash.
    writing.set_quick_repair(true);
    writing.commit().map_err(Error::metadata("save"))?;
    journal.begin(first);
    Ok(())
}
