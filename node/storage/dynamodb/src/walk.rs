//! Walks over all rows of a kind with a scan of their table. For background work.

use zot_ports::{
    Error, Result,
    metadata::{Row, RowCursor, RowKey, RowKind},
};

use crate::{
    DynamoMetadata,
    calls::DynamoOperation,
    item::{self, Item},
    item_key::{self, DynamoTable},
};

/// Separates the length of the partition's text in a cursor from the texts.
const LENGTH_END: char = ':';

impl DynamoMetadata {
    /// Returns the rows of `kind` on one result page of the table. The page may have other items
    /// too, including some that this release cannot read.
    pub(crate) async fn walked(
        &self,
        kind: RowKind,
        after: Option<&RowCursor>,
    ) -> Result<(Vec<(RowKey, Row)>, Option<RowCursor>)> {
        let name = self.tables.name(DynamoTable::from(kind));
        let request = self.connection.client.scan().table_name(name).consistent_read(true);
        let request = request.set_exclusive_start_key(after.map(start).transpose()?);
        let response =
            self.connection.call(DynamoOperation::Scan, || request.clone().send()).await?;
        let mut rows = Vec::new();
        for item in response.items.unwrap_or_default() {
            // An unreadable row of the kind is an error, because the caller relies on seeing every
            // row.
            if item_key::is_of(kind, &item::position(&item)?.0) {
                rows.push((item::row_key(&item)?, item::row(item)?));
            }
        }
        let last = response.last_evaluated_key.filter(|key| !key.is_empty());
        Ok((rows, last.map(|last| cursor(&last)).transpose()?))
    }
}

/// Returns the cursor after an item.
fn cursor(item: &Item) -> Result<RowCursor> {
    let (partition, sort) = item::position(item)?;
    Ok(RowCursor::new(format!("{}{LENGTH_END}{partition}{sort}", partition.len())))
}

/// Returns the key of the item that a cursor points to.
fn start(cursor: &RowCursor) -> Result<Item> {
    let read = || {
        let (length, texts) =
            std::str::from_utf8(cursor.as_bytes()).ok()?.split_once(LENGTH_END)?;
        texts.split_at_checked(length.parse().ok()?)
    };
    let (partition, sort) = read()
        .ok_or_else(|| Error::damaged("cursor of a walk", "it is not a DynamoDB position"))?;
    Ok(item::key_at(partition, sort))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_says_any_place() {
        for (partition, sort) in
            [("tables", "names"), ("links#a/b", "sha256:00"), ("7:ä#", "1:\u{0}"), ("", "")]
        {
            let item = item::key_at(partition, sort);
            assert_eq!(start(&cursor(&item).unwrap()).unwrap(), item);
        }
        for wrong in ["", "3", "x:ab", "9:ab", "-1:ab", "1:ä"] {
            assert!(start(&RowCursor::new(wrong)).is_err(), "{wrong}");
        }
    }
}
