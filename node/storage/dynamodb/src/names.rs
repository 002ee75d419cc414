//! Refuses changed table names: rows that were written to one table would seem absent in another.

use aws_sdk_dynamodb::{
    error::ProvideErrorMetadata, operation::update_item::builders::UpdateItemFluentBuilder,
    primitives::Blob, types::AttributeValue,
};
use zot_ports::{Error, Result};

use crate::{
    DynamoMetadata,
    calls::DynamoOperation,
    item::{self, PARTITION, VALUE, VERSION},
    item_key::{DynamoItemKey, DynamoTable},
    random::random,
    statement::UPDATE,
};

/// The partition of the stored names.
pub(crate) const NOTES: &str = "tables";
/// The item with the name of the table of users. A rebuild keeps it together with the users.
pub(crate) const USERS: &str = "users";
/// The item with the names of the other tables.
const NAMES: &str = "names";

impl DynamoMetadata {
    /// Stores the names of the tables at the first start, and compares them at every later one.
    pub(crate) async fn keep_names(&self) -> Result<()> {
        self.keep_name(NAMES, &self.tables.to_string()).await?;
        self.keep_name(USERS, self.tables.name(DynamoTable::Users)).await
    }

    /// Stores the names of the tables in place of those that they had before.
    pub(crate) async fn replace_names(&self) -> Result<()> {
        for (sort, named) in [
            (NAMES, self.tables.to_string()),
            (USERS, self.tables.name(DynamoTable::Users).to_owned()),
        ] {
            let request = self.put_request(&note(sort), &named);
            self.connection.call(DynamoOperation::UpdateItem, || request.clone().send()).await?;
        }
        Ok(())
    }

    async fn keep_name(&self, sort: &str, named: &str) -> Result<()> {
        let place = note(sort);
        if self.row_at(&place).await?.is_none() {
            self.note_names(&place, named).await?;
        }
        let noted = self
            .row_at(&place)
            .await?
            .map(|row| String::from_utf8_lossy(&row.value).into_owned())
            .unwrap_or_default();
        if noted == named {
            return Ok(());
        }
        let reason = format!(
            "its rows are in other tables: {noted}, not {named}; configure those. If the tables were restored or copied under these names, run \
             `zot pair`. To start without rows, name another `versionTablename` too, and run `zot rebuild`"
        );
        Err(Error::remote("open the DynamoDB tables", reason))
    }

    /// Stores names unless another process has done so.
    async fn note_names(&self, place: &DynamoItemKey, named: &str) -> Result<()> {
        let request =
            self.put_request(place, named).condition_expression("attribute_not_exists(#partition)");
        let request = request.expression_attribute_names("#partition", PARTITION);
        let mut attempts = self.connection.attempts(DynamoOperation::UpdateItem);
        loop {
            match attempts.make(request.clone().send()).await? {
                Ok(_) => return Ok(()),
                Err(error) if error.code() == Some("ConditionalCheckFailedException") => {
                    return Ok(());
                }
                Err(error) => attempts.failed(error).await?,
            }
        }
    }

    fn put_request(&self, place: &DynamoItemKey, named: &str) -> UpdateItemFluentBuilder {
        let request = self
            .connection
            .client
            .update_item()
            .table_name(self.tables.name(place.table))
            .set_key(Some(item::key(place)));
        let request = request.update_expression(UPDATE);
        let request = request
            .expression_attribute_names("#value", VALUE)
            .expression_attribute_names("#version", VERSION);
        request
            .expression_attribute_values(":value", AttributeValue::B(Blob::new(named)))
            .expression_attribute_values(":version", AttributeValue::N(random().to_string()))
    }
}

/// Returns the place of stored names.
fn note(sort: &str) -> DynamoItemKey {
    DynamoItemKey {
        table: DynamoTable::Version,
        partition: NOTES.to_owned(),
        sort: sort.to_owned(),
    }
}
