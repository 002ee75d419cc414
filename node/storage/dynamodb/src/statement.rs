//! Converts row changes to conditional DynamoDB statements.

use std::collections::HashMap;

use aws_sdk_dynamodb::{
    error::BuildError,
    primitives::Blob,
    types::{AttributeValue, Delete, TransactWriteItem, Update},
};
use zot_ports::{
    Error, Result,
    metadata::{RowChange, RowCondition, RowKey, RowWrite},
};

use crate::{
    item::{self, Item, PARTITION, SORT, VALUE, VERSION},
    item_key::DynamoItemKey,
    tables::DynamoTableNames,
};

/// The largest item in bytes, including its key and the names of its attributes (DynamoDB,
/// "Quotas": 400 KB).
const ITEM_BYTES_MAX: usize = 400 << 10;

/// The size of an item besides its key and value: the names of its attributes, and a number of 19
/// digits.
const ITEM_BYTES_MORE: usize = PARTITION.len() + SORT.len() + VALUE.len() + VERSION.len() + 21;

/// The expression that writes value and version.
pub(crate) const UPDATE: &str = "SET #value = :value, #version = :version";

/// A change to one row.
#[derive(Debug)]
pub(crate) struct DynamoStatement {
    pub(crate) key: RowKey,
    pub(crate) expect: RowCondition,
    pub(crate) table: String,
    pub(crate) item_key: Item,
    pub(crate) condition: Option<String>,
    pub(crate) names: HashMap<String, String>,
    pub(crate) values: Item,
    puts: bool,
}

/// Merges changes to the same row, because DynamoDB accepts only one in a transaction. The merged
/// change has the conditions of all and the last write, as in other stores. Returns `None` if the
/// conditions contradict each other.
pub(crate) fn merged(changes: Vec<RowChange>) -> Option<Vec<RowChange>> {
    let mut merged: HashMap<RowKey, RowChange> = HashMap::with_capacity(changes.len());
    for change in changes {
        let expect = match merged.get(&change.key) {
            Some(earlier) => earlier.expect.and(change.expect)?,
            None => change.expect,
        };
        merged.insert(change.key.clone(), RowChange { expect, ..change });
    }
    Some(merged.into_values().collect())
}

impl DynamoStatement {
    /// Creates the statement for `change`, which gives the row `version`.
    pub(crate) fn new(tables: &DynamoTableNames, change: RowChange, version: u64) -> Result<Self> {
        let place = DynamoItemKey::of(&change.key);
        let mut statement = Self {
            key: change.key,
            expect: change.expect,
            table: tables.name(place.table).to_owned(),
            item_key: item::key(&place),
            condition: None,
            names: HashMap::new(),
            values: HashMap::new(),
            puts: false,
        };
        statement.expect(change.expect);
        if let RowWrite::Put(value) = change.write {
            statement.check_size(place.partition.len() + place.sort.len() + value.len())?;
            statement.put(&value, version);
        }
        Ok(statement)
    }

    fn expect(&mut self, expect: RowCondition) {
        let (attribute, condition) = match expect {
            RowCondition::Anything => return,
            RowCondition::Absent => (("#partition", PARTITION), "attribute_not_exists(#partition)"),
            RowCondition::Present => (("#partition", PARTITION), "attribute_exists(#partition)"),
            RowCondition::Version(version) => {
                self.values.insert(":expected".to_owned(), AttributeValue::N(version.to_string()));
                (("#version", VERSION), "#version = :expected")
            }
        };
        self.name(attribute);
        self.condition = Some(condition.to_owned());
    }

    fn put(&mut self, value: &[u8], version: u64) {
        self.name(("#value", VALUE));
        self.name(("#version", VERSION));
        self.values.insert(":value".to_owned(), AttributeValue::B(Blob::new(value)));
        self.values.insert(":version".to_owned(), AttributeValue::N(version.to_string()));
        self.puts = true;
    }

    fn name(&mut self, (placeholder, attribute): (&str, &str)) {
        self.names.insert(placeholder.to_owned(), attribute.to_owned());
    }

    fn check_size(&self, bytes: usize) -> Result<()> {
        let bytes = bytes + ITEM_BYTES_MORE;
        if bytes <= ITEM_BYTES_MAX {
            return Ok(());
        }
        let reason = format!("the row would have {bytes} bytes, DynamoDB allows {ITEM_BYTES_MAX}");
        Err(Error::remote(format!("write the row of {:?}", self.key), reason))
    }

    /// Returns whether at most one attempt of this statement can be applied: it replaces a known
    /// version, and a version never returns.
    pub(crate) fn fences_itself(&self) -> bool {
        self.puts && matches!(self.expect, RowCondition::Version(_))
    }

    /// Converts the statement to an item of a transaction.
    pub(crate) fn into_item(self) -> Result<TransactWriteItem> {
        let item = TransactWriteItem::builder();
        let built = if self.puts {
            self.update().map(|update| item.update(update))
        } else {
            self.delete().map(|delete| item.delete(delete))
        };
        Ok(built.map_err(|error| Error::remote("build a DynamoDB transaction", error))?.build())
    }

    fn update(self) -> std::result::Result<Update, BuildError> {
        Update::builder()
            .table_name(self.table)
            .set_key(Some(self.item_key))
            .update_expression(UPDATE)
            .set_condition_expression(self.condition)
            .set_expression_attribute_names(Some(self.names))
            .set_expression_attribute_values(Some(self.values))
            .build()
    }

    fn delete(self) -> std::result::Result<Delete, BuildError> {
        Delete::builder()
            .table_name(self.table)
            .set_key(Some(self.item_key))
            .set_condition_expression(self.condition)
            .set_expression_attribute_names((!self.names.is_empty()).then_some(self.names))
            .set_expression_attribute_values((!self.values.is_empty()).then_some(self.values))
            .build()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(name: &str, expect: RowCondition, write: RowWrite) -> RowChange {
        RowChange { key: RowKey::Repository(name.parse().unwrap()), expect, write }
    }

    fn merge(one: RowCondition, other: RowCondition) -> Option<RowCondition> {
        let merged = merged(vec![
            change("a", one, RowWrite::Put("1".into())),
            change("a", other, RowWrite::Delete),
        ])?;
        assert!(matches!(&merged[..], [RowChange { write: RowWrite::Delete, .. }]));
        Some(merged[0].expect)
    }

    #[test]
    fn changes_of_one_row_become_one() {
        for expect in [
            RowCondition::Anything,
            RowCondition::Absent,
            RowCondition::Present,
            RowCondition::Version(1),
        ] {
            assert_eq!(merge(expect, expect), Some(expect));
            assert_eq!(
                (merge(RowCondition::Anything, expect), merge(expect, RowCondition::Anything)),
                (Some(expect), Some(expect))
            );
        }
        assert_eq!(
            merge(RowCondition::Present, RowCondition::Version(1)),
            Some(RowCondition::Version(1))
        );
    }

    #[test]
    fn conditions_that_contradict_each_other_never_hold() {
        assert_eq!(merge(RowCondition::Absent, RowCondition::Present), None);
        assert_eq!(merge(RowCondition::Version(1), RowCondition::Absent), None);
        assert_eq!(merge(RowCondition::Version(1), RowCondition::Version(2)), None);
    }

    #[test]
    fn changes_of_other_rows_stay_apart() {
        let changes =
            ["a", "b"].map(|name| change(name, RowCondition::Absent, RowWrite::Put("1".into())));
        assert_eq!(merged(changes.to_vec()).unwrap().len(), 2);
    }
}
