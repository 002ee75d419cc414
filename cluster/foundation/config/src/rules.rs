//! Validation across sections of the configuration. Each section's module checks the rest, and
//! knows no other section.

use crate::Config;
use crate::cluster::{ClusterConfig, ClusterTls, MANIFEST_BYTES_MAX, PLANE_PORT_OFFSET};
use crate::extensions::{ExtensionsConfig, SyncConfig, TrustConfig};
use crate::http::auth::{SessionDriver, SessionPlace};
use crate::http::pull_rules::PullRules;
use crate::http::{AccessControl, AuthConfig, HttpConfig, HttpTls};
use crate::key_path::KeyPath;
use crate::projects::is_project_name;
use crate::report::ConfigReport;
use crate::setting::size::{ByteSize, SpaceShare};
use crate::storage::driver_section::choices;
use crate::storage::{CacheDriver, StorageConfig, StoreConfig};

/// The default prefix of keys in the Redis of `sessionDriver`, the same as zot's.
const SESSION_KEY_PREFIX: &str = "zotsession";

/// Fills in the defaults that depend on other sections.
pub(crate) fn settle(config: &mut Config) {
    let cluster_tls = config.cluster.as_mut().and_then(|cluster| cluster.tls.as_mut());
    if let (Some(members), Some(clients)) = (cluster_tls, &config.http.tls) {
        share_certificate(members, clients);
    }
}

/// Uses the certificate for clients between members too, if the file names no other: zot's
/// scale-out files name the CA only.
fn share_certificate(members: &mut ClusterTls, clients: &HttpTls) {
    if members.cert.is_none() && members.key.is_none() {
        (members.cert, members.key) = (Some(clients.cert.clone()), Some(clients.key.clone()));
    }
}

/// Checks every rule between sections.
pub(crate) fn check(config: &Config, report: &ConfigReport) {
    let Config { storage, http, extensions, cluster, .. } = config;
    check_local_parts(storage, cluster.as_ref(), report);
    check_pull_rules(config, report);
    check_weighted_projects(config, report);
    check_extensions(extensions, storage, http, report);
    if config.projects.enable && http.access_control.is_none() {
        let message = "needs `http.accessControl`, with an `adminPolicy` that names the administrators: without it, everybody may do everything";
        report.problem(&KeyPath::of("projects.enable"), message);
    }
    if let Some(cluster) = cluster {
        check_plane_port(cluster, http, report);
        check_cluster_directory(cluster, storage, report);
        check_cluster_storage(cluster, storage, report);
        check_manifest_size(http, report);
        http.limits.check_in_cluster(&KeyPath::of("http.limits"), report);
    }
}

impl StorageConfig {
    /// Whether a process keeps unfinished uploads or browser sessions on the local disk, and no
    /// directory is configured for them.
    #[must_use]
    pub fn needs_temporary_directory(&self, cluster: Option<&ClusterConfig>) -> bool {
        self.stores().any(|(_, store)| {
            store.has_no_directory() && (cluster.is_none() || !store.shares_uploads(cluster))
        })
    }
}

/// Refuses to keep metadata in a temporary directory; unfinished uploads may be lost.
fn check_local_parts(
    storage: &StorageConfig,
    cluster: Option<&ClusterConfig>,
    report: &ConfigReport,
) {
    for (path, store) in storage.stores().filter(|(_, store)| store.has_no_directory()) {
        let path = path.key("rootDirectory");
        if store.database().is_none() {
            report.problem(&path, "is needed for the metadata: name a local directory, or keep it in a database with `cacheDriver`");
        } else if !store.shares_uploads(cluster) {
            let message = "is not set: uploads in progress are kept in a temporary directory, and are lost when this process restarts";
            report.warning(&path, message);
        }
    }
}

/// Warns of weights that no robot account can get.
fn check_weighted_projects(config: &Config, report: &ConfigReport) {
    for name in config.http.weights.projects.keys() {
        let path = KeyPath::of("http.weights.projects").entry(name);
        if !is_project_name(name) {
            report.warning(&path, "has no effect, because no project can have this name: write one name in lower case and without wildcards, such as `team-a`");
        } else if !config.projects.enable {
            report.warning(&path, "has no effect, because it applies to a project's robot accounts: set `projects.enable`, or use `http.weights.users`");
        }
    }
}

fn check_extensions(
    extensions: &ExtensionsConfig,
    storage: &StorageConfig,
    http: &HttpConfig,
    report: &ConfigReport,
) {
    let path = KeyPath::of("extensions");
    let is_remote = storage.stores().any(|(_, store)| store.storage_driver.is_some());
    let serves_metrics = extensions
        .metrics
        .as_ref()
        .is_some_and(|metrics| metrics.enable && metrics.prometheus.listen.is_none());
    if serves_metrics
        && http.access_control.as_ref().is_some_and(|rules| rules.metrics.is_for_nobody())
    {
        let message = "nobody may read the metrics: name `users` or an `anonymousPolicy` in `http.accessControl.metrics`, or set `prometheus.listen`";
        report.warning(&path.key("metrics"), message);
    }
    if let Some(replication) = extensions.enabled_replication()
        && is_remote
        && !replication.sites.is_empty()
        && replication.download_dir.is_none()
    {
        let message = "must name a local directory, because the content is in a remote store";
        report.problem(&path.key("replication.downloadDir"), message);
    }
    let Some(sync) = &extensions.sync else { return };
    let path = path.key("sync");
    if sync.enable && is_remote && sync.download_dir.is_none() {
        let message = "using both sync and remote storage features needs config.Extensions.Sync.DownloadDir to be specified";
        report.problem(&path.key("downloadDir"), message);
    }
    if let Some(size) = sync.cache_size.filter(|_| sync.enable) {
        check_cache_size(size, storage, &path.key("cacheSize"), report);
    }
    for (index, _) in sync
        .registries
        .iter()
        .enumerate()
        .filter(|(_, registry)| registry.preserve_digest && http.compat.is_empty())
    {
        let message = "needs `http.compat`: other media types could not be kept as they are";
        report.problem(&path.key("registries").index(index).key("preserveDigest"), message);
    }
}

/// Pull policies and cooldown rules need the extensions that verify whether an image meets them.
fn check_pull_rules(config: &Config, report: &ConfigReport) {
    let of_pulls = config.http.access_control.iter().flat_map(AccessControl::pull_rules);
    let of_pulls = of_pulls
        .map(|(glob, rules)| (KeyPath::of("http.accessControl.repositories").entry(glob), rules));
    let of_cooldowns = config.extensions.sync.iter().flat_map(SyncConfig::trusted_cooldowns);
    let of_cooldowns = of_cooldowns.map(|(path, trusted)| (path, trusted.rules()));
    let of_projects = config.projects.fixed.iter().enumerate().flat_map(|(index, project)| {
        let path = KeyPath::of("projects.static").index(index).key("pullPolicies");
        let policies = project.pull_policies.iter().enumerate();
        policies.map(move |(index, policy)| (path.index(index), policy.rules()))
    });
    for (path, rules) in of_pulls.chain(of_cooldowns).chain(of_projects) {
        for (key, message) in config.missing_extensions(&rules) {
            report.problem(&path.key(key), message);
        }
    }
}

impl Config {
    /// The keys of a pull policy that this registry cannot enforce, each with what it needs.
    #[must_use]
    pub fn missing_extensions(&self, rules: &PullRules) -> Vec<(&'static str, &'static str)> {
        let extensions = &self.extensions;
        let verifies = extensions.trust.as_ref().is_some_and(TrustConfig::is_on);
        let trust = extensions.trust.as_ref().filter(|trust| trust.enable && trust.cosign);
        let knows_authorities = trust.is_some_and(|trust| trust.trusted_root.is_some());
        let search = extensions.search.as_ref().filter(|search| search.enable);
        let scans = search.is_some_and(|search| search.cve.is_some());
        let mut missing = Vec::new();
        if rules.require_signature && !verifies {
            missing.push(("requireSignature", "needs `extensions.trust` with `cosign` or `notation`: without it no signature is verified"));
        }
        if !rules.signed_by.is_empty() && !knows_authorities {
            missing.push(("signedBy", "needs `cosign` and `trustedRoot` in `extensions.trust`: `cosign trusted-root create` or `gh attestation trusted-root` writes the file"));
        }
        if rules.vulnerabilities.is_some() && !scans {
            missing.push((
                "vulnerabilities",
                "needs `\"cve\": {}` in `extensions.search`: without it no image is scanned",
            ));
        }
        missing
    }
}

/// Only a local store has a disk with a size, and only garbage collection makes room.
fn check_cache_size(
    size: SpaceShare,
    storage: &StorageConfig,
    path: &KeyPath,
    report: &ConfigReport,
) {
    if matches!(size, SpaceShare::Percent(_))
        && storage.stores().any(|(_, store)| store.storage_driver.is_some())
    {
        report.problem(
            path,
            "must be a size such as `500GB`: a remote store has no disk with a size",
        );
    }
    if size == SpaceShare::Size(ByteSize::of_bytes(0)) {
        report.problem(path, "must be greater than zero: omit the key for an unlimited cache");
    }
    for (at, _) in storage.stores().filter(|(_, store)| !store.gc) {
        report.warning(
            path,
            format!("has no effect on the store in `{at}`, because its `gc` is off"),
        );
    }
}

/// Refuses an HTTP port that is too high to derive the port of the internal plane from it.
fn check_plane_port(cluster: &ClusterConfig, http: &HttpConfig, report: &ConfigReport) {
    if !cluster.members.is_empty()
        && cluster.listen.is_none()
        && http.port.checked_add(PLANE_PORT_OFFSET).is_none()
    {
        let message = format!(
            "nodes talk to each other on http.port + {PLANE_PORT_OFFSET}, which is above 65535: set `cluster.listen`"
        );
        report.problem(&KeyPath::of("cluster.members"), message);
    }
}

/// Refuses a cluster without a local directory for its state. `StoreConfig::check` refuses a local
/// store without a directory.
fn check_cluster_directory(
    cluster: &ClusterConfig,
    storage: &StorageConfig,
    report: &ConfigReport,
) {
    if cluster.directory.is_none() && storage.default.has_no_directory() {
        let message = "every node needs a local directory for the cluster state: set this, or `storage.rootDirectory`";
        report.problem(&KeyPath::of("cluster.directory"), message);
    }
}

/// Nodes must either all reach the same stores, or each have a disk of its own.
fn check_cluster_storage(cluster: &ClusterConfig, storage: &StorageConfig, report: &ConfigReport) {
    if cluster.node_addresses().len() < 2 {
        return;
    }
    let is_remote = storage.default.storage_driver.is_some();
    for (path, store) in storage.stores() {
        if store.storage_driver.is_some() != is_remote {
            report.problem(
                &path.key("storageDriver"),
                "the stores of a cluster must be either all remote or all local",
            );
        } else if is_remote && store.database().is_none() {
            refuse_local_metadata(store, &path, report);
        }
    }
    if !is_remote {
        let message = "every node has its own storage: a repository stays on the node that it was first pushed to, and is not available \
                       while that node is down";
        report.warning(&KeyPath::of("cluster"), message);
    } else if !storage.stores().all(|(_, store)| store.shares_uploads(Some(cluster))) {
        let message = "is not set: an upload is lost when its node stops, and its data stays in the storage. With metadata in PostgreSQL, this needs no Redis";
        report.warning(&KeyPath::of("cluster.redis"), message);
    }
}

/// Refuses a remote store whose metadata only one node can reach.
fn refuse_local_metadata(store: &StoreConfig, path: &KeyPath, report: &ConfigReport) {
    let needed = "all nodes must reach the same metadata";
    if store.cache_driver.is_some() {
        let message = format!(
            "{needed}: set this to true, so that `cacheDriver` is used. Without `dedupe`, it is false by default"
        );
        report.problem(&path.key("remoteCache"), message);
    } else {
        let databases = choices(CacheDriver::NAMES);
        let message = format!("{needed}: configure {databases}, or run one node only");
        report.problem(&path.key("cacheDriver"), message);
    }
}

/// Refuses manifests that do not fit into one message between members.
fn check_manifest_size(http: &HttpConfig, report: &ConfigReport) {
    let configured = http.limits.manifest_bytes_max;
    if configured > MANIFEST_BYTES_MAX {
        let message = format!("must be at most {MANIFEST_BYTES_MAX} in a cluster, is {configured}");
        report.problem(&KeyPath::of("http.limits.manifestBytesMax"), message);
    }
}

impl AuthConfig {
    /// The place of sessions: the Redis of `sessionDriver`, else that of the cluster, else the
    /// records that its gateways share.
    #[must_use]
    pub fn session_place(&self, cluster: Option<&ClusterConfig>) -> SessionPlace {
        match (&self.session_driver, cluster) {
            (Some(SessionDriver::Redis(redis)), _) => {
                let mut redis = redis.clone();
                redis.key_prefix.get_or_insert_with(|| SESSION_KEY_PREFIX.to_owned());
                SessionPlace::Redis(redis)
            }
            (_, None) => SessionPlace::Files,
            (None, Some(cluster)) => cluster
                .redis
                .clone()
                .map_or(SessionPlace::Records, |redis| SessionPlace::Redis(Box::new(redis))),
            (Some(SessionDriver::Local), Some(_)) => SessionPlace::Records,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_show_each_other_the_certificate_for_clients_unless_they_have_another() {
        let authority = || ClusterTls { cacert: Some("/ca".into()), ..ClusterTls::default() };
        let clients = HttpTls { cert: "/c".into(), key: "/k".into(), ..HttpTls::default() };
        let mut members = authority();
        share_certificate(&mut members, &clients);
        assert_eq!(
            members,
            ClusterTls { cert: Some("/c".into()), key: Some("/k".into()), ..authority() }
        );
        let own = ClusterTls { cert: Some("/own".into()), ..authority() };
        let mut members = own.clone();
        share_certificate(&mut members, &clients);
        assert_eq!(members, own);
    }
}
