//! notation signatures: a JWS or COSE envelope with the signer's certificates.
//!
//! A signature is usually valid as long as the signer's certificate is. It stays valid longer if a
//! trusted timestamp authority confirms that it was made in that period.

use std::collections::HashSet;

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use chrono::DateTime;
use coset::{
    CborSerializable as _, CoseSign1, Label, RegisteredLabelWithPrivate,
    TaggedCborSerializable as _, cbor::Value, iana,
};
use serde::Deserialize;
use zot_oci::Digest;

use crate::{
    certificate::{CertifiedSigner, vouched},
    public_key::NotationAlgorithm,
    timestamp::confirmed,
};

/// The media types of envelopes.
pub(crate) const JWS: &str = "application/jose+json";
pub(crate) const COSE: &str = "application/cose";

const SCHEME: &str = "io.cncf.notary.signingScheme";
const EXPIRY: &str = "io.cncf.notary.expiry";
const SIGNING_TIME: &str = "io.cncf.notary.authenticSigningTime";
const TIME_STAMP: &str = "io.cncf.notary.timestampSignature";

/// The headers that a signer may demand to be understood. A signature that demands another one,
/// such as a plugin, cannot be verified here.
const UNDERSTOOD: [&str; 3] = [SCHEME, EXPIRY, SIGNING_TIME];

/// The header of COSE with the certificates (RFC 9360).
const CERTIFICATES: i64 = 33;

/// The trusted certificates in DER, by the scheme in which their signers sign.
#[derive(Debug, Clone, Default)]
pub(crate) struct NotationAuthorities {
    /// For signers with a certificate of their own.
    pub(crate) ca: HashSet<Vec<u8>>,
    /// For services that sign.
    pub(crate) signing: HashSet<Vec<u8>>,
    /// For services that stamp times.
    pub(crate) tsa: HashSet<Vec<u8>>,
}

/// A trusted signer, and when the signature counts, in seconds since the Unix epoch.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct NotationSigner {
    pub(crate) name: String,
    pub(crate) from: i64,
    /// `None` if it counts forever.
    pub(crate) until: Option<i64>,
}

/// The parts of an envelope.
struct NotationEnvelope {
    algorithm: NotationAlgorithm,
    scheme: String,
    /// When the signature expires, in seconds since the Unix epoch.
    expiry: Option<i64>,
    /// When a signing service made the signature.
    signing_time: Option<i64>,
    /// The timestamp of the signature.
    time_stamp: Option<Vec<u8>>,
    certificates: Vec<Vec<u8>>,
    payload: Vec<u8>,
    /// The signed bytes.
    message: Vec<u8>,
    signature: Vec<u8>,
}

#[derive(Deserialize)]
struct Jws {
    payload: String,
    protected: String,
    header: JwsHeader,
    signature: String,
}

#[derive(Deserialize)]
struct JwsHeader {
    x5c: Vec<String>,
    #[serde(rename = "io.cncf.notary.timestampSignature")]
    time_stamp: Option<String>,
}

#[derive(Deserialize)]
struct JwsProtectedHeader {
    alg: String,
    #[serde(default)]
    crit: Vec<String>,
    #[serde(rename = "io.cncf.notary.signingScheme")]
    scheme: String,
    #[serde(rename = "io.cncf.notary.expiry")]
    expiry: Option<String>,
    #[serde(rename = "io.cncf.notary.authenticSigningTime")]
    signing_time: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NotationPayload {
    target_artifact: NotationTarget,
}

#[derive(Deserialize)]
struct NotationTarget {
    digest: String,
}

/// Returns the trusted signer of an envelope, if it is about `image`.
pub(crate) fn signer(
    authorities: &NotationAuthorities,
    media_type: &str,
    envelope: &[u8],
    image: &Digest,
) -> Option<NotationSigner> {
    let envelope = if media_type == COSE { of_cose(envelope)? } else { of_jws(envelope)? };
    let stated: NotationPayload = serde_json::from_slice(&envelope.payload).ok()?;
    if stated.target_artifact.digest != image.to_string() {
        return None;
    }
    let (trusted, is_service) = match envelope.scheme.as_str() {
        "notary.x509" => (&authorities.ca, false),
        "notary.x509.signingAuthority" => (&authorities.signing, true),
        _ => return None,
    };
    let CertifiedSigner { key, name, from, until } = vouched(&envelope.certificates, trusted)?;
    if !key.verifies_by(envelope.algorithm, &envelope.message, &envelope.signature) {
        return None;
    }
    // Of a signing service, the signed time is trusted too. Other signers could write any time.
    let certified = if is_service {
        let time = envelope.signing_time?;
        if time < from || until < time {
            return None;
        }
        None
    } else {
        let time = envelope
            .time_stamp
            .and_then(|stamp| confirmed(&stamp, &envelope.signature, &authorities.tsa));
        if time.is_some_and(|time| from <= *time.start() && *time.end() <= until) {
            None
        } else {
            Some(until)
        }
    };
    Some(NotationSigner { name, from, until: certified.into_iter().chain(envelope.expiry).min() })
}

fn of_jws(bytes: &[u8]) -> Option<NotationEnvelope> {
    let Jws { payload, protected, header, signature } = serde_json::from_slice(bytes).ok()?;
    let stated: JwsProtectedHeader =
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(&protected).ok()?).ok()?;
    if !stated.crit.iter().all(|name| UNDERSTOOD.contains(&name.as_str())) {
        return None;
    }
    // An unreadable time makes the signature invalid, because it may have expired.
    let time = |text: Option<String>| {
        text.map(|text| DateTime::parse_from_rfc3339(&text).map(|time| time.timestamp()))
            .transpose()
    };
    Some(NotationEnvelope {
        algorithm: NotationAlgorithm::named(&stated.alg)?,
        scheme: stated.scheme,
        expiry: time(stated.expiry).ok()?,
        signing_time: time(stated.signing_time).ok()?,
        time_stamp: header.time_stamp.and_then(|text| STANDARD.decode(text).ok()),
        certificates: header
            .x5c
            .iter()
            .map(|text| STANDARD.decode(text).ok())
            .collect::<Option<_>>()?,
        payload: URL_SAFE_NO_PAD.decode(&payload).ok()?,
        message: format!("{protected}.{payload}").into_bytes(),
        signature: URL_SAFE_NO_PAD.decode(signature).ok()?,
    })
}

fn of_cose(bytes: &[u8]) -> Option<NotationEnvelope> {
    let signed =
        CoseSign1::from_tagged_slice(bytes).or_else(|_| CoseSign1::from_slice(bytes)).ok()?;
    let header = &signed.protected.header;
    let is_understood = |label: &RegisteredLabelWithPrivate<iana::HeaderParameter>| match label {
        RegisteredLabelWithPrivate::Text(name) => UNDERSTOOD.contains(&name.as_str()),
        RegisteredLabelWithPrivate::Assigned(label) => *label == iana::HeaderParameter::ContentType,
        RegisteredLabelWithPrivate::PrivateUse(_) => false,
    };
    if !header.crit.iter().all(is_understood) {
        return None;
    }
    let algorithm = match header.alg.as_ref()? {
        RegisteredLabelWithPrivate::Assigned(algorithm) => match algorithm {
            iana::Algorithm::PS256 => NotationAlgorithm::Ps256,
            iana::Algorithm::PS384 => NotationAlgorithm::Ps384,
            iana::Algorithm::PS512 => NotationAlgorithm::Ps512,
            iana::Algorithm::ES256 => NotationAlgorithm::Es256,
            iana::Algorithm::ES384 => NotationAlgorithm::Es384,
            iana::Algorithm::ES512 => NotationAlgorithm::Es512,
            _ => return None,
        },
        _ => return None,
    };
    let named = |name: &str| {
        header
            .rest
            .iter()
            .find(|(label, _)| *label == Label::Text(name.to_owned()))
            .map(|(_, value)| value)
    };
    let time = |name: &str| named(name).map(|value| seconds(value).ok_or(())).transpose();
    let unprotected = |label: &Label| {
        signed.unprotected.rest.iter().find(|(found, _)| found == label).map(|(_, value)| value)
    };
    let certificates = unprotected(&Label::Int(CERTIFICATES))?;
    let certificates: Vec<Vec<u8>> = match certificates {
        Value::Bytes(one) => vec![one.clone()],
        Value::Array(several) => {
            several.iter().map(|one| one.as_bytes().cloned()).collect::<Option<_>>()?
        }
        _ => return None,
    };
    Some(NotationEnvelope {
        algorithm,
        scheme: named(SCHEME)?.as_text()?.to_owned(),
        expiry: time(EXPIRY).ok()?,
        signing_time: time(SIGNING_TIME).ok()?,
        time_stamp: unprotected(&Label::Text(TIME_STAMP.to_owned()))
            .and_then(|value| value.as_bytes().cloned()),
        certificates,
        message: signed.tbs_data(&[]),
        payload: signed.payload.clone()?,
        signature: signed.signature.clone(),
    })
}

/// Reads a time, which may have the tag that says so.
fn seconds(value: &Value) -> Option<i64> {
    let value = if let Value::Tag(1, inner) = value { inner } else { value };
    value.as_integer()?.try_into().ok()
}
