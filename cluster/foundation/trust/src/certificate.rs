//! Signing certificates: whether one chains to a trusted CA, and whom it names.

use std::collections::HashSet;

use x509_parser::{
    extensions::ExtendedKeyUsage,
    prelude::{FromDer as _, X509Certificate},
    x509::X509Name,
};

use crate::public_key::PublicKey;

/// The maximum number of certificates of one signature.
const CHAIN_MAX: usize = 10;

/// The parts of a name in the order in which notation writes them.
const PARTS: [(&str, &str); 9] = [
    ("2.5.4.5", "SERIALNUMBER"),
    ("2.5.4.3", "CN"),
    ("2.5.4.17", "POSTALCODE"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.8", "ST"),
    ("2.5.4.7", "L"),
    ("2.5.4.11", "OU"),
    ("2.5.4.10", "O"),
    ("2.5.4.6", "C"),
];

/// A signer with a trusted certificate.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CertifiedSigner {
    pub(crate) key: PublicKey,
    /// The name of the signer.
    pub(crate) name: String,
    /// When all certificates are valid, in seconds since the Unix epoch.
    pub(crate) from: i64,
    /// When the first certificate expires.
    pub(crate) until: i64,
}

/// Returns the signer to whom the first certificate of `chain` belongs, if it chains to one of
/// `trusted`. Each certificate is in DER, and is followed by that of its issuer.
pub(crate) fn vouched(chain: &[Vec<u8>], trusted: &HashSet<Vec<u8>>) -> Option<CertifiedSigner> {
    let end = chain.iter().take(CHAIN_MAX).position(|certificate| trusted.contains(certificate))?;
    let chain = chain
        .get(..=end)?
        .iter()
        .map(|der| X509Certificate::from_der(der).ok().map(|(_, certificate)| certificate));
    let chain: Vec<X509Certificate<'_>> = chain.collect::<Option<_>>()?;
    if !chain
        .windows(2)
        .all(|pair| matches!(pair, [certificate, issuer] if is_issued(certificate, issuer)))
    {
        return None;
    }
    let signer = chain.first().filter(|signer| signs_code(signer))?;
    let from =
        chain.iter().map(|certificate| certificate.validity().not_before.timestamp()).max()?;
    let until =
        chain.iter().map(|certificate| certificate.validity().not_after.timestamp()).min()?;
    Some(CertifiedSigner {
        key: PublicKey::of(signer.public_key())?,
        name: name(signer.subject()),
        from,
        until,
    })
}

/// Whether the first certificate of `chain` chains to one of `trusted` at a time, in seconds since
/// the Unix epoch, whatever it is for. The others may be intermediate CAs. All are in DER.
pub fn chains_to_trusted(chain: &[Vec<u8>], trusted: &HashSet<Vec<u8>>, time: i64) -> bool {
    let parsed: Option<Vec<X509Certificate<'_>>> = chain
        .iter()
        .take(CHAIN_MAX)
        .map(|der| X509Certificate::from_der(der).ok().map(|(_, certificate)| certificate))
        .collect();
    let parsed = parsed.unwrap_or_default();
    parsed.split_first().is_some_and(|(first, others)| is_vouched_at(time, first, others, trusted))
}

/// Whether `signer` chained to one of `trusted` at a time, in seconds since the Unix epoch:
/// directly, or through some of `others`, which are in no order.
pub(crate) fn is_vouched_at(
    time: i64,
    signer: &X509Certificate<'_>,
    others: &[X509Certificate<'_>],
    trusted: &HashSet<Vec<u8>>,
) -> bool {
    let authorities: Vec<X509Certificate<'_>> = trusted
        .iter()
        .filter_map(|der| X509Certificate::from_der(der).ok().map(|(_, certificate)| certificate))
        .collect();
    let is_valid = |certificate: &X509Certificate<'_>| {
        certificate.validity().not_before.timestamp() <= time
            && time <= certificate.validity().not_after.timestamp()
    };
    // Each certificate is followed once, so that certificates which sign each other do not loop.
    let mut unused: Vec<&X509Certificate<'_>> = others.iter().chain(&authorities).collect();
    let mut vouched = vec![signer];
    while let Some(certificate) = vouched.pop() {
        if !is_valid(certificate) {
            continue;
        }
        if trusted.contains(certificate.as_raw()) {
            return true;
        }
        let (issuers, rest): (Vec<_>, Vec<_>) =
            unused.into_iter().partition(|issuer| is_issued(certificate, issuer));
        vouched.extend(issuers);
        unused = rest;
    }
    false
}

/// Whether `issuer` is a CA that issued a certificate.
pub(crate) fn is_issued(certificate: &X509Certificate<'_>, issuer: &X509Certificate<'_>) -> bool {
    let is_authority =
        issuer.basic_constraints().is_ok_and(|found| found.is_some_and(|found| found.value.ca));
    is_authority
        && certificate.issuer().as_raw() == issuer.subject().as_raw()
        && PublicKey::of(issuer.public_key()).is_some_and(|key| {
            key.verifies(certificate.tbs_certificate.as_ref(), &certificate.signature_value.data)
        })
}

/// Whether a certificate is for signing code. One without limits on its use is.
pub(crate) fn signs_code(certificate: &X509Certificate<'_>) -> bool {
    let for_code = certificate
        .extended_key_usage()
        .is_ok_and(|found| found.is_none_or(|found| found.value.code_signing));
    let for_signing = certificate
        .key_usage()
        .is_ok_and(|found| found.is_none_or(|found| found.value.digital_signature()));
    for_code && for_signing
}

/// Whether a certificate is for timestamps alone (RFC 3161 section 2.3).
pub(crate) fn stamps_times(certificate: &X509Certificate<'_>) -> bool {
    let is_for_times = |usage: &ExtendedKeyUsage<'_>| {
        let ExtendedKeyUsage {
            any,
            server_auth,
            client_auth,
            code_signing,
            email_protection,
            time_stamping,
            ocsp_signing,
            other,
        } = usage;
        *time_stamping
            && !(*any
                || *server_auth
                || *client_auth
                || *code_signing
                || *email_protection
                || *ocsp_signing)
            && other.is_empty()
    };
    let for_times = certificate
        .extended_key_usage()
        .is_ok_and(|found| found.is_some_and(|found| found.critical && is_for_times(found.value)));
    let for_signing = certificate
        .key_usage()
        .is_ok_and(|found| found.is_none_or(|found| found.value.digital_signature()));
    for_times && for_signing
}

fn name(name: &X509Name<'_>) -> String {
    let part = |(identifier, short): &(&str, &str)| {
        let found =
            name.iter_attributes().filter(|part| part.attr_type().to_id_string() == *identifier);
        let texts: Vec<String> = found
            .filter_map(|part| part.as_str().ok())
            .map(|text| format!("{short}={}", escaped(text)))
            .collect();
        (!texts.is_empty()).then(|| texts.join("+"))
    };
    PARTS.iter().filter_map(part).collect::<Vec<_>>().join(",")
}

/// Marks the characters that separate the parts of a name (RFC 4514).
fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if matches!(character, ',' | '+' | '"' | '\\' | '<' | '>' | ';') {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}
