//! Protects against server-side request forgery (SSRF): keeps a public upstream from directing
//! requests to internal addresses, such as a cloud's metadata service.
//!
//! Only the target counts, not the proxy on the way there. A proxy finds the addresses of names
//! itself, and its own rules say what it may reach.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
};

use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use url::{Host, Url};
use zot_runtime::lookup;

/// Finds the addresses of all hosts.
#[derive(Debug)]
pub(super) struct AnyHostResolver;

impl Resolve for AnyHostResolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            Ok(Box::new(lookup::addresses(&format!("{}:0", name.as_str())).await?.into_iter())
                as Addrs)
        })
    }
}

/// Finds the addresses of hosts that a registry names. Omits those inside this network, unless the
/// registry itself is inside.
#[derive(Debug, Clone)]
pub(super) struct PublicHostResolver {
    registry: Arc<str>,
}

/// A registry on the internet named a host inside.
#[derive(Debug, thiserror::Error)]
#[error(
    "the upstream refers to {host}, which is inside this network; only an upstream with an internal address may do so"
)]
pub(super) struct PrivateHostError {
    host: String,
}

impl PublicHostResolver {
    /// Creates the filter for hosts that the registry at `url` names.
    pub(super) fn new(url: &Url) -> Self {
        // A lookup needs a port, and any will do.
        Self {
            registry: format!(
                "{}:{}",
                url.host_str().unwrap_or_default(),
                url.port_or_known_default().unwrap_or_default()
            )
            .into(),
        }
    }

    /// Checks the address in a URL. A name is checked when its addresses are found.
    pub(super) async fn permits(&self, url: &Url) -> Result<(), PrivateHostError> {
        let address = match url.host() {
            Some(Host::Ipv4(address)) => IpAddr::from(address),
            Some(Host::Ipv6(address)) => IpAddr::from(address),
            Some(Host::Domain(_)) | None => return Ok(()),
        };
        if is_public(address) || self.is_inside().await {
            Ok(())
        } else {
            Err(PrivateHostError { host: address.to_string() })
        }
    }

    async fn find(self, name: String) -> io::Result<Vec<SocketAddr>> {
        let found = lookup::addresses(&format!("{name}:0")).await?;
        if found.iter().all(|address| is_public(address.ip())) || self.is_inside().await {
            return Ok(found);
        }
        let public: Vec<SocketAddr> =
            found.into_iter().filter(|address| is_public(address.ip())).collect();
        if public.is_empty() {
            Err(io::Error::other(PrivateHostError { host: name }))
        } else {
            Ok(public)
        }
    }

    /// Returns whether the registry is inside.
    async fn is_inside(&self) -> bool {
        lookup::addresses(&self.registry)
            .await
            .is_ok_and(|addresses| addresses.iter().any(|address| !is_public(address.ip())))
    }
}

impl Resolve for PublicHostResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let found = self.clone().find(name.as_str().to_owned());
        Box::pin(async move { Ok(Box::new(found.await?.into_iter()) as Addrs) })
    }
}

/// Returns whether an address can be reached from the internet (IANA's registries of
/// special-purpose addresses, RFC 6890).
fn is_public(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => is_public_v4(address),
        IpAddr::V6(address) => is_public_v6(address),
    }
}

fn is_public_v4(address: Ipv4Addr) -> bool {
    let [first, second, ..] = address.octets();
    let is_shared = first == 100 && (64..128).contains(&second);
    let is_special = address.is_private()
        || address.is_loopback()
        || address.is_link_local()
        || address.is_multicast();
    first != 0 && first < 240 && !is_shared && !is_special
}

fn is_public_v6(address: Ipv6Addr) -> bool {
    let is_local = address.is_unique_local() || address.is_unicast_link_local();
    !(is_local || address.is_loopback() || address.is_unspecified() || address.is_multicast())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn internal_addresses_are_distinguished_from_public_addresses() {
        for inside in [
            "127.0.0.1",
            "10.1.2.3",
            "172.16.0.1",
            "192.168.1.1",
            "169.254.169.254",
            "100.64.0.1",
            "0.0.0.0",
            "255.255.255.255",
            "224.0.0.1",
            "::1",
            "::",
            "fe80::1",
            "fd00:ec2::254",
            "::ffff:169.254.169.254",
        ] {
            assert!(!is_public(inside.parse().unwrap()), "{inside}");
        }
        for outside in ["1.1.1.1", "100.63.0.1", "172.32.0.1", "2606:4700::1111"] {
            assert!(is_public(outside.parse().unwrap()), "{outside}");
        }
    }

    #[tokio::test]
    async fn a_registry_outside_leads_nobody_inside_and_one_inside_may() {
        let (outside, inside) =
            ("https://1.1.1.1".parse().unwrap(), "http://127.0.0.1:5000".parse().unwrap());
        let metadata = "http://169.254.169.254/latest".parse().unwrap();
        assert!(PublicHostResolver::new(&outside).permits(&metadata).await.is_err());
        assert!(
            PublicHostResolver::new(&outside)
                .permits(&"https://9.9.9.9/x".parse().unwrap())
                .await
                .is_ok()
        );
        assert!(PublicHostResolver::new(&outside).find("localhost".to_owned()).await.is_err());
        assert!(PublicHostResolver::new(&inside).permits(&metadata).await.is_ok());
        assert!(PublicHostResolver::new(&inside).find("localhost".to_owned()).await.is_ok());
    }
}
