//! Sections that describe a Redis server or cluster. They have the same keys wherever they appear.

mod deployment;
mod ineffective;
mod url;

use std::path::PathBuf;
use std::time::Duration;

pub use deployment::{RedisDeployment, RedisServer, RedisTls, RedisTopology};

use crate::external_service::ExternalService;
use crate::key_path::KeyPath;
use crate::report::{ConfigProblem, ConfigReport};
use crate::setting::secret::Secret;
use crate::setting::section::section;

section! {
    /// A Redis server or cluster, as a URL or as single keys. The URL's query may have the same
    /// keys, and takes precedence.
    ///
    /// Keys for connection pools and replicas have no effect, and cause a warning: there is one
    /// connection to each server, and commands go only to primaries.
    pub struct RedisConfig {
        /// `redis://`, `rediss://` or `unix://`, with options in its query; it may hold a password.
        "url" => url: Option<Secret> = None;
        /// Prefix of every key; if absent, each use of Redis has its own.
        "keyprefix" => key_prefix: Option<String> = None;
        /// Addresses as `host:port`; several without a master name are a cluster.
        "addr" => addresses: Vec<String> = Vec::new();
        /// Client name of the connections.
        "client_name" => client_name: Option<String> = None;
        /// Database number.
        "db" => database: u32 = 0;
        /// Version of the wire protocol, 2 or 3.
        "protocol" => protocol: Option<u32> = None;
        /// User name. It has no effect without `password`.
        "username" => username: Option<String> = None;
        /// Password.
        "password" => password: Option<Secret> = None;
        /// File with the password, instead of `password`. It is read for each new connection.
        "password_file" => password_file: Option<PathBuf> = None;
        /// User name for the sentinels.
        "sentinel_username" => sentinel_username: Option<String> = None;
        /// Password for the sentinels.
        "sentinel_password" => sentinel_password: Option<Secret> = None;
        /// Retries of a failed command; -1 for none, any other number for one.
        "max_retries" => max_retries: Option<i64> = None;
        /// Minimum backoff between connection attempts.
        "min_retry_backoff" => min_retry_backoff: Option<Duration> = None;
        /// Maximum backoff between connection attempts.
        "max_retry_backoff" => max_retry_backoff: Option<Duration> = None;
        /// Timeout for connecting.
        "dial_timeout" => dial_timeout: Option<Duration> = None;
        /// Timeout for a response.
        "read_timeout" => read_timeout: Option<Duration> = None;
        /// Timeout for sending a command.
        "write_timeout" => write_timeout: Option<Duration> = None;
        /// Whether the deadline of a caller bounds a command.
        "context_timeout_enabled" => context_timeout_enabled: bool = false;
        /// Whether connections are reused first in, first out.
        "pool_fifo" => pool_fifo: bool = false;
        /// Maximum size of the connection pool.
        "pool_size" => pool_size: Option<u32> = None;
        /// Timeout for getting a connection from the pool.
        "pool_timeout" => pool_timeout: Option<Duration> = None;
        /// Minimum number of idle connections.
        "min_idle_conns" => min_idle_connections: Option<u32> = None;
        /// Maximum number of idle connections.
        "max_idle_conns" => max_idle_connections: Option<u32> = None;
        /// Maximum number of connections.
        "max_active_conns" => max_active_connections: Option<u32> = None;
        /// Age of an idle connection at which it is closed.
        "conn_max_idle_time" => connection_max_idle_time: Option<Duration> = None;
        /// Age of a connection at which it is closed.
        "conn_max_lifetime" => connection_max_lifetime: Option<Duration> = None;
        /// Maximum number of redirects followed in a cluster.
        "max_redirects" => max_redirects: Option<i64> = None;
        /// Whether replicas may serve reads.
        "read_only" => read_only: bool = false;
        /// Whether reads go to the server with the lowest latency.
        "route_by_latency" => route_by_latency: bool = false;
        /// Whether reads go to a random server.
        "route_randomly" => route_randomly: bool = false;
        /// PEM file with the CA certificates that verify a `rediss://` server, instead of the
        /// system's.
        "cacert" => ca_certificates: Option<PathBuf> = None;
        /// Whether verification of a `rediss://` server's certificate is skipped.
        "skip_verify" => skip_verify: bool = false;
        /// Name of the master; the addresses are then sentinels.
        "master_name" => master_name: Option<String> = None;
        /// Whether the client does not identify itself to the server.
        "disable_identity" => disable_identity: bool = false;
        /// Suffix of the client's name.
        "identity_suffix" => identity_suffix: Option<String> = None;
        /// Whether unstable responses of protocol 3 are accepted.
        "unstable_resp3" => unstable_resp3: bool = false;
    }
}

impl RedisConfig {
    /// The prefix of every key, if the configuration has none.
    pub const KEY_PREFIX: &str = "zot";

    pub(crate) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        if let Some(reach) = deployment::read(self, path, report) {
            ineffective::warn(self, &reach, path, report);
        }
    }

    /// The addresses of the servers, and the settings for connections.
    ///
    /// # Errors
    /// All problems of the settings. A loaded configuration has none.
    pub fn reach(&self) -> Result<RedisDeployment, Vec<ConfigProblem>> {
        let report = ConfigReport::default();
        let reach = deployment::read(self, &KeyPath::of("redis"), &report);
        let (problems, _) = report.into_parts();
        reach.filter(|_| problems.is_empty()).ok_or(problems)
    }

    /// The servers that are reached over the network.
    pub(crate) fn services(&self, path: &KeyPath) -> Vec<ExternalService> {
        let servers = self.reach().map(|reach| reach.servers).unwrap_or_default();
        let services = servers.into_iter().filter_map(|server| match server {
            RedisServer::Tcp { host, port } => Some(ExternalService::at(path.clone(), &host, port)),
            RedisServer::Unix(_) => None,
        });
        services.collect()
    }

    /// The files with the CA certificates and the password. The URL may name them too.
    pub(crate) fn files(&self, path: &KeyPath) -> Vec<(KeyPath, Option<PathBuf>)> {
        let Ok(RedisDeployment { tls, settings, .. }) = self.reach() else { return Vec::new() };
        vec![
            (path.key("cacert"), tls.and_then(|tls| tls.ca_certificates)),
            (path.key("password_file"), settings.password_file),
        ]
    }
}

#[cfg(test)]
mod tests;
