//! Verifies cosign and notation image signatures against the keys and certificates that
//! administrators have uploaded, and against the CAs for keyless signing.
//!
//! [`SignatureVerifier`] finds the signatures of an image in a registry, which `reading` reads. The
//! formats have modules of their own, which are pure: `cosign` and `notation`, `statement` and
//! `provenance` for what a signature says, `keyless` for keyless signatures, and `certificate` and
//! `timestamp`.

mod buildkit;
mod certificate;
mod configured;
mod cosign;
mod der;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod keyless;
mod keyring;
mod notation;
mod provenance;
mod public_key;
mod reading;
mod rejection;
mod statement;
#[cfg(test)]
mod tests;
mod timestamp;
mod verifier;
mod wanted_signer;

use std::sync::Arc;

use zot_oci::{Descriptor, ReferrerKind};

pub use buildkit::is_attestation;
pub use certificate::chains_to_trusted;
pub use configured::TrustedRootError;
pub use keyless::{InvalidTrustedRoot, KeylessError, KeylessIdentity, SigstoreRoots};
pub use keyring::{as_text, check};
pub use provenance::{Provenance, WantedProvenance, matches as matches_wildcards};
pub use reading::{SignedRepository, with_all_signatures};
pub use rejection::{SignatureRejection, SignerVerdict};
pub use verifier::{ImageSignature, SignatureVerifier, candidates, key_label};
pub use wanted_signer::{KeylessSigner, WantedSigner};

/// A signing tool.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SigningTool {
    /// Sigstore's cosign.
    Cosign,
    /// The Notary Project's notation.
    Notation,
}

impl SigningTool {
    /// The name of the tool.
    pub fn name(self) -> &'static str {
        match self {
            Self::Cosign => "cosign",
            Self::Notation => "notation",
        }
    }

    /// The tool that made a referrer, if it is a signature.
    pub fn of(referrer: &Descriptor) -> Option<Self> {
        match referrer.referrer_kind() {
            ReferrerKind::CosignSignature => Some(Self::Cosign),
            ReferrerKind::NotationSignature => Some(Self::Notation),
            ReferrerKind::Attestation(_) | ReferrerKind::Other => None,
        }
    }
}

/// A collection of trusted keys or certificates, for one kind of signers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TrustStore {
    /// Public keys of cosign.
    Cosign,
    /// CAs of notation's signers.
    Ca,
    /// CAs of signing services that use notation's format.
    SigningAuthority,
    /// Timestamp authorities, which attest when a notation signature was made.
    Tsa,
}

impl TrustStore {
    /// All collections.
    pub const ALL: [Self; 4] = [Self::Cosign, Self::Ca, Self::SigningAuthority, Self::Tsa];

    /// The name in stored records. Those of notation are also the values of `truststoreType`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Cosign => "cosign",
            Self::Ca => "ca",
            Self::SigningAuthority => "signingAuthority",
            Self::Tsa => "tsa",
        }
    }

    /// The collection with a name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|store| store.name() == name)
    }
}

/// A signer with a trusted key or certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrustedSigner {
    /// The public key in PEM, or the subject of the certificate, or the account or job of a keyless
    /// signer.
    pub name: Arc<str>,
    /// The identity of a keyless signer. Anybody can be one, so only a [`WantedSigner`] is to be
    /// trusted.
    pub keyless: Option<Arc<KeylessIdentity>>,
    /// The provenance of the image, if the signer states it.
    pub provenance: Option<Arc<Provenance>>,
    /// When the certificate becomes valid, in seconds since the Unix epoch.
    pub from: Option<i64>,
    /// When the certificate or the signature expires, in seconds since the Unix epoch.
    pub until: Option<i64>,
}

impl TrustedSigner {
    fn named(name: Arc<str>) -> Self {
        Self { name, keyless: None, provenance: None, from: None, until: None }
    }

    fn with_key(key: &cosign::CosignKey) -> Self {
        Self::named(Arc::clone(&key.text))
    }

    fn keyless(identity: KeylessIdentity) -> Self {
        let named = Self::named(identity.name.as_str().into());
        Self { keyless: Some(Arc::new(identity)), ..named }
    }

    /// Returns whether the signature counts at a time, in seconds since the Unix epoch.
    pub fn is_valid_at(&self, time: i64) -> bool {
        self.from.is_none_or(|from| from <= time) && self.until.is_none_or(|until| time < until)
    }
}

/// An uploaded key or certificate cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidTrustedKey {
    /// The text has no public key.
    #[error("expected a public key in PEM, as `cosign generate-key-pair` writes it to cosign.pub")]
    NoPublicKey,
    /// The text has no certificate.
    #[error("expected certificates in PEM, or one in DER")]
    NoCertificate,
    /// The text is a private key.
    #[error(
        "this is a private key, which only the signer should have; upload the public key or the certificate"
    )]
    Private,
    /// The key has an unknown type.
    #[error("the key is neither RSA, nor on one of the curves P-256, P-384, P-521 and Ed25519")]
    Type,
}
