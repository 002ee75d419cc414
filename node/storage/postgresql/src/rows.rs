//! Reads rows.

use std::{collections::HashMap, ops::Bound};

use bytes::Bytes;
use tokio_postgres::types::Type;
use zot_ports::{
    Error, Result,
    metadata::{Row, RowKey},
};

use crate::{PostgresMetadata, link::parameter};

/// The most rows in one response. Each has at most a few megabytes, and mostly much less.
pub(crate) const PAGE_ROWS: usize = 1000;
/// The most keys in one response.
const PAGE_KEYS: usize = 10_000;

/// The range of keys from the first one up to the second, without it.
pub(crate) type KeyRange = (Vec<u8>, Vec<u8>);

impl PostgresMetadata {
    /// Returns the rows that exist.
    pub(crate) async fn rows(&self, keys: &[RowKey]) -> Result<HashMap<Vec<u8>, Row>> {
        let mut found = HashMap::with_capacity(keys.len());
        for some in keys.chunks(PAGE_ROWS) {
            let keys: Vec<Vec<u8>> = some.iter().map(RowKey::encode).collect();
            let rows = self.read("read_rows", vec![parameter(keys, Type::BYTEA_ARRAY)]).await?;
            found.extend(rows.iter().map(decode).collect::<Result<Vec<_>>>()?);
        }
        Ok(found)
    }

    /// Returns the first rows of a range, with their keys.
    pub(crate) async fn list(&self, range: KeyRange, limit: usize) -> Result<Vec<(Vec<u8>, Row)>> {
        self.pages("list_rows", range, limit, PAGE_ROWS, decode).await
    }

    /// Returns the first keys of a range.
    pub(crate) async fn list_keys(&self, range: KeyRange, limit: usize) -> Result<Vec<Vec<u8>>> {
        let decode = |row: &tokio_postgres::Row| Ok((key(row)?, ()));
        let keys = self.pages("list_keys", range, limit, PAGE_KEYS, decode).await?;
        Ok(keys.into_iter().map(|(key, ())| key).collect())
    }

    async fn pages<T>(
        &self,
        function: &'static str,
        (mut first, before): KeyRange,
        limit: usize,
        page: usize,
        decode: impl Fn(&tokio_postgres::Row) -> Result<(Vec<u8>, T)>,
    ) -> Result<Vec<(Vec<u8>, T)>> {
        let mut all = Vec::new();
        while all.len() < limit {
            let wanted = page.min(limit - all.len());
            let most = i64::try_from(wanted).unwrap_or(i64::MAX);
            let parameters = vec![
                parameter(first, Type::BYTEA),
                parameter(before.clone(), Type::BYTEA),
                parameter(most, Type::INT8),
            ];
            let rows = self.read(function, parameters).await?;
            for row in &rows {
                all.push(decode(row)?);
            }
            match all.last() {
                Some((last, _)) if rows.len() == wanted => first = after(last.clone()),
                _ => break,
            }
        }
        Ok(all)
    }
}

/// Converts the bounds of a range. In the order of bytes, no key is between one and the same with a
/// zero at its end.
pub(crate) fn range((start, end): (Bound<Vec<u8>>, Bound<Vec<u8>>)) -> KeyRange {
    let first = match start {
        Bound::Included(key) => key,
        Bound::Excluded(key) => after(key),
        Bound::Unbounded => Vec::new(),
    };
    let before = match end {
        Bound::Included(key) => after(key),
        Bound::Excluded(key) => key,
        Bound::Unbounded => vec![u8::MAX],
    };
    (first, before)
}

fn after(mut key: Vec<u8>) -> Vec<u8> {
    key.push(0);
    key
}

fn key(row: &tokio_postgres::Row) -> Result<Vec<u8>> {
    row.try_get(0).map_err(unreadable)
}

fn decode(row: &tokio_postgres::Row) -> Result<(Vec<u8>, Row)> {
    let version: i64 = row.try_get(1).map_err(unreadable)?;
    let value: &[u8] = row.try_get(2).map_err(unreadable)?;
    let version = version.cast_unsigned();
    Ok((key(row)?, Row { value: Bytes::copy_from_slice(value), version }))
}

pub(crate) fn unreadable(error: tokio_postgres::Error) -> Error {
    Error::damaged("metadata in PostgreSQL", error)
}
