//! `storage.cacheDriver`: the database with the metadata of a remote store.

use std::collections::BTreeSet;
use std::path::PathBuf;

use serde_json::{Map, Value};

use super::DynamoDb;
use super::driver_section::{DriverSection, drivers};
use crate::external_service::ExternalService;
use crate::key_path::KeyPath;
use crate::postgresql::PostgresConfig;
use crate::redis::RedisConfig;
use crate::report::ConfigReport;
use crate::setting::section::{ConfigSection, SectionKeys};
use crate::setting::{ConfigValue, Setting, schema};

drivers! {
    /// The database with the metadata of a remote store.
    pub enum CacheDriver: DatabaseSection, "database" {
        /// Tables of DynamoDB.
        "dynamodb" => DynamoDb(DynamoDb),
        /// Tables of PostgreSQL.
        "postgresql" => PostgreSql(PostgresConfig),
        /// Keys of Redis.
        "redis" => Redis(RedisConfig),
    }
}

/// The keys of a driver for metadata.
pub(crate) trait DatabaseSection: DriverSection {
    /// The tables whose rows belong to one store, so that no other store may use them. None if the
    /// rows of several stores can be in one table.
    fn tables(&self) -> DatabaseTables<'_> {
        DatabaseTables::default()
    }

    /// Whether stores under `subPaths` may use the database.
    fn serves_sub_paths(&self) -> bool {
        true
    }

    /// Whether the database can keep uploads in progress, so that any process continues them.
    fn keeps_uploads(&self) -> bool {
        false
    }

    /// Whether zot accepts the database beside local storage. This registry then ignores it.
    fn may_be_beside_local_storage(&self) -> bool {
        false
    }
}

/// The tables of a store in a database.
#[derive(Debug, Default)]
pub(crate) struct DatabaseTables<'a> {
    /// The settings that lead to the database. One without a value may lead to any.
    pub(crate) at: Vec<Option<&'a str>>,
    /// The names of the tables.
    pub(crate) names: BTreeSet<&'a str>,
}

impl DatabaseTables<'_> {
    /// The tables that two stores share.
    pub(crate) fn shared(&self, other: &Self) -> Vec<&str> {
        let may_be_same = self
            .at
            .iter()
            .zip(&other.at)
            .all(|(one, other)| one.is_none() || other.is_none() || one == other);
        self.names
            .iter()
            .copied()
            .filter(|name| may_be_same && other.names.contains(name))
            .collect()
    }
}

impl DriverSection for RedisConfig {
    fn check(&self, path: &KeyPath, report: &ConfigReport) {
        Self::check(self, path, report);
    }

    fn identity(&self) -> Vec<(&'static str, String)> {
        // A loaded configuration has no problems.
        let Ok(reach) = self.reach() else { return Vec::new() };
        let prefix = reach.settings.key_prefix.as_deref().unwrap_or(RedisConfig::KEY_PREFIX);
        vec![("keyprefix", prefix.to_owned()), ("db", reach.settings.database.to_string())]
    }

    fn services(&self, path: &KeyPath) -> Vec<ExternalService> {
        Self::services(self, path)
    }

    fn files(&self, path: &KeyPath) -> Vec<(KeyPath, Option<PathBuf>)> {
        Self::files(self, path)
    }
}

impl DatabaseSection for RedisConfig {
    fn serves_sub_paths(&self) -> bool {
        false
    }

    fn keeps_uploads(&self) -> bool {
        true
    }

    fn may_be_beside_local_storage(&self) -> bool {
        true
    }
}
