//! Typed access to rows. A [`Table`] pairs a kind of key with its value; `zot_storage::tables`
//! declares all of them.

use std::{collections::HashMap, fmt, marker::PhantomData, ops::Deref};

use bytes::Bytes;
use futures::{FutureExt, future::BoxFuture};
use prost::Message;
use zot_contract::BoxError;

use super::{
    CommitOutcome, MetadataStore, RangeEntry, RangeReader, Row, RowChange, RowCondition, RowKey,
    RowSource, RowWrite, Transaction, retry_conflicts,
};
use crate::{Error, Result};

/// The most rows in one read or write that may be split.
const BATCH_ROWS: usize = 1000;

/// A kind of rows.
pub trait Table: 'static {
    /// The parts of a key.
    type Id: Send;
    /// The value of a row.
    type Value: RowValue;

    /// Returns the parts of a key, if it is one of this table.
    fn id(key: &RowKey) -> Option<Self::Id>;
}

/// A table whose rows every module may write.
pub trait Writable: Table {}

/// The encoding of a row's value.
pub trait RowValue: Sized + Send + Sync {
    /// Encodes the value.
    fn to_row(&self) -> Bytes;

    /// Decodes a value.
    fn from_row(bytes: Bytes) -> std::result::Result<Self, BoxError>;
}

impl<M: Message + Default> RowValue for M {
    fn to_row(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    fn from_row(bytes: Bytes) -> std::result::Result<Self, BoxError> {
        Ok(M::decode(bytes)?)
    }
}

/// A value that is stored as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RawValue(pub Bytes);

impl RowValue for RawValue {
    fn to_row(&self) -> Bytes {
        self.0.clone()
    }

    fn from_row(bytes: Bytes) -> std::result::Result<Self, BoxError> {
        Ok(Self(bytes))
    }
}

/// The key of a row of the table `T`.
pub struct TableKey<T> {
    /// The key without its type.
    pub raw: RowKey,
    table: PhantomData<fn() -> T>,
}

impl<T: Table> TableKey<T> {
    /// Creates a key. Only the declaration of a table does so.
    pub fn new(raw: RowKey) -> Self {
        Self { raw, table: PhantomData }
    }

    /// Decodes the row of this key.
    pub fn decode(self, row: Row) -> Result<TableRow<T>> {
        let value = T::Value::from_row(row.value)
            .map_err(|error| Error::damaged(format!("row of {self:?}"), error))?;
        Ok(TableRow { key: self, value, version: row.version })
    }
}

impl<T: Writable> TableKey<T> {
    /// Writes the row, whatever it has now.
    pub fn put(self, value: &T::Value) -> RowChange {
        self.put_if(RowCondition::Anything, value)
    }

    /// Writes the row, which has to be absent.
    pub fn create(self, value: &T::Value) -> RowChange {
        self.put_if(RowCondition::Absent, value)
    }

    /// Writes the row under a condition.
    pub fn put_if(self, expect: RowCondition, value: &T::Value) -> RowChange {
        RowChange { key: self.raw, expect, write: RowWrite::Put(value.to_row()) }
    }

    /// Deletes the row if it exists.
    pub fn delete(self) -> RowChange {
        self.delete_if(RowCondition::Anything)
    }

    /// Changes nothing, and makes its transaction conflict if the row exists.
    pub fn expect_absent(self) -> RowChange {
        self.delete_if(RowCondition::Absent)
    }

    /// Deletes the row under a condition.
    pub fn delete_if(self, expect: RowCondition) -> RowChange {
        RowChange { key: self.raw, expect, write: RowWrite::Delete }
    }
}

impl<T> Clone for TableKey<T> {
    fn clone(&self) -> Self {
        Self { raw: self.raw.clone(), table: PhantomData }
    }
}

impl<T> fmt::Debug for TableKey<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.raw.fmt(f)
    }
}

/// A row of the table `T`, as it was read.
pub struct TableRow<T: Table> {
    /// Its key.
    pub key: TableKey<T>,
    /// Its value.
    pub value: T::Value,
    /// Changes with each write of the row.
    pub version: u64,
}

impl<T: Writable> TableRow<T> {
    /// Writes the row, unless it has changed since it was read.
    pub fn replace(&self, value: &T::Value) -> RowChange {
        self.key.clone().put_if(RowCondition::Version(self.version), value)
    }

    /// Deletes the row, unless it has changed since it was read.
    pub fn delete(&self) -> RowChange {
        self.key.clone().delete_if(RowCondition::Version(self.version))
    }
}

impl<T: Table> Deref for TableRow<T> {
    type Target = T::Value;

    fn deref(&self) -> &T::Value {
        &self.value
    }
}

/// Some rows of the table `T`.
pub struct TableRange<T>(RowSource, PhantomData<fn() -> T>);

impl<T> TableRange<T> {
    /// Creates a range. Only the declaration of a table does so.
    pub fn new(source: impl Into<RowSource>) -> Self {
        Self(source.into(), PhantomData)
    }
}

/// Reads a range of a table. It skips keys that this release cannot parse.
pub struct TableReader<'a, E, T> {
    reader: RangeReader<'a, E>,
    decode: fn(E) -> Result<Option<T>>,
}

impl<E: RangeEntry, T> TableReader<'_, E, T> {
    /// Returns the next entry, or `None` at the end of the range.
    pub async fn next(&mut self) -> Result<Option<T>> {
        while let Some(entry) = self.reader.next().await? {
            if let Some(entry) = (self.decode)(entry)? {
                return Ok(Some(entry));
            }
        }
        Ok(None)
    }

    /// Requests the next result page. It is empty at the end of the range.
    pub async fn page(&mut self) -> Result<Vec<T>> {
        let page = self.reader.next_page().await?.into_iter().flatten();
        page.filter_map(|entry| (self.decode)(entry).transpose()).collect()
    }

    /// Returns all remaining entries.
    pub async fn all(mut self) -> Result<Vec<T>> {
        let mut all = Vec::new();
        while let Some(entry) = self.next().await? {
            all.push(entry);
        }
        Ok(all)
    }
}

/// Rows of several tables that were read in one request, as far as they exist.
#[derive(Debug, Default)]
pub struct RowSet(HashMap<RowKey, Row>);

impl RowSet {
    /// Returns a row.
    pub fn get<T: Table>(&self, key: TableKey<T>) -> Result<Option<TableRow<T>>> {
        self.0.get(&key.raw).map(|row| key.decode(row.clone())).transpose()
    }

    /// Whether a row exists, even if it is damaged.
    pub fn contains<T>(&self, key: TableKey<T>) -> bool {
        self.0.contains_key(&key.raw)
    }

    /// The condition that a row is still as it was read.
    pub fn unchanged(&self, key: &RowKey) -> RowCondition {
        RowCondition::unchanged(self.0.get(key).map(|row| row.version))
    }
}

impl dyn MetadataStore + '_ {
    /// Reads a row with its version.
    pub async fn read<T: Table>(&self, key: TableKey<T>) -> Result<Option<TableRow<T>>> {
        self.get(&key.raw).await?.map(|row| key.decode(row)).transpose()
    }

    /// Reads the value of a row.
    pub async fn value<T: Table>(&self, key: TableKey<T>) -> Result<Option<T::Value>> {
        Ok(self.read(key).await?.map(|row| row.value))
    }

    /// Reads the value of a row, which is empty if the row is absent, and the condition that it is unchanged.
    pub async fn read_or_default<T: Table<Value: Default>>(
        &self,
        key: TableKey<T>,
    ) -> Result<(T::Value, RowCondition)> {
        Ok(match self.read(key).await? {
            Some(row) => (row.value, RowCondition::Version(row.version)),
            None => (Default::default(), RowCondition::Absent),
        })
    }

    /// Whether a row exists, even if it is damaged.
    pub async fn exists<T>(&self, key: TableKey<T>) -> Result<bool> {
        Ok(self.get(&key.raw).await?.is_some())
    }

    /// Reads several rows, in the order of `keys`.
    pub fn read_many<T: Table>(
        &self,
        keys: impl IntoIterator<Item = TableKey<T>>,
    ) -> BoxFuture<'_, Result<Vec<Option<TableRow<T>>>>> {
        self.read_keys(keys.into_iter().map(|key| key.raw).collect()).boxed()
    }

    async fn read_keys<T: Table>(&self, keys: Vec<RowKey>) -> Result<Vec<Option<TableRow<T>>>> {
        let rows = self.get_batches(&keys).await?.into_iter().zip(keys);
        rows.map(|(row, key)| row.map(|row| TableKey::new(key).decode(row)).transpose()).collect()
    }

    /// Reads rows of several tables.
    pub async fn read_set(&self, keys: Vec<RowKey>) -> Result<RowSet> {
        let rows = self.get_batches(&keys).await?.into_iter().zip(keys);
        Ok(RowSet(rows.filter_map(|(row, key)| Some((key, row?))).collect()))
    }

    async fn get_batches(&self, keys: &[RowKey]) -> Result<Vec<Option<Row>>> {
        let mut rows = Vec::with_capacity(keys.len());
        for batch in keys.chunks(4 * BATCH_ROWS) {
            rows.extend(self.get_many(batch).await?);
        }
        Ok(rows)
    }

    /// Reads the rows of a range with the parts of their keys, `page_entries` at a time.
    pub fn rows<T: Table>(
        &self,
        range: TableRange<T>,
        page_entries: usize,
    ) -> TableReader<'_, (RowKey, Row), (T::Id, TableRow<T>)> {
        let decode = |(key, row)| {
            T::id(&key).map(|id| Ok((id, TableKey::new(key).decode(row)?))).transpose()
        };
        TableReader { reader: self.scan_all(range.0, page_entries), decode }
    }

    /// Reads only the parts of the keys of a range, `page_entries` at a time.
    pub fn ids<T: Table>(
        &self,
        range: TableRange<T>,
        page_entries: usize,
    ) -> TableReader<'_, RowKey, T::Id> {
        TableReader { reader: self.all_keys(range.0, page_entries), decode: |key| Ok(T::id(&key)) }
    }

    /// Applies changes together. Returns `false` if a condition does not hold.
    pub async fn apply(&self, changes: impl Into<Vec<RowChange>>) -> Result<bool> {
        Ok(self.commit(Transaction::of(changes.into())).await? == CommitOutcome::Committed)
    }

    /// Applies changes that need not be applied together, in as few transactions as possible. A conflict
    /// drops the changes of its transaction.
    pub async fn apply_each(&self, changes: Vec<RowChange>) -> Result<()> {
        for batch in changes.chunks(self.changes_max().min(BATCH_ROWS)) {
            self.apply(batch).await?;
        }
        Ok(())
    }

    /// Replaces a row by what `change` makes of its value, and starts over after a conflict. If `change`
    /// returns nothing, the row stays as it is.
    pub async fn update<T: Writable>(
        &self,
        key: TableKey<T>,
        change: impl Fn(Option<T::Value>) -> Option<T::Value> + Send + Sync,
    ) -> Result<()> {
        retry_conflicts(|| async {
            let row = self.read(key.clone()).await?;
            let unchanged = RowCondition::unchanged(row.as_ref().map(|row| row.version));
            match change(row.map(|row| row.value)) {
                Some(value) => self.apply([key.clone().put_if(unchanged, &value)]).await,
                None => Ok(true),
            }
        })
        .await
    }
}

impl Row {
    /// Decodes the row of `key`, for code that handles the rows of several tables alike.
    pub fn read<V: RowValue>(&self, key: &RowKey) -> Result<V> {
        V::from_row(self.value.clone())
            .map_err(|error| Error::damaged(format!("row of {key:?}"), error))
    }
}
