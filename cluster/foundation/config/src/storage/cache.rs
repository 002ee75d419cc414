//! `storage.cacheDriver`: the database with the metadata of a remote store.

use std::path::PathBuf;

use serde_json::{Map, Value};

use super::DynamoDb;
use super::driver_section::{DatabaseSection, DriverSection, drivers};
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
