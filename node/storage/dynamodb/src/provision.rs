//! Creates missing tables, waits until they are active, and rejects tables of other applications.

use std::{collections::BTreeMap, fmt, time::Duration};

use aws_sdk_dynamodb::{
    error::{ProvideErrorMetadata, SdkError},
    operation::{
        create_table::builders::CreateTableFluentBuilder, describe_table::DescribeTableError,
    },
    types::{
        AttributeDefinition, BillingMode, KeySchemaElement, KeyType, ScalarAttributeType,
        TableDescription, TableStatus,
    },
};
use futures::future::try_join_all;
use tokio::time::Instant;
use zot_ports::{Error, Result, metadata::RowKey};

use crate::{
    DynamoMetadata,
    calls::DynamoOperation,
    item::{self, PARTITION, SORT},
    item_key::{DynamoItemKey, DynamoTable},
};

/// The pause between checks of a table that is being created.
const POLL_EVERY: Duration = Duration::from_millis(250);

/// The state of a table.
#[derive(Debug)]
enum TableState {
    Ready,
    Absent,
    /// The table is being created or deleted.
    Changing,
    /// Another application made the table. It has these keys.
    Foreign(String),
}

impl DynamoMetadata {
    /// Makes sure that every table can be used. One error names all tables of other applications.
    pub(crate) async fn provide_tables(&self) -> Result<()> {
        let provided = self
            .tables
            .names()
            .into_iter()
            .map(async |name| self.provide_table(name).await.map(|keys| (name, keys)));
        refuse_foreign(try_join_all(provided).await?)
    }

    /// Checks the tables like [`Self::provide_tables`], but creates none.
    pub(crate) async fn check_tables(&self) -> Result<()> {
        let states = self
            .tables
            .names()
            .into_iter()
            .map(async |name| self.state(name).await.map(|state| (name, state)));
        let foreign = try_join_all(states).await?.into_iter().map(|(name, state)| match state {
            TableState::Foreign(keys) => (name, Some(keys)),
            TableState::Ready | TableState::Absent | TableState::Changing => (name, None),
        });
        refuse_foreign(foreign.collect())
    }

    /// Returns whether the table exists that every store has. Fails if another application made it.
    pub(crate) async fn have_version(&self) -> Result<bool> {
        let name = self.tables.name(DynamoTable::Version);
        match self.state(name).await? {
            TableState::Ready => Ok(true),
            TableState::Absent | TableState::Changing => Ok(false),
            TableState::Foreign(keys) => refuse_foreign(vec![(name, Some(keys))]).map(|()| false),
        }
    }

    /// Waits until a table can be used, and creates it when absent. Returns its keys if another
    /// application made it.
    async fn provide_table(&self, name: &str) -> Result<Option<String>> {
        let give_up = Instant::now() + self.connection.options.table_timeout;
        let mut created = false;
        loop {
            match self.state(name).await? {
                TableState::Ready => return Ok(None),
                TableState::Foreign(keys) => return Ok(Some(keys)),
                TableState::Absent if !created => {
                    self.create(name).await?;
                    created = true;
                    continue;
                }
                TableState::Absent | TableState::Changing => {}
            }
            if Instant::now() > give_up {
                return Err(Error::remote(
                    format!("wait for the DynamoDB table `{name}`"),
                    "it is still being created",
                ));
            }
            tokio::time::sleep(POLL_EVERY).await;
        }
    }

    async fn state(&self, name: &str) -> Result<TableState> {
        let request = self.connection.client.describe_table().table_name(name);
        let mut attempts = self.connection.attempts(DynamoOperation::DescribeTable);
        loop {
            match attempts.make(request.clone().send()).await? {
                Ok(response) => {
                    return Ok(response.table.as_ref().map_or(TableState::Absent, described));
                }
                Err(error) if is_absent(&error) => return Ok(TableState::Absent),
                // Without the permission to describe tables, the registry may still be able to use
                // them.
                Err(error) if error.code() == Some("AccessDeniedException") => {
                    return self.probe(name).await;
                }
                Err(error) => attempts.failed(error).await?,
            }
        }
    }

    /// Returns the number of rows in all tables, as DynamoDB counted them in the last hours; zero
    /// if this is unknown.
    pub(crate) async fn estimated_rows(&self) -> u64 {
        let mut rows = 0;
        for name in self.tables.names() {
            let request = self.connection.client.describe_table().table_name(name);
            let Ok(response) = self
                .connection
                .call(DynamoOperation::DescribeTable, || request.clone().send())
                .await
            else {
                return 0;
            };
            rows += response
                .table
                .and_then(|table| u64::try_from(table.item_count()?).ok())
                .unwrap_or_default();
        }
        rows
    }

    /// Finds out the state of a table by reading a row.
    async fn probe(&self, name: &str) -> Result<TableState> {
        let request = self
            .connection
            .client
            .get_item()
            .table_name(name)
            .set_key(Some(item::key(&DynamoItemKey::of(&RowKey::Schema))));
        let mut attempts = self.connection.attempts(DynamoOperation::GetItem);
        loop {
            match attempts.make(request.clone().send()).await? {
                Ok(_) => return Ok(TableState::Ready),
                Err(error) if error.code() == Some("ResourceNotFoundException") => {
                    return Ok(TableState::Absent);
                }
                Err(error) if error.code() == Some("ValidationException") => {
                    return Ok(TableState::Foreign("others".to_owned()));
                }
                Err(error) => attempts.failed(error).await?,
            }
        }
    }

    async fn create(&self, name: &str) -> Result<()> {
        let request = self.create_request(name)?;
        let mut attempts = self.connection.attempts(DynamoOperation::CreateTable);
        loop {
            match attempts.make(request.clone().send()).await? {
                Ok(_) => {
                    tracing::info!(table = name, "created a table in DynamoDB");
                    return Ok(());
                }
                // Another process created the table, or an earlier attempt without a response did.
                Err(error) if error.code() == Some("ResourceInUseException") => return Ok(()),
                Err(error) => attempts.failed(error).await?,
            }
        }
    }

    fn create_request(&self, name: &str) -> Result<CreateTableFluentBuilder> {
        let mut request = self
            .connection
            .client
            .create_table()
            .table_name(name)
            .billing_mode(BillingMode::PayPerRequest);
        for (attribute, key_type) in [(PARTITION, KeyType::Hash), (SORT, KeyType::Range)] {
            let definition = AttributeDefinition::builder()
                .attribute_name(attribute)
                .attribute_type(ScalarAttributeType::S)
                .build();
            let element =
                KeySchemaElement::builder().attribute_name(attribute).key_type(key_type).build();
            let built = definition.and_then(|definition| Ok((definition, element?)));
            let (definition, element) =
                built.map_err(|error| Error::remote("build a DynamoDB table definition", error))?;
            request = request.attribute_definitions(definition).key_schema(element);
        }
        Ok(request)
    }
}

fn is_absent(error: &SdkError<DescribeTableError>) -> bool {
    error.as_service_error().is_some_and(DescribeTableError::is_resource_not_found_exception)
}

fn described(table: &TableDescription) -> TableState {
    let keys = TableKeys::of(table).to_string();
    match table.table_status() {
        Some(TableStatus::Creating | TableStatus::Deleting) => TableState::Changing,
        _ if keys != TableKeys::OURS => TableState::Foreign(keys),
        _ => TableState::Ready,
    }
}

/// Refuses tables of other applications, and names the keys of each.
fn refuse_foreign(tables: Vec<(&str, Option<String>)>) -> Result<()> {
    let foreign: BTreeMap<&str, String> =
        tables.into_iter().filter_map(|(name, keys)| Some((name, keys?))).collect();
    if foreign.is_empty() {
        return Ok(());
    }
    let names: Vec<String> = foreign.keys().map(|name| format!("`{name}`")).collect();
    let keys: Vec<String> =
        foreign.into_iter().map(|(name, keys)| format!("`{name}` has the keys {keys}")).collect();
    let reason = format!(
        "another application created them: choose other names in `cacheDriver` ({}; this registry's have {})",
        keys.join("; "),
        TableKeys::OURS
    );
    Err(Error::remote(format!("use the DynamoDB tables {}", names.join(", ")), reason))
}

/// The keys of a table, each with its name, attribute type and key type.
struct TableKeys(Vec<String>);

impl TableKeys {
    const OURS: &str = "Partition (S, HASH), Sort (S, RANGE)";

    fn of(table: &TableDescription) -> Self {
        let kind = |name: &str| {
            let found = table
                .attribute_definitions()
                .iter()
                .find(|definition| definition.attribute_name() == name);
            found.map_or("?", |definition| definition.attribute_type().as_str())
        };
        let shown = |element: &KeySchemaElement| {
            format!(
                "{} ({}, {})",
                element.attribute_name(),
                kind(element.attribute_name()),
                element.key_type().as_str()
            )
        };
        Self(table.key_schema().iter().map(shown).collect())
    }
}

impl fmt::Display for TableKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn our_keys_are_those_we_create() {
        assert_eq!(TableKeys::OURS, format!("{PARTITION} (S, HASH), {SORT} (S, RANGE)"));
    }
}
