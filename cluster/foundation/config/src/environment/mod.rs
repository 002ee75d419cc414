//! Checks that this machine has the files, directories and addresses of a configuration, without
//! changing anything.

pub(crate) mod address;
pub(crate) mod client;
mod disk;
pub(crate) mod docker;
mod logins;
pub(crate) mod scanners;
pub(crate) mod services;

use std::path::PathBuf;

use crate::cluster::ClusterConfig;
use crate::extensions::ExtensionsConfig;
use crate::http::HttpConfig;
use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::storage::StoreConfig;
use crate::{Config, ConfigError, ServerProgram};

/// Reports every file, directory and address that cannot be used as the configuration says.
pub(crate) fn check(config: &Config, part: ServerProgram, report: &ConfigReport) {
    if part.stores() {
        check_directories(config, report);
    }
    for (key, file) in [("log.output", &config.log.output), ("log.audit", &config.log.audit)] {
        if let Some(file) = file {
            disk::check_appendable(file, &KeyPath::of(key), report);
        }
    }
    for (key, file) in files(config, part) {
        if let Some(file) = file {
            disk::check_readable(&file, &key, report);
        }
    }
    if part.serves_clients() {
        report_unusable(logins::read_credentials(&config.http), report);
        address::check(&config.http, &KeyPath::of("http"), report);
    }
    // Distribution's debug port is open without metrics too.
    let metrics = config.extensions.metrics.as_ref();
    let metrics = metrics.filter(|metrics| metrics.enable || config.http.imitates_distribution());
    if let Some(listen) = metrics.and_then(|metrics| metrics.prometheus.listen.as_ref()) {
        address::check_listen(listen, &KeyPath::of("extensions.metrics.prometheus.listen"), report);
    }
    if let Some(cluster) = &config.cluster {
        report_unusable(
            vec![(KeyPath::of("cluster.claimKeyFile"), cluster.claim_secrets().map(drop))],
            report,
        );
    }
    if part != ServerProgram::AllInOne && config.cluster.is_none() {
        let message = "is missing: nodes and gateways find each other by its `nodes` and `hashKey`";
        report.problem(&KeyPath::of("cluster"), message);
    }
}

fn check_directories(config: &Config, report: &ConfigReport) {
    for (path, store) in
        config.storage.stores().filter(|(_, store)| !store.root_directory.as_os_str().is_empty())
    {
        disk::check_writable_directory(&store.root_directory, &path.key("rootDirectory"), report);
    }
    if let Some(directory) = config.cluster.as_ref().and_then(|cluster| cluster.directory.as_ref())
    {
        disk::check_writable_directory(directory, &KeyPath::of("cluster.directory"), report);
    }
    if let Some(cache) = &config.storage.all.blob_cache {
        disk::check_writable_directory(
            &cache.directory,
            &KeyPath::of("storage.blobCache.directory"),
            report,
        );
    }
    if let Some(directory) = config
        .extensions
        .sync
        .as_ref()
        .filter(|sync| sync.enable)
        .and_then(|sync| sync.download_dir.as_ref())
    {
        disk::check_writable_directory(
            directory,
            &KeyPath::of("extensions.sync.downloadDir"),
            report,
        );
    }
    let replication = config.extensions.enabled_replication();
    if let Some(directory) = replication.and_then(|replication| replication.download_dir.as_ref()) {
        let path = KeyPath::of("extensions.replication.downloadDir");
        disk::check_writable_directory(directory, &path, report);
    }
}

/// Reports files that can be read but have the wrong content.
fn report_unusable(read: Vec<(KeyPath, Result<(), ConfigError>)>, report: &ConfigReport) {
    for (path, error) in read.into_iter().filter_map(|(path, read)| Some((path, read.err()?))) {
        // `disk::check_readable` reports files that cannot be read.
        if !matches!(error, ConfigError::Read { .. }) {
            report.problem(&path, error.to_string());
        }
    }
}

/// A setting, and the file that it names, if it is set.
type NamedFile = (KeyPath, Option<PathBuf>);

/// Every file that will be read.
fn files(config: &Config, part: ServerProgram) -> Vec<NamedFile> {
    let mut files = Vec::new();
    if part.serves_clients() {
        files.extend(http_files(&config.http));
        files.extend(logins::files_of_robots(&config.projects));
    }
    if part.serves_clients() || config.extensions.verifies_new_images() {
        let trust = config.extensions.trust.as_ref().filter(|trust| trust.enable);
        let root = trust.and_then(|trust| trust.trusted_root.clone());
        files.push((KeyPath::of("extensions.trust.trustedRoot"), root));
    }
    if part.stores() {
        files.extend(config.storage.stores().flat_map(|(path, store)| store_files(store, &path)));
        files.extend(sync_files(&config.extensions));
        files.extend(replication_files(&config.extensions));
    }
    files.extend(event_files(&config.extensions, part));
    files.extend(config.cluster.iter().flat_map(cluster_files));
    files
}

fn cluster_files(cluster: &ClusterConfig) -> Vec<NamedFile> {
    let path = KeyPath::of("cluster");
    let mut files = vec![(path.key("claimKeyFile"), cluster.claim_key_file.clone())];
    if let Some(tls) = &cluster.tls {
        let path = path.key("tls");
        files.push((path.key("cert"), tls.cert.clone()));
        files.push((path.key("key"), tls.key.clone()));
        files.push((path.key("cacert"), tls.cacert.clone()));
    }
    files.extend(cluster.redis.iter().flat_map(|redis| redis.files(&path.key("redis"))));
    files
}

fn store_files(store: &StoreConfig, path: &KeyPath) -> Vec<NamedFile> {
    let (driver, database) = (store.storage_driver.as_ref(), store.database());
    let content = driver.map(|driver| driver.section().files(&path.key("storageDriver")));
    let metadata = database.map(|database| database.section().files(&path.key("cacheDriver")));
    content.into_iter().chain(metadata).flatten().collect()
}

fn http_files(http: &HttpConfig) -> Vec<NamedFile> {
    let mut files = logins::files(http);
    if http.imitates_distribution() {
        // Distribution starts without its htpasswd file.
        let htpasswd = KeyPath::of("http.auth.htpasswd.path");
        let is_missing = |file: &PathBuf| matches!(file.try_exists(), Ok(false));
        files.retain(|(key, file)| *key != htpasswd || !file.as_ref().is_some_and(is_missing));
    }
    if let Some(tls) = &http.tls {
        let path = KeyPath::of("http.tls");
        files.push((path.key("cert"), Some(tls.cert.clone())));
        files.push((path.key("key"), Some(tls.key.clone())));
        files.push((path.key("cacert"), tls.cacert.clone()));
    }
    files
}

fn event_files(extensions: &ExtensionsConfig, part: ServerProgram) -> Vec<NamedFile> {
    let path = KeyPath::of("extensions.events.sinks");
    let mut files = Vec::new();
    for (index, sink) in extensions.event_sinks().iter().enumerate() {
        if !part.stores() && !sink.is_notified_by_gateways() {
            continue;
        }
        let path = path.index(index);
        let credentials =
            sink.credentials.as_ref().and_then(|credentials| credentials.file.clone());
        files.push((path.key("credentials.file"), credentials));
        if let Some(tls) = &sink.tls {
            files.push((path.key("tlsconfig.cacertfile"), tls.ca_cert_file.clone()));
            files.push((path.key("tlsconfig.certfile"), tls.cert_file.clone()));
            files.push((path.key("tlsconfig.keyfile"), tls.key_file.clone()));
        }
    }
    files
}

fn replication_files(extensions: &ExtensionsConfig) -> Vec<NamedFile> {
    let file = extensions.enabled_replication().and_then(|it| it.credentials_file.clone());
    vec![(KeyPath::of("extensions.replication.credentialsFile"), file)]
}

fn sync_files(extensions: &ExtensionsConfig) -> Vec<NamedFile> {
    let Some(sync) = extensions.sync.as_ref().filter(|sync| sync.enable) else { return Vec::new() };
    let path = KeyPath::of("extensions.sync");
    let mut files = vec![(path.key("credentialsFile"), sync.credentials_file.clone())];
    for (index, helper) in
        sync.registries.iter().map(|registry| registry.oauth2.as_ref()).enumerate()
    {
        let path = path.key("registries").index(index).key("oauth2CredentialHelper");
        files.push((
            path.key("assertionFile"),
            helper.and_then(|helper| helper.assertion_file.clone()),
        ));
        files
            .push((path.key("signingFile"), helper.and_then(|helper| helper.signing_file.clone())));
        files.push((
            path.key("clientSecretFile"),
            helper.and_then(|helper| helper.client_secret_file.clone()),
        ));
    }
    files
}
