//! Applies transactions to the table of rows.

use ::redb::{ReadableTable, Table, WriteTransaction};
use zot_ports::{
    Error, Result,
    metadata::{RowChange, RowCondition, RowWrite},
};

use super::{
    ROWS,
    journal::{JournalEntry, StoredRow},
    row,
};
use crate::metadata::{CommitOutcome, Transaction};

/// The key of the last version, which keeps versions unique after a restart. No
/// [`crate::metadata::RowKey`] has this encoding.
pub(super) const VERSION_KEY: &[u8] = &[u8::MAX];

type Rows<'a> = Table<'a, &'static [u8], &'static [u8]>;

/// Writes the rows of transactions and records them for the journal.
pub(super) struct RowWriter<'a> {
    rows: Rows<'a>,
    written: JournalEntry,
    /// The last version that a row received.
    version: &'a mut u64,
}

/// Applies transactions in order. Returns the outcome of each, and all rows that they wrote.
pub(super) fn apply<'a>(
    writing: &WriteTransaction,
    version: &mut u64,
    transactions: impl Iterator<Item = &'a Transaction>,
) -> Result<(Vec<CommitOutcome>, JournalEntry)> {
    let rows = writing.open_table(ROWS).map_err(Error::metadata("open"))?;
    let stored = rows
        .get(VERSION_KEY)
        .map_err(Error::metadata("read"))?
        .map(|value| row(value.value()))
        .transpose()?;
    *version = (*version).max(stored.map_or(0, |row| row.version));
    let mut writer = RowWriter { rows, written: JournalEntry::default(), version };
    let outcomes =
        transactions.map(|transaction| writer.apply(transaction)).collect::<Result<_>>()?;
    if !writer.written.rows.is_empty() {
        let version = writer.version.to_le_bytes().to_vec();
        writer.write(VERSION_KEY.to_vec(), Some(version))?;
    }
    Ok((outcomes, writer.written))
}

impl RowWriter<'_> {
    fn apply(&mut self, transaction: &Transaction) -> Result<CommitOutcome> {
        let keys: Vec<Vec<u8>> =
            transaction.changes.iter().map(|change| change.key.encode()).collect();
        for (change, key) in transaction.changes.iter().zip(&keys) {
            if !self.is_as_expected(change, key)? {
                return Ok(CommitOutcome::Conflict);
            }
        }
        for (change, key) in transaction.changes.iter().zip(keys) {
            let value = match &change.write {
                RowWrite::Put(value) => {
                    *self.version += 1;
                    Some([&self.version.to_le_bytes(), value.as_ref()].concat())
                }
                RowWrite::Delete => None,
            };
            self.write(key, value)?;
        }
        Ok(CommitOutcome::Committed)
    }

    fn is_as_expected(&self, change: &RowChange, key: &[u8]) -> Result<bool> {
        if change.expect == RowCondition::Anything {
            return Ok(true);
        }
        let stored = self.rows.get(key).map_err(Error::metadata("read"))?;
        let version = stored.map(|value| row(value.value())).transpose()?.map(|row| row.version);
        Ok(change.expect.holds(version))
    }

    fn write(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) -> Result<()> {
        match &value {
            Some(value) => {
                self.rows.insert(&key[..], &value[..]).map_err(Error::metadata("write"))?
            }
            None => self.rows.remove(&key[..]).map_err(Error::metadata("remove"))?,
        };
        self.written.rows.push(StoredRow { key, value });
        Ok(())
    }
}
