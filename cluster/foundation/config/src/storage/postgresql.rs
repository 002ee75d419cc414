//! `cacheDriver` with the name `postgresql`: tables in a schema of a PostgreSQL database.

use std::collections::BTreeSet;
use std::path::PathBuf;

use super::driver_section::{DatabaseSection, DatabaseTables, DriverSection};
use crate::external_service::ExternalService;
use crate::key_path::KeyPath;
use crate::postgresql::PostgresConfig;
use crate::report::ConfigReport;
use crate::setting::secret::Secret;

impl DriverSection for PostgresConfig {
    fn check(&self, path: &KeyPath, report: &ConfigReport) {
        Self::check(self, path, report);
    }

    fn identity(&self) -> Vec<(&'static str, String)> {
        // A loaded configuration has no problems.
        let Ok(deployment) = self.deployment() else { return Vec::new() };
        // Like the path of the URL.
        vec![("url", format!("/{}", deployment.database)), ("schema", deployment.schema)]
    }

    fn services(&self, path: &KeyPath) -> Vec<ExternalService> {
        let servers = self.deployment().map(|deployment| deployment.servers).unwrap_or_default();
        let on_network = servers.iter().filter(|server| !server.host.starts_with('/'));
        on_network
            .map(|server| ExternalService::at(path.key("url"), &server.host, server.port))
            .collect()
    }

    fn files(&self, path: &KeyPath) -> Vec<(KeyPath, Option<PathBuf>)> {
        let tls = self.deployment().map(|deployment| deployment.tls).unwrap_or_default();
        let (certificate, key) = tls.certificate.unzip();
        vec![
            (path.key("password_file"), self.password_file.clone()),
            (path.key("cacert"), tls.ca_certificates),
            (path.key("url"), certificate),
            (path.key("url"), key),
        ]
    }
}

impl DatabaseSection for PostgresConfig {
    fn tables(&self) -> DatabaseTables<'_> {
        DatabaseTables {
            at: vec![self.url.as_ref().map(Secret::reveal)],
            names: BTreeSet::from([self.schema()]),
        }
    }

    fn keeps_uploads(&self) -> bool {
        true
    }
}
