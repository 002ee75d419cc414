//! Matches a server's name with the common name of its certificate, by the rules of libpq.

use rustls_pki_types::{CertificateDer, ServerName};
use x509_parser::{extensions::GeneralName, parse_x509_certificate};

/// Whether the first common name names the server. It counts only in a certificate that has no
/// alternative name of the server's kind: DNS name or IP address.
pub(super) fn matches(certificate: &CertificateDer<'_>, server: &ServerName<'_>) -> bool {
    let Ok((_, parsed)) = parse_x509_certificate(certificate) else { return false };
    let Ok(alternatives) = parsed.subject_alternative_name() else { return false };
    let is_dns = matches!(server, ServerName::DnsName(_));
    let is_same_kind = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(_) => is_dns,
        GeneralName::IPAddress(_) => !is_dns,
        _ => false,
    };
    if alternatives.is_some_and(|names| names.value.general_names.iter().any(is_same_kind)) {
        return false;
    }
    let common = parsed.subject().iter_common_name().next().and_then(|name| name.as_str().ok());
    let (Some(common), host) = (common, server.to_str()) else { return false };
    match (common.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, parent))) => is_dns && domain.eq_ignore_ascii_case(parent),
        _ => common.eq_ignore_ascii_case(&host),
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair};

    use super::*;

    #[test]
    fn the_common_name_counts_only_without_an_alternative_name_of_the_same_kind() {
        for (common, alternative, server, expected) in [
            ("DB.example", None, "db.example", true),
            ("db.example", None, "other.example", false),
            ("*.example", None, "db.example", true),
            ("*.example", None, "a.db.example", false),
            ("*.0.0.1", None, "10.0.0.1", false),
            ("db.example", Some("other.example"), "db.example", false),
            ("db.example", Some("10.0.0.1"), "db.example", true),
            ("10.0.0.1", Some("db.example"), "10.0.0.1", true),
            ("10.0.0.1", Some("10.0.0.2"), "10.0.0.1", false),
        ] {
            let names: Vec<String> = alternative.into_iter().map(str::to_owned).collect();
            let mut params = CertificateParams::new(names).unwrap();
            params.distinguished_name.push(DnType::CommonName, common);
            let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
            let found = matches(certificate.der(), &ServerName::try_from(server).unwrap());
            assert_eq!(found, expected, "{common}, {alternative:?}, {server}");
        }
    }
}
