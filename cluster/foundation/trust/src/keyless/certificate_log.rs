//! Verifies that a certificate transparency log has a signer's certificate (RFC 6962). The log
//! signs the precertificate: the certificate without the extension that later holds the log's
//! signature.

use aws_lc_rs::digest::{SHA256, digest};
use x509_parser::{
    asn1_rs::{Any, Class, FromDer as _, Tag},
    extensions::ParsedExtension,
    prelude::X509Certificate,
};

use super::trusted_log::TrustedLog;
use crate::der::DerElements;

/// The object identifier of the place in a certificate with signatures of logs.
const SIGNATURES: &str = "1.3.6.1.4.1.11129.2.4.2";

/// The number of the element with the extensions in the signed part of a certificate.
const EXTENSIONS: Tag = Tag(3);

/// The first bytes of elements that this writes.
const SEQUENCE: u8 = 0x30;
const NUMBERED_3: u8 = 0xa3;

/// The type of an entry for a certificate that is not complete yet.
const PRECERTIFICATE: [u8; 2] = [0, 1];

/// Whether one of the logs has signed a certificate of one of these issuers.
pub(super) fn has(
    logs: &[TrustedLog],
    certificate: &X509Certificate<'_>,
    issuers: &[X509Certificate<'_>],
) -> bool {
    let Some(signed) = without_signatures(certificate.tbs_certificate.as_ref()) else {
        return false;
    };
    let signatures = certificate.extensions().iter().filter_map(|extension| {
        match extension.parsed_extension() {
            ParsedExtension::SCT(signatures) => Some(signatures),
            _ => None,
        }
    });
    let is_signed = |issuer: &X509Certificate<'_>| {
        let issuer = digest(&SHA256, issuer.public_key().raw);
        signatures.clone().flatten().any(|found| {
            // Both zeros: release 1, and the signature of a certificate.
            let mut message = vec![found.version.0, 0];
            message.extend(found.timestamp.to_be_bytes());
            message.extend(PRECERTIFICATE);
            message.extend(issuer.as_ref());
            message.extend(length_in(3, signed.len()));
            message.extend(&signed);
            message.extend(length_in(2, found.extensions.0.len()));
            message.extend(found.extensions.0);
            let time = i64::try_from(found.timestamp / 1000).unwrap_or(i64::MAX);
            logs.iter().any(|log| {
                log.has_id(found.id.key_id)
                    && log.is_valid_at(time)
                    && log.key.verifies(&message, found.signature.data)
            })
        })
    };
    issuers.iter().any(is_signed)
}

/// Returns the signed part of a certificate without the signatures of logs.
fn without_signatures(signed: &[u8]) -> Option<Vec<u8>> {
    let mut elements = DerElements(signed).sequence()?;
    let mut content = Vec::with_capacity(signed.len());
    while !elements.0.is_empty() {
        let (rest, element) = Any::from_der(elements.0).ok()?;
        let (bytes, _) = elements.0.split_at_checked(elements.0.len().checked_sub(rest.len())?)?;
        elements.0 = rest;
        if element.class() == Class::ContextSpecific && element.tag() == EXTENSIONS {
            content.extend(written(NUMBERED_3, &other_extensions(element.data)?));
        } else {
            content.extend(bytes);
        }
    }
    Some(written(SEQUENCE, &content))
}

fn other_extensions(extensions: &[u8]) -> Option<Vec<u8>> {
    let mut extensions = DerElements(extensions).sequence()?;
    let mut others = Vec::new();
    while let Some((bytes, content)) = extensions.element(Class::Universal, Tag::Sequence) {
        if DerElements(content).identifier()? != SIGNATURES {
            others.extend(bytes);
        }
    }
    extensions.0.is_empty().then(|| written(SEQUENCE, &others))
}

/// Writes an element of DER.
fn written(first: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let digits = length.iter().position(|byte| *byte != 0).and_then(|at| length.get(at..));
    let digits = digits.unwrap_or(&[0]);
    let mut element = vec![first];
    if content.len() >= 0x80 {
        // A length has at most eight digits here.
        element.push(0x80 | u8::try_from(digits.len()).unwrap_or(8));
    }
    element.extend(digits);
    element.extend(content);
    element
}

/// Writes a length in so many bytes.
fn length_in(bytes: usize, length: usize) -> Vec<u8> {
    let written = length.to_be_bytes();
    written.get(written.len().saturating_sub(bytes)..).unwrap_or_default().to_vec()
}
