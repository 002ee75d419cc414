//! Creates the tables, and migrates those of earlier releases.

use std::fmt::Display;

use zot_ports::{Error, Result};

use crate::{
    PostgresMetadata,
    link::{PostgresCall, PostgresSql},
    rows::unreadable,
};

/// The newest version of the tables that this release knows, and creates.
const VERSION: i32 = 2;

/// The statements that create the tables and functions, or replace older ones.
const STATEMENTS: &str = include_str!("schema.sql");

impl PostgresMetadata {
    /// Creates the tables if they are absent or older than this release.
    pub(crate) async fn provide_tables(&self) -> Result<()> {
        if self.tables_version().await? >= Some(VERSION) {
            return self.expect_rights().await;
        }
        let sql = STATEMENTS.replace("@schema@", &self.schema);
        let sql = PostgresSql::Script(sql);
        let call = PostgresCall { name: "create_tables", sql, is_change: true };
        match self.database.attempts(call).await {
            Ok(_) => Ok(()),
            Err(failure) if failure.is_forbidden() => Err(self.forbidden(failure)),
            Err(failure) => Err(self.database.error("create_tables", failure)),
        }
    }

    /// Fails if the user lacks a privilege that [`Self::provide_tables`] needs. Changes nothing.
    pub(crate) async fn check_tables(&self) -> Result<()> {
        if self.tables_version().await? >= Some(VERSION) {
            return self.expect_rights().await;
        }
        let schema = &self.schema;
        let may_create = format!(
            "SELECT coalesce(has_schema_privilege(to_regnamespace('{schema}')::oid, 'CREATE'), \
             has_database_privilege(current_database(), 'CREATE'))"
        );
        if self.query_bool("find_rights", may_create).await? {
            return Ok(());
        }
        Err(self.forbidden("permission denied"))
    }

    /// Returns the version of the tables, or `None` if there are none.
    ///
    /// # Errors
    /// Fails if only newer releases can use them.
    pub(crate) async fn tables_version(&self) -> Result<Option<i32>> {
        let name = format!("{}.tables_version", self.schema);
        if !self
            .query_bool("find_tables", format!("SELECT to_regclass('{name}') IS NOT NULL"))
            .await?
        {
            return Ok(None);
        }
        let sql = PostgresSql::Query(format!("SELECT version, oldest_reader FROM {name}"));
        let call = PostgresCall { name: "find_tables", sql, is_change: false };
        let rows = self.database.call(call).await?;
        let Some(row) = rows.first() else { return Ok(None) };
        let (version, oldest_reader): (i32, i32) =
            (row.try_get(0).map_err(unreadable)?, row.try_get(1).map_err(unreadable)?);
        if oldest_reader > VERSION {
            let reason = format!(
                "a newer release of the registry has changed the tables in the schema `{}`: use that release",
                self.schema
            );
            return Err(Error::remote("use the tables in PostgreSQL", reason));
        }
        Ok(Some(version))
    }

    /// Fails if the user may not change the tables of this version: privileges that were granted
    /// earlier do not apply to them.
    async fn expect_rights(&self) -> Result<()> {
        let table = format!("{}.uploads", self.schema);
        let rights = "unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE']) needed";
        let sql = format!("SELECT bool_and(has_table_privilege('{table}', needed)) FROM {rights}");
        if self.query_bool("find_rights", sql).await? {
            return Ok(());
        }
        let reason = format!(
            "the user may not change the table `{table}`. As its owner, run: \
             GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA {} TO the user",
            self.schema
        );
        Err(Error::remote("use the tables in PostgreSQL", reason))
    }

    /// Runs a query whose result is true or false.
    async fn query_bool(&self, name: &'static str, sql: String) -> Result<bool> {
        let call = PostgresCall { name, sql: PostgresSql::Query(sql), is_change: false };
        let rows = self.database.call(call).await?;
        rows.first().map_or(Ok(false), |row| row.try_get(0)).map_err(unreadable)
    }

    fn forbidden(&self, failure: impl Display) -> Error {
        let reason = format!(
            "{failure}. Let the user create the schema `{}`, or start the registry once as a user with that privilege",
            self.schema
        );
        Error::remote("create the tables in PostgreSQL", reason)
    }
}
