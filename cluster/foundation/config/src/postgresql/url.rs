//! Splits a libpq connection string into its options: a URL, or `keyword=value` pairs. A URL may
//! name several servers, which general URL parsers refuse.
//!
//! Errors never show the text, which may hold a password.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;

use percent_encoding::percent_decode_str;

use super::PostgresServer;

/// The default port of servers.
const PORT: u16 = 5432;

/// The usual cause of a malformed URL.
const ENCODE: &str = "In a password, write `%40` for `@`, `%2F` for `/` and `%3F` for `?`";

/// A host, with its port if it has its own.
type Address = (String, Option<u16>);

/// The parts of a connection string.
#[derive(Default)]
pub(super) struct ConnectionString {
    /// The hosts before the path of a URL.
    authority: String,
    /// The options by libpq's keywords. The last value of a keyword counts.
    options: BTreeMap<String, String>,
}

impl ConnectionString {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let schemes = ["postgresql://", "postgres://"];
        let is_keyword =
            |word: &str| word.trim().chars().all(|c| c.is_ascii_lowercase() || c == '_');
        match schemes.into_iter().find_map(|scheme| text.strip_prefix(scheme)) {
            Some(rest) => Self::from_url(rest),
            None if text.split_once('=').is_some_and(|(word, _)| is_keyword(word)) => {
                Self::from_keywords(text)
            }
            None => {
                Err("must begin with `postgresql://`, or have the form `host=… user=…`".to_owned())
            }
        }
    }

    fn from_url(rest: &str) -> Result<Self, String> {
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, database) = rest.split_once('/').unwrap_or((rest, ""));
        let (login, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let mut options = BTreeMap::new();
        for (key, value) in [("user", user), ("password", password), ("dbname", database)] {
            options.insert(key.to_owned(), decode(value)?);
        }
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (key, value) = match pair.split_once('=') {
                // libpq accepts this option of JDBC.
                Some(("ssl", "true")) => ("sslmode", "require"),
                Some(option) => option,
                None => return Err(format!("has an option without `=`. {ENCODE}")),
            };
            options.insert(decode(key)?, decode(value)?);
        }
        Ok(Self { authority: decode(hosts)?, options })
    }

    fn from_keywords(text: &str) -> Result<Self, String> {
        let (mut parsed, mut rest) = (Self::default(), text.trim());
        while !rest.is_empty() {
            let pair = rest.split_once('=').map(|(key, after)| (key.trim_end(), after));
            let (key, after) = pair
                .filter(|(key, _)| !key.contains(char::is_whitespace))
                .ok_or("has a keyword without `=`: put a value with spaces in single quotes")?;
            let (value, after) = keyword_value(after.trim_start())?;
            parsed.options.insert(key.to_owned(), value);
            rest = after.trim_start();
        }
        Ok(parsed)
    }

    /// Removes an option and returns its value. An empty value counts as absent.
    pub(super) fn take(&mut self, key: &str) -> Option<String> {
        self.options.remove(key).filter(|value| !value.is_empty())
    }

    /// Returns an option that was not taken.
    pub(super) fn leftover(&self) -> Option<&str> {
        self.options.keys().next().map(String::as_str)
    }

    /// Takes the servers. As in libpq, `host` replaces the hosts of a URL and keeps their ports,
    /// and `port` replaces the ports.
    pub(super) fn take_servers(&mut self) -> Result<Vec<PostgresServer>, String> {
        let in_authority = addresses(&self.authority)?;
        let mut ports: Vec<Option<u16>> = in_authority.iter().map(|(_, port)| *port).collect();
        let hosts = match self.take("host") {
            Some(hosts) => addresses(&hosts)?,
            None => in_authority.into_iter().map(|(host, _)| (host, None)).collect(),
        };
        if hosts.is_empty() || hosts.iter().any(|(host, _)| host.is_empty()) {
            return Err("names no host".to_owned());
        }
        if let Some(list) = self.take("port") {
            let parsed = list.split(',').map(|port| port.trim().parse().map(Some));
            ports = parsed.collect::<Result<_, _>>().map_err(|_| "`port` must be a number")?;
        }
        if ports.iter().all(Option::is_none) || ports.len() == 1 {
            ports = vec![ports.first().copied().flatten(); hosts.len()];
        } else if ports.len() != hosts.len() {
            return Err("must have one port, or one for each host".to_owned());
        }
        let server = |((host, own), port): (Address, Option<u16>)| PostgresServer {
            host,
            port: own.or(port).unwrap_or(PORT),
        };
        Ok(hosts.into_iter().zip(ports).map(server).collect())
    }
}

/// Reads a value that ends at a space or is in single quotes, and returns the text after it too. A
/// backslash escapes the next character.
fn keyword_value(text: &str) -> Result<(String, &str), String> {
    let quoted = text.strip_prefix('\'');
    let (mut value, mut rest) = (String::new(), quoted.unwrap_or(text).chars());
    loop {
        match (rest.next(), quoted) {
            (Some('\\'), _) => value.extend(rest.next()),
            (Some('\''), Some(_)) | (None, None) => break,
            (Some(letter), None) if letter.is_whitespace() => break,
            (Some(letter), _) => value.push(letter),
            (None, Some(_)) => return Err("has a value without its closing quote".to_owned()),
        }
    }
    Ok((value, rest.as_str()))
}

fn addresses(list: &str) -> Result<Vec<Address>, String> {
    let parsed = list.split(',').filter(|text| !text.is_empty()).map(address);
    let invalid = || format!("has an invalid host: expected `host:port`. {ENCODE}");
    parsed.collect::<Option<_>>().ok_or_else(invalid)
}

/// Parses `host`, `host:port`, `[address]:port`, an IPv6 address, or the directory of a socket.
fn address(text: &str) -> Option<Address> {
    if text.starts_with('/') {
        // Cloud SQL's directories have colons: `/cloudsql/PROJECT:REGION:INSTANCE`.
        let with_port =
            text.rsplit_once(':').and_then(|(path, port)| Some((path, port.parse().ok()?)));
        return Some(match with_port {
            Some((path, port)) => (path.to_owned(), Some(port)),
            None => (text.to_owned(), None),
        });
    }
    let (host, port) = match text.strip_prefix('[') {
        Some(rest) => rest.split_once(']')?,
        None if text.parse::<Ipv6Addr>().is_ok() => (text, ""),
        None => text.split_at(text.find(':').unwrap_or(text.len())),
    };
    let port = match port {
        "" => None,
        _ => Some(port.strip_prefix(':')?.parse().ok()?),
    };
    let is_plain = !host.contains(|c: char| c.is_whitespace() || c == '@');
    is_plain.then(|| (host.to_owned(), port))
}

fn decode(text: &str) -> Result<String, String> {
    let decoded = percent_decode_str(text).decode_utf8();
    decoded
        .map(|text| text.into_owned())
        .map_err(|_| "must be UTF-8 where it is percent-encoded".to_owned())
}
