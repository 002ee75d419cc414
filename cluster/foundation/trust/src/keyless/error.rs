//! Why a keyless signature does not verify.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use x509_parser::prelude::X509Certificate;

/// The maximum number of characters of an unverified name that an error repeats.
const NAME_CHARS_MAX: usize = 120;

/// The advice when the trusted root lacks a service. Sigstore instances rotate their keys.
const UPDATE: &str =
    "if you trust that Sigstore instance, update the file `extensions.trust.trustedRoot`";

/// A keyless signature does not verify. The messages continue "the signature does not count: ".
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeylessError {
    /// The trusted root lacks the CA with this name.
    #[error("its certificate is from the unknown CA {0:?}; {UPDATE}")]
    UnknownCa(String),
    /// The trusted root lacks the log with this ID, in Base64 as the file has it.
    #[error("it is in the unknown transparency log {0:?}; {UPDATE}")]
    UnknownLog(String),
    /// No certificate transparency log of the trusted root has signed the certificate.
    #[error("its certificate is in no known certificate transparency log; {UPDATE}")]
    UnknownCertificateLog,
    /// No timestamp authority of the trusted root has signed a timestamp of the signature.
    #[error("it has no valid timestamp from a known timestamp authority; {UPDATE}")]
    UnknownTimestampAuthority,
    /// It was made when the trusted root did not trust this service.
    #[error("it was made outside the `validFor` period of its {0}; {UPDATE}")]
    OutsideValidity(&'static str),
    /// The certificate cannot be used.
    #[error("its certificate is not a valid Sigstore code signing certificate")]
    Certificate,
    /// The certificate's key did not make the signature.
    #[error("it does not match its certificate")]
    Signature,
    /// A verified time lies outside the certificate's lifetime.
    #[error("its certificate was not valid at the time of signing")]
    Expired,
    /// The trusted root has logs, but the signature has no entry.
    #[error("it has no transparency log entry")]
    NotLogged,
    /// The log entry is invalid, for this reason.
    #[error("its transparency log entry {0}")]
    LogEntry(&'static str),
    /// Nothing proves when it was made.
    #[error("it has neither a timestamp nor a signed time from a known transparency log")]
    NoTime,
}

impl KeylessError {
    pub(super) fn unknown_ca(certificate: &X509Certificate<'_>) -> Self {
        Self::UnknownCa(truncated(&certificate.issuer().to_string()))
    }

    pub(super) fn unknown_log(id: &[u8]) -> Self {
        Self::UnknownLog(truncated(&STANDARD.encode(id)))
    }
}

fn truncated(name: &str) -> String {
    name.chars().take(NAME_CHARS_MAX).collect()
}
