//! Metadata rows in DynamoDB tables.
//!
//! `item_key/` maps rows to items, `commit.rs` distinguishes a failed transaction from a lost
//! response, and `admission.rs` limits concurrent calls.
//!
//! # Tables
//! `storage.cacheDriver` names the tables. All have the same keys, the texts `Partition` and
//! `Sort`. Absent tables are created, with billing per request:
//!
//! | key | holds |
//! |---|---|
//! | `cacheTablename` | blobs |
//! | `repoMetaTablename` | repositories, tags, referrers, changes that image layouts do not show yet, and outcomes of changes |
//! | `imageMetaTablename`, or `manifestDataTablename` | manifests |
//! | `repoBlobsInfoTablename`, if absent `repoMetaTablename` | the blobs of each repository, and the manifests that need them |
//! | `userDataTablename`, if absent `repoMetaTablename` | users, with their API keys |
//! | `versionTablename` | the version of the schema, and the names of the other tables |
//!
//! Several keys may name the same table. When there are rows, the registry refuses other names,
//! because it would not find the rows.
//!
//! `apiKeyTablename` is accepted and not used: API keys are in the records of their users.
//!
//! Tables that zot made have other keys. The registry refuses them at the start and does not change
//! them. A table must not be a replica of a global table that other regions write to, because
//! conditions hold in one region only.
//!
//! # Permissions
//! On these tables, the registry needs `dynamodb:CreateTable`, `dynamodb:DescribeTable`,
//! `dynamodb:GetItem`, `dynamodb:BatchGetItem`, `dynamodb:UpdateItem`, `dynamodb:DeleteItem` and
//! `dynamodb:Scan`, like zot, and also `dynamodb:Query`, because it paginates lists.
//!
//! - Transactions need no further permission: they consist of updates and deletes. That is why rows
//!   are never written with `PutItem`.
//! - `CreateTable` is needed only while a table is absent.
//! - `Scan` is needed only by a rebuild and by the search for blobs without rows.
//! - Without `DescribeTable`, the registry checks tables at the start by reading a row.

mod admission;
mod attempts;
mod calls;
mod commit;
mod connection;
mod driver;
mod erase;
mod failure;
mod item;
mod item_key;
mod names;
mod options;
mod provision;
mod random;
mod read;
mod retry_budget;
mod statement;
mod tables;
mod walk;

use zot_config::storage::DynamoDb;
use zot_macros::boxed;
use zot_ports::{
    Result,
    metadata::{
        CommitOutcome, MetadataStore, Row, RowCursor, RowKey, RowKind, RowRange, Transaction,
    },
};

use connection::DynamoConnection;
use tables::DynamoTableNames;

pub use calls::{DynamoCallCounts, DynamoOperation};
pub use driver::DynamoDriver;
pub use options::{AccessKeys, DynamoOptions};

/// The most changes of one transaction. (DynamoDB, `TransactWriteItems`.)
const CHANGES_MAX: usize = 100;

/// Metadata in DynamoDB tables.
#[derive(Debug)]
pub struct DynamoMetadata {
    connection: DynamoConnection,
    tables: DynamoTableNames,
}

impl DynamoMetadata {
    /// Opens the tables of a configuration and creates those that are absent.
    ///
    /// # Errors
    /// Fails if there is no region or there are no credentials, if a table has no name or another
    /// name than before, if another application made a table, or if DynamoDB cannot be reached.
    #[boxed]
    pub async fn open(config: &DynamoDb, options: DynamoOptions) -> Result<Self> {
        let tables = DynamoTableNames::of(config)?;
        let connection = DynamoConnection::open(config, options).await?;
        let metadata = Self { connection, tables };
        metadata.provide_tables().await?;
        metadata.keep_names().await?;
        Ok(metadata)
    }

    /// Checks the tables of a configuration without changing anything.
    ///
    /// # Errors
    /// Fails if another application made some of the tables, or if they cannot be read.
    #[boxed]
    pub async fn check(config: &DynamoDb, options: DynamoOptions) -> Result<()> {
        let tables = DynamoTableNames::of(config)?;
        let connection = DynamoConnection::open(config, options).await?;
        Self { connection, tables }.check_tables().await
    }

    /// Opens the tables of a configuration for reading. Returns `None` if they are absent, and
    /// creates none.
    ///
    /// # Errors
    /// Fails if another application made some of the tables, or if they cannot be read.
    #[boxed]
    pub async fn existing(config: &DynamoDb, options: DynamoOptions) -> Result<Option<Self>> {
        let tables = DynamoTableNames::of(config)?;
        let connection = DynamoConnection::open(config, options).await?;
        let metadata = Self { connection, tables };
        Ok(metadata.have_version().await?.then_some(metadata))
    }

    /// Accepts tables that were restored or copied under other names, which every start refuses
    /// otherwise. No other process may use them.
    ///
    /// # Errors
    /// Fails if the tables cannot be read or written.
    #[boxed]
    pub async fn accept_names(config: &DynamoDb, options: DynamoOptions) -> Result<()> {
        match Self::existing(config, options).await? {
            Some(metadata) => metadata.replace_names().await,
            None => Ok(()),
        }
    }

    /// Returns the calls that were made so far.
    pub fn calls(&self) -> DynamoCallCounts {
        self.connection.counters.calls()
    }
}

#[boxed]
impl MetadataStore for DynamoMetadata {
    async fn get(&self, key: &RowKey) -> Result<Option<Row>> {
        self.row(key).await
    }

    async fn get_many(&self, keys: &[RowKey]) -> Result<Vec<Option<Row>>> {
        self.rows(keys).await
    }

    async fn scan(&self, scan: &RowRange, limit: usize) -> Result<Vec<(RowKey, Row)>> {
        self.first_rows(scan, limit).await
    }

    async fn walk(
        &self,
        kind: RowKind,
        after: Option<&RowCursor>,
    ) -> Result<(Vec<(RowKey, Row)>, Option<RowCursor>)> {
        self.walked(kind, after).await
    }

    fn changes_max(&self) -> usize {
        CHANGES_MAX
    }

    fn server(&self) -> Option<String> {
        Some(self.connection.server.clone())
    }

    async fn commit(&self, transaction: Transaction) -> Result<CommitOutcome> {
        self.apply(transaction).await
    }

    async fn close(&self) -> Result<()> {
        // There is nothing to write: acknowledged changes are in DynamoDB.
        Ok(())
    }
}
