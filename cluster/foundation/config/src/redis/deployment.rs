//! Converts a Redis section to the form of the deployment, the servers' addresses, and the use of
//! TLS.

use std::path::PathBuf;

use super::{RedisConfig, url};
use crate::key_path::KeyPath;
use crate::report::ConfigReport;

/// The default port of servers.
const PORT: u16 = 6379;
/// The default port of sentinels.
const SENTINEL_PORT: u16 = 26379;

/// The servers of a Redis deployment, and the settings for connections.
#[derive(Clone, Debug, PartialEq)]
pub struct RedisDeployment {
    /// The form of the deployment.
    pub form: RedisTopology,
    /// The servers to connect to first, at least one.
    pub servers: Vec<RedisServer>,
    /// The settings of TLS, if it is used.
    pub tls: Option<RedisTls>,
    /// All keys, those of the URL among them.
    pub settings: RedisConfig,
}

/// The form of a deployment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RedisTopology {
    /// One server.
    Single,
    /// Sentinels, which know the address of a primary.
    Sentinels {
        /// The name of the primary.
        master: String,
    },
    /// A cluster, whose servers share the keys.
    Cluster,
}

/// The address of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RedisServer {
    /// A port of a host.
    Tcp {
        /// Name or address, without brackets.
        host: String,
        /// Port.
        port: u16,
    },
    /// A socket in the file system.
    Unix(PathBuf),
}

/// The settings of TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RedisTls {
    /// Whether the server's certificate is verified.
    pub verify: bool,
    /// PEM file of the CAs to verify it with; those of the system if absent.
    pub ca_certificates: Option<PathBuf>,
}

/// Combines the URL and the other keys. Returns `None` after a problem.
pub(super) fn read(
    redis: &RedisConfig,
    path: &KeyPath,
    report: &ConfigReport,
) -> Option<RedisDeployment> {
    let (settings, scheme) = match &redis.url {
        Some(text) => url::merge(text.reveal(), redis, path, report)?,
        None => (redis.clone(), url::RedisUrlScheme::Redis),
    };
    let form = form(&settings);
    let tls = (scheme == url::RedisUrlScheme::Rediss).then(|| RedisTls {
        verify: !settings.skip_verify,
        ca_certificates: settings.ca_certificates.clone(),
    });
    let servers = match scheme {
        url::RedisUrlScheme::Unix(socket) => vec![RedisServer::Unix(socket)],
        url::RedisUrlScheme::Redis | url::RedisUrlScheme::Rediss => {
            tcp_servers(&settings, &form, path, report)?
        }
    };
    let reach = RedisDeployment { form, servers, tls, settings };
    check(&reach, path, report).then_some(reach)
}

fn form(settings: &RedisConfig) -> RedisTopology {
    match &settings.master_name {
        Some(master) => RedisTopology::Sentinels { master: master.clone() },
        None if settings.addresses.len() > 1 => RedisTopology::Cluster,
        None => RedisTopology::Single,
    }
}

fn tcp_servers(
    settings: &RedisConfig,
    form: &RedisTopology,
    path: &KeyPath,
    report: &ConfigReport,
) -> Option<Vec<RedisServer>> {
    if settings.addresses.is_empty() {
        report.problem(&path.key("url"), "either `url` or `addr` is needed");
        return None;
    }
    let port = if matches!(form, RedisTopology::Sentinels { .. }) { SENTINEL_PORT } else { PORT };
    let server = |(index, address): (usize, &String)| {
        let server = tcp_server(address, port);
        if server.is_none() {
            report.problem(
                &path.key("addr").index(index),
                format!("expected `host:port`, is {address:?}"),
            );
        }
        server
    };
    settings.addresses.iter().enumerate().map(server).collect()
}

/// `host`, `host:port`, `:port` on this machine, or `[address]:port`.
fn tcp_server(address: &str, default_port: u16) -> Option<RedisServer> {
    let (host, port) = match address.strip_prefix('[') {
        Some(rest) => rest.split_once(']')?,
        None => address.split_at(address.find(':').unwrap_or(address.len())),
    };
    let port = match port.strip_prefix(':') {
        Some(port) => port.parse().ok()?,
        None if port.is_empty() => default_port,
        None => return None,
    };
    let host = if host.is_empty() { "localhost" } else { host };
    let plain = !host.contains(|c: char| c.is_whitespace() || matches!(c, '/' | '@'));
    plain.then(|| RedisServer::Tcp { host: host.to_owned(), port })
}

/// Reports settings that contradict each other. Returns whether there are none.
fn check(reach: &RedisDeployment, path: &KeyPath, report: &ConfigReport) -> bool {
    let settings = &reach.settings;
    let socket = matches!(reach.servers[..], [RedisServer::Unix(_)]);
    let problems = [
        (
            socket && reach.form != RedisTopology::Single,
            "master_name",
            "cannot be used with a `unix://` URL",
        ),
        (
            reach.tls.is_none() && settings.ca_certificates.is_some(),
            "cacert",
            "needs a `rediss://` URL",
        ),
        (reach.tls.is_none() && settings.skip_verify, "skip_verify", "needs a `rediss://` URL"),
        (
            settings.password.is_some() && settings.password_file.is_some(),
            "password_file",
            "cannot be used with `password`, or with a password in `url`: keep one of them",
        ),
        (!matches!(settings.protocol, None | Some(0 | 2 | 3)), "protocol", "must be 2 or 3"),
    ];
    for (_, key, message) in problems.iter().filter(|(wrong, ..)| *wrong) {
        report.problem(&path.key(key), *message);
    }
    problems.iter().all(|(wrong, ..)| !wrong)
}
