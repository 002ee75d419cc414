//! Metadata rows and upload sessions in PostgreSQL 13 or later.
//!
//! `schema.sql` has the tables, and the functions that read and change them. Each call of the port
//! is one call of a function, and one round trip.
//!
//! [`PostgresMetadata::open`] creates the tables. Afterwards, the user needs only the privileges to
//! use the schema, and to select, insert, update and delete rows in its tables.
//!
//! `pool.rs` pools the connections to the primary.

mod calls;
mod commit;
mod credentials;
mod dialer;
mod driver;
mod failure;
mod history;
mod link;
mod options;
mod pool;
mod rows;
mod sessions;
mod settings;
mod tables;
mod tls;

use std::ops::Bound;

use parking_lot::Mutex;
use tokio::time::Instant;
use zot_config::postgresql::{PostgresConfig, PostgresDeployment};
use zot_macros::boxed;
use zot_ports::{
    Error, Result,
    drivers::Progress,
    metadata::{
        CommitOutcome, MetadataStore, Row, RowCondition, RowCursor, RowKey, RowKind, RowRange,
        Transaction,
    },
};

use calls::PostgresDatabase;
use commit::CHANGES_MAX;
use link::{PostgresCall, PostgresParameter, PostgresSql};
use rows::{PAGE_ROWS, range};

pub use driver::PostgresDriver;
pub use options::PostgresOptions;
pub use sessions::PostgresSessions;

/// Metadata in PostgreSQL tables.
#[derive(Debug)]
pub struct PostgresMetadata {
    database: PostgresDatabase,
    schema: String,
    /// When this process last removed outcomes of old changes.
    forgot_outcomes: Mutex<Instant>,
}

impl PostgresMetadata {
    /// Opens the tables of a configuration and creates those that are absent.
    ///
    /// # Errors
    /// Fails if no primary can be reached, or if the user lacks a privilege.
    #[boxed]
    pub async fn open(config: &PostgresConfig, options: PostgresOptions) -> Result<Self> {
        let metadata = Self::new(config, options)?;
        if let Some(risk) = settings::check(&metadata.database).await? {
            tracing::warn!("{risk}");
        }
        metadata.provide_tables().await?;
        Ok(metadata)
    }

    /// Opens the tables of a configuration for reading. Returns `None` if they are absent, and
    /// creates none.
    ///
    /// # Errors
    /// Fails like [`Self::open`].
    #[boxed]
    pub async fn existing(
        config: &PostgresConfig,
        options: PostgresOptions,
    ) -> Result<Option<Self>> {
        let metadata = Self::new(config, options)?;
        Ok(metadata.tables_version().await?.map(|_| metadata))
    }

    /// Checks the database of a configuration without changing anything. Returns a warning if it
    /// may lose acknowledged changes.
    ///
    /// # Errors
    /// Fails like [`Self::open`].
    #[boxed]
    pub async fn check(
        config: &PostgresConfig,
        options: PostgresOptions,
    ) -> Result<Option<&'static str>> {
        let metadata = Self::new(config, options)?;
        let risk = settings::check(&metadata.database).await?;
        metadata.check_tables().await?;
        Ok(risk)
    }

    /// Deletes all rows, except user records and projects, which exist only here. No other process
    /// may use the tables. Returns the number of deleted rows. `progress` gets it too, with zero for the
    /// unknown number of all rows.
    ///
    /// If it is interrupted, the store is incomplete; run it again.
    #[boxed]
    pub async fn erase(&self, progress: Progress<'_>) -> Result<u64> {
        let (mut removed, mut start) = (0, Bound::Unbounded);
        loop {
            let keys = self.list_keys(range((start, Bound::Unbounded)), CHANGES_MAX).await?;
            let Some(last) = keys.last() else { return Ok(removed) };
            start = Bound::Excluded(last.clone());
            let mut transaction = Transaction::new();
            for key in keys.iter().map(|key| RowKey::decode(key)) {
                match key? {
                    key if key.survives_rebuild() => {}
                    key => transaction.delete(key, RowCondition::Anything),
                }
            }
            removed += transaction.len() as u64;
            self.apply(transaction).await?;
            progress(removed as usize, 0);
        }
    }

    fn new(config: &PostgresConfig, options: PostgresOptions) -> Result<Self> {
        let deployment = deployment(config)?;
        let database = PostgresDatabase::new(&deployment, options)?;
        let forgot_outcomes = Mutex::new(Instant::now());
        Ok(Self { database, schema: deployment.schema, forgot_outcomes })
    }

    /// Calls a function that only reads.
    async fn read(
        &self,
        function: &'static str,
        parameters: Vec<PostgresParameter>,
    ) -> Result<Vec<tokio_postgres::Row>> {
        let sql = PostgresSql::Function { schema: self.schema.clone(), parameters };
        self.database.call(PostgresCall { name: function, sql, is_change: false }).await
    }
}

#[boxed]
impl MetadataStore for PostgresMetadata {
    async fn get(&self, key: &RowKey) -> Result<Option<Row>> {
        Ok(self.rows(std::slice::from_ref(key)).await?.into_values().next())
    }

    async fn get_many(&self, keys: &[RowKey]) -> Result<Vec<Option<Row>>> {
        let found = self.rows(keys).await?;
        Ok(keys.iter().map(|key| found.get(&key.encode()).cloned()).collect())
    }

    async fn scan(&self, scan: &RowRange, limit: usize) -> Result<Vec<(RowKey, Row)>> {
        decode_keys(self.list(range(scan.range()), limit).await?)
    }

    async fn keys(&self, scan: &RowRange, limit: usize) -> Result<Vec<RowKey>> {
        let keys = self.list_keys(range(scan.range()), limit).await?;
        keys.iter().map(|key| RowKey::decode(key)).collect()
    }

    async fn walk(
        &self,
        kind: RowKind,
        after: Option<&RowCursor>,
    ) -> Result<(Vec<(RowKey, Row)>, Option<RowCursor>)> {
        let rows = self.list(range(kind.range(after)), PAGE_ROWS).await?;
        let last = rows.last().filter(|_| rows.len() == PAGE_ROWS);
        let next = last.map(|(key, _)| RowCursor::new(key.clone()));
        Ok((decode_keys(rows)?, next))
    }

    fn changes_max(&self) -> usize {
        CHANGES_MAX
    }

    /// A standby that is promoted may lack the last changes, unless it is a synchronous one.
    fn losses(&self) -> u64 {
        self.database.pool.takeovers()
    }

    fn server(&self) -> Option<String> {
        self.database.pool.server()
    }

    async fn commit(&self, transaction: Transaction) -> Result<CommitOutcome> {
        self.apply(transaction).await
    }

    async fn close(&self) -> Result<()> {
        // There is nothing to write: acknowledged changes are in PostgreSQL.
        self.database.pool.forget_idle();
        Ok(())
    }
}

/// Returns the servers of a configuration, and how to reach them.
fn deployment(config: &PostgresConfig) -> Result<PostgresDeployment> {
    config.deployment().map_err(|problems| {
        let problems: Vec<String> = problems.iter().map(ToString::to_string).collect();
        Error::remote("configure PostgreSQL", problems.join(", "))
    })
}

fn decode_keys(rows: Vec<(Vec<u8>, Row)>) -> Result<Vec<(RowKey, Row)>> {
    rows.into_iter().map(|(key, row)| Ok((RowKey::decode(&key)?, row))).collect()
}
