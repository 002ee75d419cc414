//! `cacheDriver` with the name `dynamodb`: tables of Amazon DynamoDB.

use super::driver_section::{DatabaseSection, DatabaseTables, DriverSection};
use crate::external_service::ExternalService;
use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::section::section;

section! {
    /// DynamoDB tables, created when absent.
    pub struct DynamoDb {
        /// URL of the service; that of the region if absent.
        "endpoint" => endpoint: Option<String> = None;
        /// Region of the tables.
        "region" => region: Option<String> = None;
        /// Table of the blobs.
        "cacheTablename" => cache_table: Option<String> = None;
        /// Table of the repositories. If this or a later name is absent, it is derived from that of
        /// the blobs.
        "repoMetaTablename" => repository_table: Option<String> = None;
        /// Table of the manifests; older zot releases have another key for it.
        "imageMetaTablename" or "manifestDataTablename" => manifest_table: Option<String> = None;
        /// Table of the blobs of each repository; that of the repositories if absent, because older
        /// zot releases have no such table.
        "repoBlobsInfoTablename" => repository_blobs_table: Option<String> = None;
        /// Table of the users.
        "userDataTablename" => user_table: Option<String> = None;
        /// Table of zot's API keys. It has no effect: API keys are in the table of the users.
        "apiKeyTablename" => api_key_table: Option<String> = None;
        /// Table of the schema version.
        "versionTablename" => version_table: Option<String> = None;
    }
}

impl DynamoDb {
    /// The keys of required tables that have no name.
    #[must_use]
    pub fn tables_missing(&self) -> Vec<&'static str> {
        let tables = [
            ("cacheTablename", &self.cache_table),
            ("repoMetaTablename", &self.repository_table),
            ("imageMetaTablename", &self.manifest_table),
            ("versionTablename", &self.version_table),
        ];
        tables.into_iter().filter(|(_, name)| given(name).is_none()).map(|(key, _)| key).collect()
    }

    /// The tables with metadata of content, by their keys. Those of users are not among them: only
    /// the default store uses those.
    fn content_tables(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let tables = [
            ("cacheTablename", &self.cache_table),
            ("repoMetaTablename", &self.repository_table),
            ("imageMetaTablename", &self.manifest_table),
            ("repoBlobsInfoTablename", &self.repository_blobs_table),
            ("versionTablename", &self.version_table),
        ];
        tables.into_iter().filter_map(|(key, name)| Some((key, given(name)?)))
    }
}

/// The value of a key. Empty text means none.
fn given(value: &Option<String>) -> Option<&str> {
    value.as_deref().filter(|text| !text.is_empty())
}

impl DriverSection for DynamoDb {
    /// Names the tables that the file omits: many files from zot's manual name one table only.
    fn settle(&mut self, _: &KeyPath, _: &ConfigReport) {
        let Some(blobs) = given(&self.cache_table).map(str::to_owned) else { return };
        let others = [
            (&mut self.repository_table, "repositories"),
            (&mut self.manifest_table, "manifests"),
            (&mut self.version_table, "version"),
        ];
        for (table, holds) in others {
            if given(table).is_none() {
                *table = Some(format!("{blobs}-{holds}"));
            }
        }
    }

    fn check(&self, path: &KeyPath, report: &ConfigReport) {
        if given(&self.cache_table).is_none() {
            report.problem(
                &path.key("cacheTablename"),
                "names the DynamoDB table that stores the metadata: give it a name",
            );
        }
        if self.api_key_table.is_some() && self.user_table.is_none() {
            report.warning(
                &path.key("apiKeyTablename"),
                "has no effect: API keys are stored with user records, in `userDataTablename`",
            );
        }
    }

    fn identity(&self) -> Vec<(&'static str, String)> {
        // Other services distinguish their tables by the endpoint.
        let is_amazons =
            given(&self.endpoint).is_none_or(|endpoint| endpoint.contains("amazonaws.com"));
        let region = given(&self.region).filter(|_| is_amazons).map(|region| ("region", region));
        region
            .into_iter()
            .chain(self.content_tables())
            .map(|(key, value)| (key, value.to_owned()))
            .collect()
    }

    fn services(&self, path: &KeyPath) -> Vec<ExternalService> {
        let endpoint = self.endpoint.as_deref();
        endpoint
            .and_then(|url| ExternalService::at_url(path.key("endpoint"), url, "https"))
            .into_iter()
            .collect()
    }
}

impl DatabaseSection for DynamoDb {
    fn tables(&self) -> DatabaseTables<'_> {
        DatabaseTables {
            at: vec![Some(self.endpoint.as_deref().unwrap_or_default()), self.region.as_deref()],
            names: self.content_tables().map(|(_, name)| name).collect(),
        }
    }
}
