//! `cluster`: the nodes and gateways that serve as one registry.

use std::path::{Path, PathBuf};

use crate::key_path::KeyPath;
use crate::redis::RedisConfig;
use crate::report::{ConfigReport, ConfigWarning};
use crate::setting::secret::Secret;
use crate::setting::section::section;

/// The length that the hash function's key has.
const HASH_KEY_BYTES: usize = 16;

/// The port of a member's internal plane minus its HTTP port, if the file has only `members`.
pub const PLANE_PORT_OFFSET: u16 = 10_000;

section! {
    /// The processes that form one registry.
    pub struct ClusterConfig {
        /// HTTP addresses (`host:port`) of all processes, in the same order in every file. For
        /// processes that are gateway and node in one.
        "members" => members: Vec<String> = Vec::new();
        /// Internal plane addresses (`host:port`) of the nodes. Nodes use them to form the cluster,
        /// and gateways to find it.
        "nodes" => nodes: Vec<String> = Vec::new();
        /// Key that distributes repositories over the nodes, 16 characters, the same in every file.
        "hashKey" => hash_key: Secret = Secret::default();
        /// Cluster secret with which gateways and nodes authenticate each other: at least 16
        /// characters, the same in every file; `hashKey` if absent.
        "claimKey" => claim_key: Option<Secret> = None;
        /// Previous cluster secret. Members accept both, so that the secret can be rotated one
        /// member at a time.
        "oldClaimKey" => old_claim_key: Option<Secret> = None;
        /// File with the cluster secret, instead of `claimKey`. Changes apply without a restart.
        "claimKeyFile" => claim_key_file: Option<PathBuf> = None;
        /// Name of this node in logs; the host name if absent.
        "name" => name: Option<String> = None;
        /// `address:port` on which this node's internal plane listens; if absent, the port of
        /// `advertise` on every address, or on loopback if `advertise` names loopback.
        "listen" => listen: Option<String> = None;
        /// `host:port` at which other nodes reach this one; if absent, the node in the file that is
        /// on this host.
        "advertise" => advertise: Option<String> = None;
        /// Local directory for the cluster state; if absent, `_cluster` in the root directory of
        /// the storage, or with `members`, `_members/PORT/_cluster` there.
        "directory" => directory: Option<PathBuf> = None;
        /// Certificates for mutual TLS between members.
        "tls" => tls: Option<ClusterTls> = None;
        /// Redis for uploads in progress, so that any node can continue them, and for browser
        /// sessions and rate limits. Not needed with metadata in PostgreSQL.
        "redis" => redis: Option<RedisConfig> = None;
    }
}

section! {
    /// Certificates for mutual TLS between members.
    pub struct ClusterTls {
        /// Certificate file for connections to other members; without it and its key, those of
        /// `http.tls` are used.
        "cert" => cert: Option<PathBuf> = None;
        /// Private key file of that certificate.
        "key" => key: Option<PathBuf> = None;
        /// CA certificate file that verifies other members.
        "cacert" => cacert: Option<PathBuf> = None;
    }
}

/// The largest manifest that members hand to each other, in bytes: it must fit into one message.
pub const MANIFEST_BYTES_MAX: u64 = 15 * 1024 * 1024;

impl ClusterConfig {
    /// The addresses of the nodes' internal planes, in the order of the file.
    #[must_use]
    pub fn node_addresses(&self) -> Vec<String> {
        if self.nodes.is_empty() {
            self.members.iter().filter_map(|member| plane_of(member)).collect()
        } else {
            self.nodes.clone()
        }
    }

    /// The directory of this process in the root directory of a store. In zot's scale-out files all
    /// members on a host have the same root directory.
    #[must_use]
    pub fn own_directory(&self, root: &Path, http_port: u16) -> PathBuf {
        if self.members.is_empty() {
            root.to_owned()
        } else {
            root.join("_members").join(http_port.to_string())
        }
    }

    /// The key that repositories are hashed with.
    #[must_use]
    pub fn hash_key_bytes(&self) -> Option<[u8; HASH_KEY_BYTES]> {
        self.hash_key.reveal().as_bytes().try_into().ok()
    }

    /// Returns what writes the setting of this configuration that names nodes.
    #[must_use]
    pub fn correction(&self) -> fn(&[String]) -> String {
        if self.members.is_empty() { nodes_setting } else { members_setting }
    }

    /// Warns that the `lost` ones of the named nodes are no members any more.
    #[must_use]
    pub fn warn_of_lost(&self, lost: &[String], members: &[String]) -> ConfigWarning {
        let message = format!(
            "{} of {} are no longer members of the cluster ({}): replace the list with {}",
            lost.len(),
            self.node_addresses().len(),
            lost.join(", "),
            self.correction()(members)
        );
        ConfigWarning {
            path: KeyPath::of(if self.members.is_empty() {
                "cluster.nodes"
            } else {
                "cluster.members"
            }),
            message,
        }
    }

    pub(crate) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        match (self.members.is_empty(), self.nodes.is_empty()) {
            (true, true) => report.problem(
                &path.key("members"),
                "cannot have 0 members in a scale out cluster: give `members` or `nodes`",
            ),
            (false, false) => {
                report.problem(&path.key("nodes"), "give either `members` or `nodes`")
            }
            _ => {}
        }
        check_addresses(&self.members, &path.key("members"), report);
        check_addresses(&self.nodes, &path.key("nodes"), report);
        for (key, address) in [("listen", &self.listen), ("advertise", &self.advertise)] {
            check_address(address.as_deref(), &path.key(key), report);
        }
        if self.hash_key_bytes().is_none() {
            report.problem(
                &path.key("hashKey"),
                "hashKey for scale out cluster must have 16 characters",
            );
        }
        self.check_claim_secrets(path, report);
        if self
            .tls
            .as_ref()
            .is_some_and(|tls| tls.cert.is_none() || tls.key.is_none() || tls.cacert.is_none())
        {
            report.problem(&path.key("tls"), "set `cert`, `key` and `cacert` together: nodes and gateways check each other's certificates");
        }
        if let Some(redis) = &self.redis {
            redis.check(&path.key("redis"), report);
        }
    }
}

/// The address of a member's internal plane. `member` is that of its HTTP.
fn plane_of(member: &str) -> Option<String> {
    let (host, port) = host_and_port(member)?;
    Some(format!("{host}:{}", port.checked_add(PLANE_PORT_OFFSET)?))
}

/// Writes the setting that names nodes by the addresses of their internal planes.
fn nodes_setting(planes: &[String]) -> String {
    format!("\"nodes\": {planes:?}")
}

/// Writes the setting that names processes which are gateway and node in one, by the addresses of
/// their internal planes.
fn members_setting(planes: &[String]) -> String {
    let http_of = |plane: &String| {
        let (host, port) = host_and_port(plane)?;
        Some(format!("{host}:{}", port.checked_sub(PLANE_PORT_OFFSET)?))
    };
    format!("\"members\": {:?}", planes.iter().filter_map(http_of).collect::<Vec<_>>())
}

/// Splits a `host:port`. Returns `None` for everything else, also for a URL.
#[must_use]
pub fn host_and_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    (!host.is_empty() && !host.contains('/')).then_some((host, port.parse().ok()?))
}

/// Refuses an address that is no `host:port`.
pub(crate) fn check_address(address: Option<&str>, path: &KeyPath, report: &ConfigReport) {
    if let Some(address) = address.filter(|address| host_and_port(address).is_none()) {
        report.problem(path, format!("expected `host:port`, found {address:?}"));
    }
}

fn check_addresses(addresses: &[String], path: &KeyPath, report: &ConfigReport) {
    for (index, address) in addresses.iter().enumerate() {
        let path = path.index(index);
        check_address(Some(address), &path, report);
        if addresses[..index].contains(address) {
            report.problem(&path, format!("{address} is listed twice"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_internal_plane_of_a_member_is_above_its_http() {
        let cluster = ClusterConfig {
            members: vec!["a:9000".to_owned(), "[::1]:9001".to_owned()],
            ..ClusterConfig::default()
        };
        assert_eq!(cluster.node_addresses(), ["a:19000", "[::1]:19001"]);
        assert_eq!(
            members_setting(&cluster.node_addresses()),
            r#""members": ["a:9000", "[::1]:9001"]"#
        );
        assert_eq!(
            nodes_setting(&["a:1".to_owned(), "b:1".to_owned()]),
            r#""nodes": ["a:1", "b:1"]"#
        );
        let cluster =
            ClusterConfig { nodes: vec!["n1:9090".to_owned()], ..ClusterConfig::default() };
        assert_eq!(cluster.node_addresses(), ["n1:9090"]);
    }

    #[test]
    fn members_of_one_host_have_directories_of_their_own_in_the_one_that_their_files_name() {
        let members = ClusterConfig {
            members: vec!["h:9000".to_owned(), "h:9001".to_owned()],
            ..ClusterConfig::default()
        };
        let own = |port| members.own_directory(Path::new("/d"), port);
        assert_eq!(
            [own(9000), own(9001)],
            [PathBuf::from("/d/_members/9000"), PathBuf::from("/d/_members/9001")]
        );
        let nodes = ClusterConfig { nodes: vec!["h:9090".to_owned()], ..ClusterConfig::default() };
        assert_eq!(nodes.own_directory(Path::new("/d"), 9000), Path::new("/d"));
    }
}
