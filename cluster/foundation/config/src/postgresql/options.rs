//! Interprets the options of a connection string as libpq does. An option that cannot be honoured
//! is an error.

use std::path::PathBuf;
use std::time::Duration;

use super::url::ConnectionString;
use super::{
    PostgresChannelBinding, PostgresKeepalive, PostgresServer, PostgresTls, PostgresTlsMode,
};

/// The options that have an effect.
const SUPPORTED: &str = "application_name, channel_binding, connect_timeout, dbname, host, keepalives, keepalives_count, keepalives_idle, \
                         keepalives_interval, options, password, port, sslcert, sslkey, sslmode, sslnegotiation, sslrootcert, \
                         target_session_attrs, tcp_user_timeout, user";

/// Options of libpq, and those of their values that describe what the registry does anyway. It
/// always connects to the primary.
const IMPLIED: [(&str, &[&str]); 6] = [
    ("client_encoding", &["UTF8", "UTF-8", "auto"]),
    ("gssencmode", &["disable", "prefer"]),
    ("load_balance_hosts", &["disable", "random"]),
    ("sslcompression", &["0"]),
    ("sslsni", &["1"]),
    ("target_session_attrs", &["read-write", "primary", "any"]),
];

/// Options that providers add for other clients, such as Prisma and node-postgres.
const FOR_OTHER_CLIENTS: [&str; 3] = ["pgbouncer", "supa", "uselibpqcompat"];

const TLS_MODES: [(&str, PostgresTlsMode); 6] = [
    ("disable", PostgresTlsMode::Disable),
    ("allow", PostgresTlsMode::Prefer),
    ("prefer", PostgresTlsMode::Prefer),
    ("require", PostgresTlsMode::Require),
    ("verify-ca", PostgresTlsMode::VerifyAuthority),
    ("verify-full", PostgresTlsMode::VerifyFull),
];

const CHANNEL_BINDINGS: [(&str, PostgresChannelBinding); 3] = [
    ("disable", PostgresChannelBinding::Disable),
    ("prefer", PostgresChannelBinding::Prefer),
    ("require", PostgresChannelBinding::Require),
];

/// The settings in a connection string.
pub(super) struct ConnectionOptions {
    pub(super) servers: Vec<PostgresServer>,
    pub(super) user: Option<String>,
    pub(super) password: Option<String>,
    pub(super) database: Option<String>,
    pub(super) tls: PostgresTls,
    pub(super) application_name: Option<String>,
    pub(super) server_options: Option<String>,
    pub(super) connect_timeout: Option<Duration>,
    pub(super) keepalive: PostgresKeepalive,
    /// The options that are meant for other clients.
    pub(super) ignored: Vec<&'static str>,
}

impl ConnectionOptions {
    /// Returns the settings, or why they cannot be used.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let given = &mut ConnectionString::parse(text)?;
        let fallback_name = given.take("fallback_application_name");
        let options = Self {
            servers: given.take_servers()?,
            user: given.take("user"),
            password: given.take("password"),
            database: given.take("dbname"),
            tls: tls(given)?,
            application_name: given.take("application_name").or(fallback_name),
            server_options: given.take("options"),
            connect_timeout: seconds(given, "connect_timeout")?,
            keepalive: PostgresKeepalive {
                is_disabled: choice(given, "keepalives", &[("0", true), ("1", false)])?
                    == Some(true),
                idle: seconds(given, "keepalives_idle")?,
                interval: seconds(given, "keepalives_interval")?,
                count: number(given, "keepalives_count")?,
                user_timeout: number(given, "tcp_user_timeout")?
                    .map(|milliseconds| Duration::from_millis(milliseconds.into())),
            },
            ignored: FOR_OTHER_CLIENTS
                .into_iter()
                .filter(|key| given.take(key).is_some())
                .collect(),
        };
        for (key, values) in IMPLIED {
            let is_implied = |value: &str| values.iter().any(|it| it.eq_ignore_ascii_case(value));
            if given.take(key).is_some_and(|value| !is_implied(&value)) {
                return Err(must_be(key, values));
            }
        }
        match given.leftover() {
            None => Ok(options),
            Some("passfile") => {
                Err("`passfile` is not supported: set `password_file` beside `url`".to_owned())
            }
            Some(key) => Err(format!("`{key}` is not supported, supported are: {SUPPORTED}")),
        }
    }
}

fn tls(given: &mut ConnectionString) -> Result<PostgresTls, String> {
    let mut root = given.take("sslrootcert");
    let is_system = root.take_if(|root| root == "system").is_some();
    let mode = match (choice(given, "sslmode", &TLS_MODES)?, is_system) {
        (mode, false) => mode.unwrap_or_default(),
        (None | Some(PostgresTlsMode::VerifyFull), true) => PostgresTlsMode::VerifyFull,
        // Anybody gets a certificate from a public CA, so only its name proves anything.
        (Some(_), true) => {
            return Err("`sslrootcert=system` needs `sslmode=verify-full`".to_owned());
        }
    };
    let negotiations = [("postgres", false), ("direct", true)];
    let is_direct = choice(given, "sslnegotiation", &negotiations)?.unwrap_or_default();
    if is_direct && matches!(mode, PostgresTlsMode::Disable | PostgresTlsMode::Prefer) {
        return Err("`sslnegotiation=direct` needs `sslmode=verify-full` or `require`".to_owned());
    }
    let certificate = match (given.take("sslcert"), given.take("sslkey")) {
        (Some(certificate), Some(key)) => Some((certificate.into(), key.into())),
        (None, None) => None,
        _ => return Err("`sslcert` and `sslkey` are needed together".to_owned()),
    };
    let channel_binding = choice(given, "channel_binding", &CHANNEL_BINDINGS)?.unwrap_or_default();
    let ca_certificates = root.map(PathBuf::from);
    Ok(PostgresTls { mode, ca_certificates, certificate, channel_binding, is_direct })
}

fn choice<T: Copy>(
    given: &mut ConnectionString,
    key: &str,
    choices: &[(&str, T)],
) -> Result<Option<T>, String> {
    let Some(value) = given.take(key) else { return Ok(None) };
    match choices.iter().find(|(name, _)| *name == value) {
        Some((_, chosen)) => Ok(Some(*chosen)),
        None => Err(must_be(key, &choices.iter().map(|(name, _)| *name).collect::<Vec<_>>())),
    }
}

fn must_be(key: &str, values: &[&str]) -> String {
    format!("`{key}` must be `{}`", values.join("` or `"))
}

/// Takes a number. Zero selects the default.
fn number(given: &mut ConnectionString, key: &str) -> Result<Option<u32>, String> {
    let number = given.take(key).map(|value| value.parse::<u32>()).transpose();
    Ok(number.map_err(|_| format!("`{key}` must be a number"))?.filter(|number| *number > 0))
}

fn seconds(given: &mut ConnectionString, key: &str) -> Result<Option<Duration>, String> {
    Ok(number(given, key)?.map(|seconds| Duration::from_secs(seconds.into())))
}
