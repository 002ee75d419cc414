//! Sections that describe a PostgreSQL database, on one server or on several of which one is the
//! primary.

mod options;
mod url;

use std::path::PathBuf;
use std::time::Duration;

use crate::key_path::KeyPath;
use crate::report::{ConfigProblem, ConfigReport};
use crate::setting::secret::Secret;
use crate::setting::section::section;
use options::ConnectionOptions;

/// The longest name in PostgreSQL, in bytes.
const NAME_BYTES_MAX: usize = 63;
/// The maximum number of connections of one process. A server has 100 unless it is configured
/// otherwise.
const CONNECTIONS_MAX: u32 = 1000;
/// The connections of a process, unless `pool_size` sets them.
const CONNECTIONS: u32 = 16;
/// The schema, unless `schema` sets it.
const SCHEMA: &str = "zot";

section! {
    /// A PostgreSQL database.
    pub struct PostgresConfig {
        /// `postgresql://USER:PASSWORD@HOST/DATABASE`, with any number of hosts and libpq's options,
        /// or libpq's `keyword=value` form.
        "url" => url: Option<Secret> = None;
        /// User name, if the URL has none.
        "username" => username: Option<String> = None;
        /// Password, if the URL has none.
        "password" => password: Option<Secret> = None;
        /// File with the password, instead of `password`. It is read for each new connection.
        "password_file" => password_file: Option<PathBuf> = None;
        /// PEM file with the CA certificates that verify the server, instead of the system's.
        "cacert" => ca_certificates: Option<PathBuf> = None;
        /// Maximum size of the connection pool; 16 if absent.
        "pool_size" => pool_size: Option<u32> = None;
        /// Schema of the tables, created when absent; `zot` if absent.
        "schema" => schema: Option<String> = None;
    }
}

/// The servers of a PostgreSQL database, and the settings for connections.
#[derive(Clone, Debug, PartialEq)]
pub struct PostgresDeployment {
    /// The servers, at least one.
    pub servers: Vec<PostgresServer>,
    /// The name of the database.
    pub database: String,
    /// The user to log in as.
    pub user: String,
    /// The password to log in with.
    pub password: Option<Secret>,
    /// The file with the password, if there is no `password`.
    pub password_file: Option<PathBuf>,
    /// The settings of TLS.
    pub tls: PostgresTls,
    /// The name that the servers show for the connections.
    pub application_name: String,
    /// The longest wait for a connection, if it is set.
    pub connect_timeout: Option<Duration>,
    /// Command-line options for the server's sessions (`options`).
    pub server_options: Option<String>,
    /// The TCP keepalive settings.
    pub keepalive: PostgresKeepalive,
    /// The maximum number of connections at a time.
    pub connections_max: usize,
    /// The schema of the tables.
    pub schema: String,
}

/// The address of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PostgresServer {
    /// Name or address, without brackets; a path for a directory with a socket.
    pub host: String,
    /// Port, which is also a part of a socket's name.
    pub port: u16,
}

/// The settings of TLS.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PostgresTls {
    /// Whether TLS is used, and what is verified.
    pub mode: PostgresTlsMode,
    /// PEM file of the CAs to verify servers with; those of the system if absent.
    pub ca_certificates: Option<PathBuf>,
    /// PEM files with the certificate that the registry shows, and its key.
    pub certificate: Option<(PathBuf, PathBuf)>,
    /// Whether a login proves that no other server is in between.
    pub channel_binding: PostgresChannelBinding,
    /// Whether the TLS handshake starts at once (`sslnegotiation=direct`).
    pub is_direct: bool,
}

/// libpq's `channel_binding`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PostgresChannelBinding {
    /// Never used.
    Disable,
    /// Used if the server offers it.
    #[default]
    Prefer,
    /// The login fails without it.
    Require,
}

/// The TCP keepalive settings, as far as the URL has them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PostgresKeepalive {
    /// `keepalives=0`.
    pub is_disabled: bool,
    /// `keepalives_idle`.
    pub idle: Option<Duration>,
    /// `keepalives_interval`.
    pub interval: Option<Duration>,
    /// `keepalives_count`.
    pub count: Option<u32>,
    /// `tcp_user_timeout`.
    pub user_timeout: Option<Duration>,
}

/// Whether TLS is used, and what is verified: `sslmode` of PostgreSQL's own clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PostgresTlsMode {
    /// No TLS.
    Disable,
    /// TLS if the server has it. Nothing is verified.
    #[default]
    Prefer,
    /// Always TLS. Nothing is verified.
    Require,
    /// The server's certificate is verified, but not its name.
    VerifyAuthority,
    /// The server's certificate and its name are verified.
    VerifyFull,
}

impl PostgresConfig {
    /// Reports settings that cannot work.
    pub(crate) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        self.read(path, report);
    }

    /// The servers and the settings for connections.
    ///
    /// # Errors
    /// All problems of the settings. A loaded configuration has none.
    pub fn deployment(&self) -> Result<PostgresDeployment, Vec<ConfigProblem>> {
        let report = ConfigReport::default();
        let deployment = self.read(&KeyPath::of("postgresql"), &report);
        let (problems, _) = report.into_parts();
        deployment.filter(|_| problems.is_empty()).ok_or(problems)
    }

    /// The schema of the tables.
    #[must_use]
    pub fn schema(&self) -> &str {
        self.schema.as_deref().filter(|name| !name.is_empty()).unwrap_or(SCHEMA)
    }

    fn read(&self, path: &KeyPath, report: &ConfigReport) -> Option<PostgresDeployment> {
        if !is_name(self.schema()) {
            report.problem(
                &path.key("schema"),
                "must consist of lower-case letters, digits and `_`, and not begin with a digit or `pg_`",
            );
        }
        let connections = self.pool_size.filter(|size| *size > 0).unwrap_or(CONNECTIONS);
        if connections > CONNECTIONS_MAX {
            report.problem(&path.key("pool_size"), format!("must be at most {CONNECTIONS_MAX}"));
        }
        let Some(text) = &self.url else {
            report.problem(
                &path.key("url"),
                "names the database: set it, such as `postgresql://zot:PASSWORD@db.example/zot`",
            );
            return None;
        };
        let url = match ConnectionOptions::parse(text.reveal()) {
            Ok(url) => url,
            Err(message) => {
                report.problem(&path.key("url"), message);
                return None;
            }
        };
        let Some(user) = url.user.or_else(|| self.username.clone()) else {
            report.problem(&path.key("username"), "must be set, or be in `url`");
            return None;
        };
        for key in url.ignored {
            report.warning(
                &path.key("url"),
                format!("`{key}` has no effect: it is for other clients"),
            );
        }
        let password = url.password.map(Secret::new).or_else(|| self.password.clone());
        if password.is_some() && self.password_file.is_some() {
            let message =
                "cannot be used with `password`, or with a password in `url`: keep one of them";
            report.problem(&path.key("password_file"), message);
        }
        Some(PostgresDeployment {
            servers: url.servers,
            database: url.database.unwrap_or_else(|| user.clone()),
            user,
            password,
            password_file: self.password_file.clone(),
            tls: self.with_cacert(url.tls, path, report),
            application_name: url.application_name.unwrap_or_else(|| "zot".to_owned()),
            connect_timeout: url.connect_timeout,
            server_options: url.server_options,
            keepalive: url.keepalive,
            connections_max: usize::try_from(connections).unwrap_or(usize::MAX),
            schema: self.schema().to_owned(),
        })
    }

    /// Adds `cacert` to the TLS settings of the URL.
    fn with_cacert(
        &self,
        mut tls: PostgresTls,
        path: &KeyPath,
        report: &ConfigReport,
    ) -> PostgresTls {
        tls.ca_certificates = tls.ca_certificates.or_else(|| self.ca_certificates.clone());
        match (tls.mode, &tls.ca_certificates) {
            // libpq does this too.
            (PostgresTlsMode::Require, Some(_)) => tls.mode = PostgresTlsMode::VerifyAuthority,
            (PostgresTlsMode::Disable | PostgresTlsMode::Prefer, Some(_)) => {
                report.problem(&path.key("cacert"), "needs `sslmode=verify-full` in `url`");
            }
            (PostgresTlsMode::VerifyAuthority, None) => report.warning(
                &path.key("url"),
                "`sslmode=verify-ca` without `cacert` accepts any certificate of a public CA: use `verify-full`",
            ),
            _ => {}
        }
        tls
    }
}

impl PostgresTlsMode {
    /// Whether servers need a certificate of a trusted CA.
    #[must_use]
    pub fn verifies(self) -> bool {
        matches!(self, Self::VerifyAuthority | Self::VerifyFull)
    }
}

/// Whether a schema can have this name without quotes.
fn is_name(text: &str) -> bool {
    text.len() <= NAME_BYTES_MAX
        && !text.starts_with("pg_")
        && text.starts_with(|letter: char| letter.is_ascii_lowercase() || letter == '_')
        && text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'))
}

#[cfg(test)]
mod tests;
