//! The certificate of `zot init --tls`.
//!
//! A new CA signs it, because clients disagree about self-signed certificates: rustls refuses a CA
//! as a server's certificate, and others trust nothing but a CA. The key of the CA is never stored,
//! so a client that trusts this CA trusts no other server.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    time::Duration,
};

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose, date_time_ymd,
};
use zot_timing::now_since_epoch;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// macOS refuses a server certificate that is valid for more than 825 days.
const VALIDITY: Duration = DAY.saturating_mul(2 * 365);

/// The names under which the machine reaches itself.
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// A host that a certificate can name: a DNS name or an IP address.
#[derive(Debug, Clone)]
pub(super) struct CertificateHost(String);

impl CertificateHost {
    /// Parses the value of `--tls`.
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        let is_label = |label: &str| {
            (1..=63).contains(&label.len())
                && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        };
        match text.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>() {
            Ok(ip) if ip.is_unspecified() => Err("write the name or address that clients use"),
            Ok(ip) => Ok(Self(ip.to_string())),
            Err(_) if text.split('.').all(is_label) => Ok(Self(text.to_ascii_lowercase())),
            Err(_) => Err("write a host name or an IP address, without a scheme or a port"),
        }
    }

    /// The address of the host, if it is known without DNS.
    fn address(&self) -> Option<IpAddr> {
        if self.0 == "localhost" { Some(Ipv4Addr::LOCALHOST.into()) } else { self.0.parse().ok() }
    }

    /// The address on which a registry must listen for clients to reach it as this host.
    pub(super) fn listen_address(&self) -> IpAddr {
        match self.address() {
            Some(address) if address.is_loopback() => address,
            Some(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
            Some(IpAddr::V4(_)) | None => Ipv4Addr::UNSPECIFIED.into(),
        }
    }

    /// The host under which clients reach a registry that listens on this address. A host beyond
    /// loopback stays, because DNS or NAT may lead from it to any address.
    pub(super) fn reachable_at(&self, listen: IpAddr) -> Self {
        let Some(own) = self.address().filter(IpAddr::is_loopback) else { return self.clone() };
        let reachable = match listen {
            _ if !listen.is_unspecified() => listen,
            _ if listen.is_ipv4() == own.is_ipv4() => own,
            IpAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
        };
        if reachable == own { self.clone() } else { Self(reachable.to_string()) }
    }

    /// Returns `host:port`, as in a URL or an image name.
    pub(super) fn with_port(&self, port: u16) -> String {
        let host = &self.0;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }
}

/// A server certificate with its key and its CA, in PEM format.
pub(super) struct IssuedCertificate {
    pub(super) ca: String,
    pub(super) certificate: String,
    pub(super) key: String,
    /// The day on which it expires, as `2030-01-02`.
    pub(super) expiry: String,
}

/// Issues a certificate for a host, for the address that the registry listens on, and for loopback.
pub(super) fn issue(host: &CertificateHost, listen: IpAddr) -> anyhow::Result<IssuedCertificate> {
    let now = date_time_ymd(1970, 1, 1) + now_since_epoch();
    // The clock of a client may be behind.
    let (not_before, not_after) = (now - DAY, now + VALIDITY);

    let mut ca = CertificateParams::default();
    // Trust stores look a CA up by its name, and may hold those of several registries.
    ca.distinguished_name.push(DnType::CommonName, format!("zot CA {:08x}", rand::random::<u32>()));
    ca.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    ca.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    (ca.not_before, ca.not_after) = (not_before, not_after);
    let ca = CertifiedIssuer::self_signed(ca, KeyPair::generate()?)?;

    let mut names = Vec::from(LOOPBACK.map(str::to_owned));
    let address = (!listen.is_unspecified()).then(|| listen.to_string());
    for name in address.into_iter().chain([host.0.clone()]) {
        if !names.contains(&name) {
            names.insert(0, name);
        }
    }
    let mut server = CertificateParams::new(names)?;
    server.distinguished_name.push(DnType::CommonName, "zot registry");
    server.is_ca = IsCa::ExplicitNoCa;
    server.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    server.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    // Python verifies strictly, and requires it.
    server.use_authority_key_identifier_extension = true;
    (server.not_before, server.not_after) = (not_before, not_after);
    let key = KeyPair::generate()?;

    let (year, month, day) = not_after.to_calendar_date();
    Ok(IssuedCertificate {
        certificate: server.signed_by(&key, &ca)?.pem(),
        ca: ca.pem(),
        key: key.serialize_pem(),
        expiry: format!("{year}-{:02}-{day:02}", u8::from(month)),
    })
}
