//! Signed statements about images, such as "signed" or their provenance: in-toto statements in a
//! DSSE envelope.

use std::collections::HashMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::Deserialize;
use serde_json::Value;
use zot_oci::Digest;

use crate::provenance::Provenance;

/// The maximum number of bytes that a signature can be about. cosign signs a few hundred, and each
/// trusted key is tried with several hashes of them.
pub(crate) const SIGNED_BYTES_MAX: usize = 64 << 10;

/// The media type of an envelope that is no part of a bundle.
pub(crate) const ENVELOPE: &str = "application/vnd.dsse.envelope.v1+json";

/// The media type of a statement.
pub(crate) const STATEMENT: &str = "application/vnd.in-toto+json";

/// The type of the statement that an image is signed. Others, such as SBOMs, do not say that the
/// image is good.
pub(crate) const IS_SIGNED: &str = zot_oci::COSIGN_SIGNATURE_PREDICATE;

/// The maximum number of signatures of an envelope that are verified. Envelopes have one, and each
/// takes a hash of the whole payload for each trusted key.
pub(crate) const SIGNATURES_MAX: usize = 4;

/// An envelope of DSSE, a format for signed documents of any type.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DsseEnvelope {
    payload: String,
    payload_type: String,
    signatures: Vec<EnvelopeSignature>,
}

#[derive(Debug, Deserialize)]
struct EnvelopeSignature {
    sig: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct InTotoStatement {
    predicate_type: String,
    subject: Vec<InTotoSubject>,
    #[serde(default)]
    predicate: Value,
}

#[derive(Deserialize)]
struct InTotoSubject {
    digest: HashMap<String, String>,
}

/// A statement about an image, whose signatures are not verified yet.
#[derive(Debug)]
pub(crate) struct SignedStatement {
    /// The text that says it.
    pub(crate) payload: Vec<u8>,
    /// The bytes that the signatures cover.
    pub(crate) message: Vec<u8>,
    pub(crate) signatures: Vec<Vec<u8>>,
    /// The provenance of the image; nothing if the statement says that it is signed.
    pub(crate) provenance: Option<Provenance>,
}

impl SignedStatement {
    /// Reads a statement, if it is about `image` and says something that matters here.
    pub(crate) fn read(envelope: &DsseEnvelope, image: &Digest) -> Option<Self> {
        let DsseEnvelope { payload, payload_type, signatures } = envelope;
        if payload_type != STATEMENT {
            return None;
        }
        let payload = STANDARD.decode(payload).ok()?;
        let provenance = said(&payload, image)?;
        if provenance.is_none() && payload.len() > SIGNED_BYTES_MAX {
            return None;
        }
        let mut message =
            format!("DSSEv1 {} {payload_type} {} ", payload_type.len(), payload.len()).into_bytes();
        message.extend_from_slice(&payload);
        let signatures = signatures.iter().take(SIGNATURES_MAX);
        let signatures =
            signatures.filter_map(|signature| STANDARD.decode(&signature.sig).ok()).collect();
        Some(Self { payload, message, signatures, provenance })
    }
}

/// Returns what a statement says about an image, if that matters here: its provenance, or nothing
/// more than that it is signed.
pub(crate) fn said(statement: &[u8], image: &Digest) -> Option<Option<Provenance>> {
    let statement: InTotoStatement = serde_json::from_slice(statement).ok()?;
    let (algorithm, hash) = (image.algorithm().to_string(), image.hex());
    let is_about = |subject: &InTotoSubject| {
        subject.digest.get(&algorithm).is_some_and(|found| *found == hash)
    };
    if !statement.subject.iter().any(is_about) {
        return None;
    }
    match statement.predicate_type.as_str() {
        IS_SIGNED => Some(None),
        kind => Provenance::read(kind, &statement.predicate).map(Some),
    }
}
