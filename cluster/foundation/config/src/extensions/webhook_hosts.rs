//! The hosts that projects' webhooks may reach (`projects.limits.webhookHosts`).
//!
//! Project owners choose the URL, and may control the DNS records of its name. So a name is checked
//! twice: against the list, and then each address that it resolves to.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use ipnet::IpNet;
use serde_json::Value;
use url::{Host, Url};

use crate::setting::{ConfigValue, Setting};

/// The hosts that projects' webhooks may reach; none by default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WebhookHosts(Vec<WebhookHost>);

/// An entry of [`WebhookHosts`]: `ci.example`, `*.example`, `*` or an address, each with or without
/// a port, or a network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebhookHost {
    hosts: HostSet,
    /// Any port if absent.
    port: Option<u16>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum HostSet {
    Name(String),
    /// The names that end with this text, which is empty or begins with a dot.
    Suffix(String),
    Network(IpNet),
}

/// The way in which a list allows a host. It decides which addresses the host may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum HostMatch {
    /// By a wildcard: public addresses.
    Wildcard,
    /// By its name or address: public and private addresses.
    Listed,
    /// As `localhost`: loopback addresses.
    Localhost,
}

impl WebhookHosts {
    /// Whether no host is allowed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns how the list allows the host and port of a URL; nothing if it does not. The addresses
    /// of a name must also pass [`Self::allows_address`].
    #[must_use]
    pub fn find(&self, url: &Url) -> Option<HostMatch> {
        let port = url.port_or_known_default()?;
        let address = match url.host()? {
            Host::Domain(name) => return self.find_name(name.trim_end_matches('.'), port),
            Host::Ipv4(address) => IpAddr::V4(address),
            Host::Ipv6(address) => IpAddr::V6(address),
        };
        if self.has_network_of(address, port) {
            return Some(HostMatch::Listed);
        }
        // Only `*` matches the empty name.
        self.find_name("", port).filter(|_| AddressScope::of(address) == AddressScope::Public)
    }

    /// Whether a name that the list allows may have an address. Listed networks are always allowed.
    #[must_use]
    pub fn allows_address(&self, found: HostMatch, address: IpAddr, port: u16) -> bool {
        let scope = AddressScope::of(address);
        let is_allowed = match found {
            HostMatch::Wildcard => scope == AddressScope::Public,
            HostMatch::Listed => scope != AddressScope::Reserved,
            HostMatch::Localhost => address.is_loopback(),
        };
        is_allowed || self.has_network_of(address, port)
    }

    fn sets(&self, port: u16) -> impl Iterator<Item = &HostSet> {
        let entries = self.0.iter().filter(move |entry| entry.port.is_none_or(|it| it == port));
        entries.map(|entry| &entry.hosts)
    }

    fn find_name(&self, name: &str, port: u16) -> Option<HostMatch> {
        let found = |hosts: &HostSet| match hosts {
            HostSet::Name(listed) if listed == name => {
                Some(if name == "localhost" { HostMatch::Localhost } else { HostMatch::Listed })
            }
            HostSet::Suffix(suffix) if name.ends_with(suffix.as_str()) => Some(HostMatch::Wildcard),
            _ => None,
        };
        self.sets(port).filter_map(found).max()
    }

    fn has_network_of(&self, address: IpAddr, port: u16) -> bool {
        let address = address.to_canonical();
        self.sets(port).any(|hosts| matches!(hosts, HostSet::Network(it) if it.contains(&address)))
    }
}

impl FromIterator<WebhookHost> for WebhookHosts {
    fn from_iter<I: IntoIterator<Item = WebhookHost>>(entries: I) -> Self {
        Self(entries.into_iter().collect())
    }
}

impl FromStr for WebhookHost {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        const EXPECTED: &str =
            "a host like `ci.example`, `ci.example:8443`, `*.example`, `*` or `10.0.0.0/8`";
        if let Ok(network) = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)) {
            return Ok(Self { hosts: HostSet::Network(network), port: None });
        }
        let (host, port) = match text.rsplit_once(':').filter(|_| !text.ends_with(']')) {
            Some((host, port)) => (host, Some(port.parse().map_err(|_| EXPECTED)?)),
            None => (text, None),
        };
        if host == "*" {
            return Ok(Self { hosts: HostSet::Suffix(String::new()), port });
        }
        let parent = host.strip_prefix("*.");
        let host = Host::parse(parent.unwrap_or(host).trim_end_matches('.'));
        let is_name = |name: &str| {
            let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
            name.split('.').all(|label| !label.is_empty() && label.bytes().all(is_allowed))
        };
        let hosts = match (host.map_err(|_| EXPECTED)?, parent) {
            (Host::Domain(name), None) if is_name(&name) => HostSet::Name(name),
            (Host::Domain(name), Some(_)) if is_name(&name) => HostSet::Suffix(format!(".{name}")),
            (Host::Ipv4(address), None) => HostSet::Network(IpAddr::V4(address).into()),
            (Host::Ipv6(address), None) => HostSet::Network(IpAddr::V6(address).into()),
            _ => return Err(EXPECTED),
        };
        Ok(Self { hosts, port })
    }
}

impl fmt::Display for WebhookHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.hosts, self.port) {
            (HostSet::Name(name), _) => f.write_str(name),
            (HostSet::Suffix(suffix), _) => write!(f, "*{suffix}"),
            (HostSet::Network(network), None) => write!(f, "{network}"),
            (HostSet::Network(IpNet::V4(network)), Some(_)) => write!(f, "{}", network.addr()),
            (HostSet::Network(IpNet::V6(network)), Some(_)) => write!(f, "[{}]", network.addr()),
        }?;
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

impl Setting for WebhookHost {
    fn read(found: &ConfigValue<'_>) -> Option<Self> {
        String::read(found)?.parse().map_err(|expected| found.expected(expected)).ok()
    }

    fn show(&self) -> Value {
        Value::from(self.to_string())
    }

    fn schema() -> Value {
        String::schema()
    }
}

impl Setting for WebhookHosts {
    fn read(found: &ConfigValue<'_>) -> Option<Self> {
        <Vec<WebhookHost>>::read(found).map(Self)
    }

    fn show(&self) -> Value {
        self.0.show()
    }

    fn schema() -> Value {
        <Vec<WebhookHost>>::schema()
    }
}

/// The part of the address space to which an address belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AddressScope {
    Public,
    Private,
    /// This machine, its link, the metadata services of clouds, and what is no unicast address.
    Reserved,
}

impl AddressScope {
    fn of(address: IpAddr) -> Self {
        match address.to_canonical() {
            IpAddr::V4(address) => Self::of_v4(address),
            IpAddr::V6(address) => Self::of_v6(address),
        }
    }

    fn of_v4(address: Ipv4Addr) -> Self {
        match address.octets() {
            [0 | 127 | 224..=255, ..] | [169, 254, ..] | [192, 0, 0, _] => Self::Reserved,
            // Platform services of Alibaba Cloud and Azure.
            [100, 100, 100, 200] | [168, 63, 129, 16] => Self::Reserved,
            [10, ..] | [172, 16..=31, ..] | [192, 168, ..] => Self::Private,
            [100, 64..=127, ..] | [198, 18 | 19, ..] => Self::Private,
            _ => Self::Public,
        }
    }

    fn of_v6(address: Ipv6Addr) -> Self {
        let embedded =
            |high: u16, low: u16| Ipv4Addr::from_bits((u32::from(high) << 16) | u32::from(low));
        match address.segments() {
            // NAT64 and 6to4 lead to an IPv4 address.
            [0x64, 0xff9b, 0, 0, 0, 0, high, low] | [0x2002, high, low, ..] => {
                Self::of_v4(embedded(high, low))
            }
            // Teredo, and the metadata services of AWS and Google Cloud.
            [0x2001, 0, ..] | [0xfd00, 0x0ec2, ..] | [0xfd20, 0x00ce, ..] => Self::Reserved,
            [0x2000..=0x3fff, ..] => Self::Public,
            [0xfc00..=0xfdff, ..] => Self::Private,
            _ => Self::Reserved,
        }
    }
}
