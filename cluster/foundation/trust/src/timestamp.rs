//! Timestamps (RFC 3161): a timestamp authority confirms that a signature existed at a given time,
//! in a signed CMS message (RFC 5652).

use std::{collections::HashSet, ops::RangeInclusive};

use aws_lc_rs::digest::{self, SHA256, SHA384, SHA512};
use chrono::NaiveDateTime;
use x509_parser::{
    asn1_rs::{Class, Tag},
    prelude::{FromDer as _, X509Certificate},
};

use crate::{
    certificate::{is_vouched_at, stamps_times},
    der::DerElements,
    public_key::PublicKey,
};

/// The object identifiers of signed data, and of a timestamp in it.
const SIGNED_DATA: &str = "1.2.840.113549.1.7.2";
const TIME_STAMP: &str = "1.2.840.113549.1.9.16.1.4";

/// The object identifiers of signed attributes: the type and the hash of the content, and the hash
/// of the signer's certificate (RFC 5816).
const CONTENT_TYPE: &str = "1.2.840.113549.1.9.3";
const CONTENT_HASH: &str = "1.2.840.113549.1.9.4";
const CERTIFICATE_HASH: &str = "1.2.840.113549.1.9.16.2.47";

/// The maximum number of certificates and signers of a timestamp that are read.
const CERTIFICATES_MAX: usize = 10;
const SIGNERS_MAX: usize = 4;

/// The length of a time up to its seconds, such as `20260102030405`. Fractions follow.
const SECONDS_END: usize = 14;

/// The first byte of a set.
const SET: u8 = 0x31;

/// A timestamp, as far as it matters here.
struct TimeStamp<'a> {
    content: &'a [u8],
    certificates: Vec<X509Certificate<'a>>,
    signers: DerElements<'a>,
}

/// Returns when `message` existed, if one of the `trusted` timestamp authorities confirms it: the
/// earliest and the latest time, in seconds since the Unix epoch.
pub(crate) fn confirmed(
    stamp: &[u8],
    message: &[u8],
    trusted: &HashSet<Vec<u8>>,
) -> Option<RangeInclusive<i64>> {
    confirmed_with(stamp, message, trusted, &[])
}

/// Does the same for a timestamp that may lack certificates, which are among these `others`.
pub(crate) fn confirmed_with(
    stamp: &[u8],
    message: &[u8],
    trusted: &HashSet<Vec<u8>>,
    others: &[Vec<u8>],
) -> Option<RangeInclusive<i64>> {
    let mut stamp = parse(stamp)?;
    stamp.certificates.extend(
        others.iter().filter_map(|der| X509Certificate::from_der(der).ok().map(|(_, found)| found)),
    );
    let (time, accuracy) = stated(stamp.content, message)?;
    let is_trusted = |signer| {
        let certificate = signer_of(signer, &stamp)?;
        (stamps_times(certificate)
            && is_vouched_at(time, certificate, &stamp.certificates, trusted))
        .then_some(())
    };
    let mut signers = stamp.signers;
    for _ in 0..SIGNERS_MAX {
        if is_trusted(signers.sequence()?).is_some() {
            return Some(time.saturating_sub(accuracy)..=time.saturating_add(accuracy));
        }
    }
    None
}

fn parse(stamp: &[u8]) -> Option<TimeStamp<'_>> {
    let mut outer = DerElements(stamp).sequence()?;
    if outer.identifier()? != SIGNED_DATA {
        return None;
    }
    let mut data = outer.numbered(0)?.sequence()?;
    let (_version, _hashes) = (data.next(Tag::Integer)?, data.set()?);
    let mut typed = data.sequence()?;
    if typed.identifier()? != TIME_STAMP {
        return None;
    }
    let content = typed.numbered(0)?.next(Tag::OctetString)?;
    let DerElements(mut bytes) = data.numbered(0).unwrap_or_default();
    let mut certificates = Vec::new();
    while let Ok((rest, certificate)) = X509Certificate::from_der(bytes) {
        certificates.push(certificate);
        bytes = rest;
        if certificates.len() == CERTIFICATES_MAX {
            break;
        }
    }
    let _revocations = data.numbered(1);
    Some(TimeStamp { content, certificates, signers: data.set()? })
}

/// Returns the time in a timestamp and its accuracy in seconds, if it is about `message`.
fn stated(content: &[u8], message: &[u8]) -> Option<(i64, i64)> {
    let mut content = DerElements(content).sequence()?;
    let (_version, _policy) = (content.next(Tag::Integer)?, content.identifier()?);
    let mut imprint = content.sequence()?;
    let algorithm = imprint.sequence()?.identifier()?;
    if imprint.next(Tag::OctetString)? != hash(&algorithm, message)?.as_ref() {
        return None;
    }
    let _serial = content.next(Tag::Integer)?;
    let time = std::str::from_utf8(content.next(Tag::GeneralizedTime)?).ok()?;
    let time =
        NaiveDateTime::parse_from_str(time.strip_suffix('Z')?.get(..SECONDS_END)?, "%Y%m%d%H%M%S")
            .ok()?;
    let seconds =
        content.sequence().and_then(|mut accuracy| accuracy.next(Tag::Integer)).unwrap_or_default();
    let seconds = seconds
        .iter()
        .fold(0_i64, |number, byte| number.saturating_mul(256).saturating_add(i64::from(*byte)));
    // One more for fractions of seconds.
    Some((time.and_utc().timestamp(), seconds.saturating_add(1)))
}

/// Returns the certificate of a signer who has signed the content of a timestamp.
fn signer_of<'s, 'a>(
    mut signer: DerElements<'a>,
    stamp: &'s TimeStamp<'a>,
) -> Option<&'s X509Certificate<'a>> {
    let _version = signer.next(Tag::Integer)?;
    // The name of the signer, in one of two forms. The signed hash of the certificate says the
    // same.
    signer.sequence().or_else(|| signer.numbered(0))?;
    let algorithm = signer.sequence()?.identifier()?;
    let (signed, attributes) = signer.element(Class::ContextSpecific, Tag(0))?;
    let (_algorithm, signature) = (signer.sequence()?, signer.next(Tag::OctetString)?);

    let attributes = DerElements(attributes);
    if attribute(attributes, CONTENT_TYPE)?.identifier()? != TIME_STAMP {
        return None;
    }
    if attribute(attributes, CONTENT_HASH)?.next(Tag::OctetString)?
        != hash(&algorithm, stamp.content)?.as_ref()
    {
        return None;
    }
    let mut named = attribute(attributes, CERTIFICATE_HASH)?.sequence()?.sequence()?.sequence()?;
    let algorithm = named.sequence().and_then(|mut algorithm| algorithm.identifier());
    let expected = named.next(Tag::OctetString)?;
    let is_named = |certificate: &&X509Certificate<'_>| {
        let found = algorithm.as_deref().map_or_else(
            || Some(digest::digest(&SHA256, certificate.as_raw())),
            |name| hash(name, certificate.as_raw()),
        );
        found.is_some_and(|found| found.as_ref() == expected)
    };
    let certificate = stamp.certificates.iter().find(is_named)?;
    // The attributes are signed as a set, and sent as an element with a number (RFC 5652 section
    // 5.4).
    let message = [&[SET][..], signed.get(1..)?].concat();
    PublicKey::of(certificate.public_key())?.verifies(&message, signature).then_some(certificate)
}

/// Returns the values of an attribute.
fn attribute<'a>(mut attributes: DerElements<'a>, name: &str) -> Option<DerElements<'a>> {
    loop {
        let mut attribute = attributes.sequence()?;
        if attribute.identifier()? == name {
            return attribute.set();
        }
    }
}

/// Hashes a message with the algorithm of an object identifier.
fn hash(algorithm: &str, message: &[u8]) -> Option<digest::Digest> {
    let algorithm = match algorithm {
        "2.16.840.1.101.3.4.2.1" => &SHA256,
        "2.16.840.1.101.3.4.2.2" => &SHA384,
        "2.16.840.1.101.3.4.2.3" => &SHA512,
        _ => return None,
    };
    Some(digest::digest(algorithm, message))
}
