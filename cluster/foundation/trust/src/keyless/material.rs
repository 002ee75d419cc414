//! The verification material of a keyless signature: the certificate, the transparency log entry
//! and timestamps. Sigstore bundles have all of it, and so do the annotations of older cosign
//! releases.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::{Deserialize, Deserializer, de::Error as _};
use serde_json::Value;
use x509_parser::pem::Pem;
use zot_oci::Annotations;

/// The annotations of cosign's older releases.
const CERTIFICATE: &str = "dev.sigstore.cosign/certificate";
const LOG_ENTRY: &str = "dev.sigstore.cosign/bundle";
const TIME_STAMP: &str = "dev.sigstore.cosign/rfc3161timestamp";

/// The media types of bundles. Version 0.1 alone may lack inclusion proofs.
const BUNDLE_V0_1: &str = "application/vnd.dev.sigstore.bundle+json;version=0.1";
const LATER_BUNDLES: [&str; 3] = [
    "application/vnd.dev.sigstore.bundle+json;version=0.2",
    "application/vnd.dev.sigstore.bundle+json;version=0.3",
    "application/vnd.dev.sigstore.bundle.v0.3+json",
];

/// The maximum number of log entries and timestamps that are read. Signatures have one of each.
const PROOFS_MAX: usize = 4;

/// The proofs that come with a signature.
#[derive(Debug)]
pub(crate) struct SigningMaterial {
    /// The signer's certificate, in DER.
    pub(super) certificate: Vec<u8>,
    pub(super) entries: Vec<LogEntry>,
    /// Whether the format demands an inclusion proof for each entry.
    pub(super) needs_inclusion_proof: bool,
    /// Responses of timestamp authorities (RFC 3161).
    pub(super) stamps: Vec<Vec<u8>>,
}

/// An entry of a transparency log.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct LogEntry {
    pub(super) log_id: LogId,
    pub(super) log_index: WireNumber,
    /// When the entry was made, in seconds since the Unix epoch; zero if the log does not say it.
    #[serde(default)]
    pub(super) integrated_time: WireNumber,
    #[serde(rename = "canonicalizedBody")]
    pub(super) body: WireBytes,
    #[serde(rename = "inclusionPromise")]
    pub(super) promise: Option<InclusionPromise>,
    #[serde(rename = "inclusionProof")]
    pub(super) proof: Option<InclusionProof>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct LogId {
    pub(super) key_id: WireBytes,
}

/// The log's signature of an entry and its time.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct InclusionPromise {
    pub(super) signed_entry_timestamp: WireBytes,
}

/// The way from an entry to the root of the log's tree, and the log's signature of the root.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct InclusionProof {
    #[serde(default)]
    pub(super) log_index: WireNumber,
    pub(super) tree_size: WireNumber,
    #[serde(default)]
    pub(super) hashes: Vec<WireBytes>,
    pub(super) checkpoint: LogCheckpoint,
}

#[derive(Debug, Deserialize)]
pub(super) struct LogCheckpoint {
    pub(super) envelope: String,
}

/// A number, which JSON of protocol buffers writes as a text.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct WireNumber(pub(super) i64);

/// Bytes in Base64.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct WireBytes(pub(super) Vec<u8>);

/// The part of a bundle with this material.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct BundleMaterial {
    certificate: Option<CertificateBytes>,
    /// In bundles before release 0.3.
    x509_certificate_chain: Option<CertificateList>,
    #[serde(default)]
    tlog_entries: Vec<LogEntry>,
    timestamp_verification_data: Option<TimeStampList>,
}

#[derive(Debug, Deserialize)]
pub(super) struct CertificateList {
    pub(super) certificates: Vec<CertificateBytes>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct CertificateBytes {
    pub(super) raw_bytes: WireBytes,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct TimeStampList {
    #[serde(default)]
    rfc3161_timestamps: Vec<SignedTimeStamp>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SignedTimeStamp {
    signed_timestamp: WireBytes,
}

/// The log entry in an annotation of cosign.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AnnotatedEntry {
    signed_entry_timestamp: WireBytes,
    payload: AnnotatedPayload,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct AnnotatedPayload {
    body: WireBytes,
    integrated_time: WireNumber,
    log_index: WireNumber,
    /// In hexadecimal digits.
    #[serde(rename = "logID")]
    log_id: String,
}

/// The timestamp in an annotation of cosign.
#[derive(Deserialize)]
struct AnnotatedStamp {
    #[serde(rename = "SignedRFC3161Timestamp")]
    stamp: WireBytes,
}

impl SigningMaterial {
    /// Reads the material of a bundle of a known version. A signer with a key has no certificate there.
    pub(crate) fn of_bundle(media_type: &str, material: Value) -> Option<Self> {
        let needs_inclusion_proof = LATER_BUNDLES.contains(&media_type);
        if !needs_inclusion_proof && media_type != BUNDLE_V0_1 {
            return None;
        }
        let material: BundleMaterial = serde_json::from_value(material).ok()?;
        let chain = material.x509_certificate_chain;
        let first = chain.and_then(|chain| chain.certificates.into_iter().next());
        let certificate = material.certificate.or(first)?.raw_bytes.0;
        let entries = material.tlog_entries.into_iter().take(PROOFS_MAX).collect();
        let stamps = material.timestamp_verification_data.unwrap_or_default().rfc3161_timestamps;
        let stamps = stamps.into_iter().take(PROOFS_MAX).map(|stamp| stamp.signed_timestamp.0);
        Some(Self { certificate, entries, needs_inclusion_proof, stamps: stamps.collect() })
    }

    /// Reads the material that cosign's older releases write beside a signature.
    pub(crate) fn of_annotations(annotations: &Annotations) -> Option<Self> {
        let pem = annotations.get(CERTIFICATE)?;
        let mut blocks = Pem::iter_from_buffer(pem.as_bytes());
        let certificate = blocks.next()?.ok()?.contents;
        let entry = annotations.get(LOG_ENTRY).and_then(|text| {
            let AnnotatedEntry { signed_entry_timestamp, payload } =
                serde_json::from_str(text).ok()?;
            Some(LogEntry {
                log_id: LogId { key_id: WireBytes(hex::decode(payload.log_id).ok()?) },
                log_index: payload.log_index,
                integrated_time: payload.integrated_time,
                body: payload.body,
                promise: Some(InclusionPromise { signed_entry_timestamp }),
                proof: None,
            })
        });
        let stamp = annotations
            .get(TIME_STAMP)
            .and_then(|text| serde_json::from_str::<AnnotatedStamp>(text).ok());
        let stamps = stamp.map(|stamp| stamp.stamp.0).into_iter().collect();
        Some(Self {
            certificate,
            entries: entry.into_iter().collect(),
            needs_inclusion_proof: false,
            stamps,
        })
    }
}

impl<'de> Deserialize<'de> for WireNumber {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum NumberOrText {
            Number(i64),
            Text(String),
        }
        match NumberOrText::deserialize(deserializer)? {
            NumberOrText::Number(number) => Ok(Self(number)),
            NumberOrText::Text(text) => text.parse().map(Self).map_err(D::Error::custom),
        }
    }
}

impl<'de> Deserialize<'de> for WireBytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        STANDARD.decode(text).map(Self).map_err(D::Error::custom)
    }
}
