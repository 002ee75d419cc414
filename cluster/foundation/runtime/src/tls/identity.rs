//! A certificate chain with its private key.

use std::ops::Range;
use std::path::Path;

use rustls::crypto::CryptoProvider;
use rustls::sign::CertifiedKey;
use rustls::{Error, InconsistentKeys};
use rustls_pki_types::CertificateDer;
use x509_parser::{parse_x509_certificate, public_key::PublicKey, x509::X509Version};

use super::TlsError;
use super::pem_files::{certificates, private_key};

/// The shortest RSA key that the cryptography provider signs with, in bits.
const RSA_BITS_MIN: usize = 2048;

/// Reads a chain and its key, and checks that they belong together. Unlike rustls, it accepts a
/// certificate of X.509 version 1, as servers in Go do.
pub(super) fn read(
    cert: &Path,
    key: &Path,
    provider: &CryptoProvider,
) -> Result<CertifiedKey, TlsError> {
    let (chain, private) = (certificates(cert)?, private_key(key)?);
    if let Some(bits) = chain.first().and_then(rsa_bits).filter(|bits| *bits < RSA_BITS_MIN) {
        return Err(TlsError::ShortKey { cert: cert.into(), bits });
    }
    let unusable = |source: Error| TlsError::Pair { cert: cert.into(), key: key.into(), source };
    let Some(public) = chain.first().and_then(key_of_version_1) else {
        return CertifiedKey::from_der(chain, private, provider).map_err(unusable);
    };
    let signer = provider.key_provider.load_private_key(private).map_err(unusable)?;
    if signer.public_key().is_some_and(|own| own.as_ref() != public.as_slice()) {
        return Err(unusable(InconsistentKeys::KeyMismatch.into()));
    }
    Ok(CertifiedKey::new(chain, signer))
}

/// Whether a certificate has the format without extensions, which rustls cannot verify.
pub(super) fn is_version_1(certificate: &CertificateDer<'_>) -> bool {
    key_of_version_1(certificate).is_some()
}

/// The public key of a certificate in DER, if the certificate is X.509 version 1.
fn key_of_version_1(certificate: &CertificateDer<'_>) -> Option<Vec<u8>> {
    let (_, parsed) = parse_x509_certificate(certificate).ok()?;
    (parsed.version() == X509Version::V1).then(|| parsed.public_key().raw.to_vec())
}

/// When the first certificate of a file is valid, in milliseconds since the Unix epoch.
pub(super) fn valid_unix_ms(cert: &Path) -> Option<Range<u64>> {
    let chain = certificates(cert).ok()?;
    let (_, parsed) = parse_x509_certificate(chain.first()?).ok()?;
    let unix_ms = |seconds: i64| seconds.max(0).cast_unsigned().saturating_mul(1000);
    let validity = parsed.validity();
    Some(unix_ms(validity.not_before.timestamp())..unix_ms(validity.not_after.timestamp()))
}

fn rsa_bits(certificate: &CertificateDer<'_>) -> Option<usize> {
    let (_, parsed) = parse_x509_certificate(certificate).ok()?;
    let PublicKey::RSA(key) = parsed.public_key().parsed().ok()? else { return None };
    let significant = key.modulus.iter().skip_while(|byte| **byte == 0);
    Some(significant.count() * 8)
}
