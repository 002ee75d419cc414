//! Decides which requests go through the proxies of the environment.

use std::net::{IpAddr, Ipv6Addr};

use url::{Host, Url};

/// Whether a client uses the proxies of the environment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProxyUse {
    /// It uses `HTTPS_PROXY`, `HTTP_PROXY` and `ALL_PROXY`, except for the hosts in `NO_PROXY`.
    Environment,
    /// It connects directly.
    Direct,
}

impl ProxyUse {
    /// Returns the choice for a client whose requests all go to the host of `url`.
    #[must_use]
    pub fn towards(url: &Url) -> Self {
        if is_this_host(url) { Self::Direct } else { Self::Environment }
    }
}

/// Returns whether a URL leads to this machine, which no proxy can reach.
pub fn is_this_host(url: &Url) -> bool {
    match url.host() {
        Some(Host::Domain(name)) => name.eq_ignore_ascii_case("localhost"),
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    }
}

/// The network in which machines at AWS reach their metadata and credentials by IPv6.
const METADATA_NETWORK: [u16; 2] = [0xfd00, 0x0ec2];

/// Returns whether a host is this machine, or provides it with metadata and credentials. Requests
/// to it use no proxy: a proxy cannot reach it, and must not see the credentials.
#[must_use]
pub fn is_near(host: &str) -> bool {
    match host.trim_matches(['[', ']']).parse() {
        Ok(IpAddr::V4(address)) => address.is_loopback() || address.is_link_local(),
        Ok(IpAddr::V6(address)) => {
            address == Ipv6Addr::LOCALHOST
                || address.is_unicast_link_local()
                || address.segments().starts_with(&METADATA_NETWORK)
        }
        Err(_) => host.eq_ignore_ascii_case("localhost"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_gives_credentials_is_near_and_services_are_not() {
        for host in [
            "127.0.0.1",
            "localhost",
            "[::1]",
            "169.254.169.254",
            "169.254.170.2",
            "169.254.170.23",
            "[fd00:ec2::254]",
            "[fe80::1]",
        ] {
            assert!(is_near(host), "{host}");
        }
        for host in [
            "s3.eu-west-1.amazonaws.com",
            "10.0.0.1",
            "192.168.1.1",
            "[fd00::1]",
            "localhost.example",
        ] {
            assert!(!is_near(host), "{host}");
        }
    }

    #[test]
    fn loopback_urls_are_distinguished_from_remote_urls() {
        for (url, expected) in [
            ("http://localhost:8080/x", true),
            ("https://127.0.0.1/", true),
            ("http://[::1]:5556/dex", true),
            ("https://login.example.org/", false),
            ("http://10.0.0.1/", false),
            ("http://localhost.example.org/", false),
        ] {
            assert_eq!(is_this_host(&Url::parse(url).unwrap()), expected, "{url}");
        }
    }
}
