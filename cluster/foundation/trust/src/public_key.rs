//! Public keys, and the algorithms with which they verify signatures.

use aws_lc_rs::signature::{self as algorithms, UnparsedPublicKey, VerificationAlgorithm};
use ed25519_dalek::{Digest as _, Sha512, Signature, VerifyingKey};
use x509_parser::{prelude::FromDer as _, public_key::RSAPublicKey, x509::SubjectPublicKeyInfo};

/// The types of keys: the object identifier of the key or its curve, and the name here.
const TYPES: [(&str, PublicKeyType); 5] = [
    ("1.2.840.113549.1.1.1", PublicKeyType::Rsa),
    ("1.2.840.10045.3.1.7", PublicKeyType::P256),
    ("1.3.132.0.34", PublicKeyType::P384),
    ("1.3.132.0.35", PublicKeyType::P521),
    ("1.3.101.112", PublicKeyType::Ed25519),
];

/// The object identifier of keys on elliptic curves. Their parameters name the curve.
const ON_A_CURVE: &str = "1.2.840.10045.2.1";

/// A public key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PublicKey {
    kind: PublicKeyType,
    bytes: Box<[u8]>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PublicKeyType {
    Rsa,
    P256,
    P384,
    P521,
    Ed25519,
}

/// The algorithms of notation, by their names in JSON web signatures.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NotationAlgorithm {
    Ps256,
    Ps384,
    Ps512,
    Es256,
    Es384,
    Es512,
}

impl NotationAlgorithm {
    /// Returns the algorithm with a name.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Some(match name {
            "PS256" => Self::Ps256,
            "PS384" => Self::Ps384,
            "PS512" => Self::Ps512,
            "ES256" => Self::Es256,
            "ES384" => Self::Es384,
            "ES512" => Self::Es512,
            _ => return None,
        })
    }
}

impl PublicKey {
    /// Reads a key. Returns `None` if its type signs no images.
    pub(crate) fn of(info: &SubjectPublicKeyInfo<'_>) -> Option<Self> {
        let mut identifier = info.algorithm.algorithm.to_id_string();
        if identifier == ON_A_CURVE {
            identifier = info.algorithm.parameters.as_ref()?.as_oid().ok()?.to_id_string();
        }
        let (_, kind) = TYPES.into_iter().find(|(known, _)| *known == identifier)?;
        Some(Self { kind, bytes: info.subject_public_key.data.as_ref().into() })
    }

    /// Reads the older form of RSA keys (PKCS #1), whose bytes are also the last part of the newer
    /// form.
    pub(crate) fn of_rsa(bytes: &[u8]) -> Option<Self> {
        let (rest, _) = RSAPublicKey::from_der(bytes).ok()?;
        rest.is_empty().then(|| Self { kind: PublicKeyType::Rsa, bytes: bytes.into() })
    }

    /// Whether this key signed `message`, with any hash of SHA-2. Signing tools, CAs and key
    /// management services choose different ones for the same type of key.
    pub(crate) fn verifies(&self, message: &[u8], signature: &[u8]) -> bool {
        let usual: &[&'static dyn VerificationAlgorithm] = match self.kind {
            PublicKeyType::Rsa => &[
                &algorithms::RSA_PKCS1_2048_8192_SHA256,
                &algorithms::RSA_PKCS1_2048_8192_SHA384,
                &algorithms::RSA_PKCS1_2048_8192_SHA512,
                &algorithms::RSA_PSS_2048_8192_SHA256,
                &algorithms::RSA_PSS_2048_8192_SHA384,
                &algorithms::RSA_PSS_2048_8192_SHA512,
            ],
            PublicKeyType::P256 => &[
                &algorithms::ECDSA_P256_SHA256_ASN1,
                &algorithms::ECDSA_P256_SHA384_ASN1,
                &algorithms::ECDSA_P256_SHA512_ASN1,
            ],
            PublicKeyType::P384 => &[
                &algorithms::ECDSA_P384_SHA384_ASN1,
                &algorithms::ECDSA_P384_SHA256_ASN1,
                &algorithms::ECDSA_P384_SHA512_ASN1,
            ],
            PublicKeyType::P521 => &[
                &algorithms::ECDSA_P521_SHA512_ASN1,
                &algorithms::ECDSA_P521_SHA256_ASN1,
                &algorithms::ECDSA_P521_SHA384_ASN1,
            ],
            PublicKeyType::Ed25519 => &[&algorithms::ED25519],
        };
        usual.iter().any(|algorithm| self.verifies_with(*algorithm, message, signature))
            || self.kind == PublicKeyType::Ed25519
                && self.verifies_hashed(message, signature).is_some()
    }

    /// Verifies a signature of the hash of a message (Ed25519ph, RFC 8032 section 5.1). cosign
    /// makes these with Ed25519 keys since release 2.6.
    fn verifies_hashed(&self, message: &[u8], signature: &[u8]) -> Option<()> {
        let key = VerifyingKey::try_from(&*self.bytes).ok()?;
        let signature = Signature::from_slice(signature).ok()?;
        key.verify_prehashed(Sha512::new_with_prefix(message), None, &signature).ok()
    }

    /// Whether a signature of `message` was made with this key and the given algorithm.
    pub(crate) fn verifies_by(
        &self,
        algorithm: NotationAlgorithm,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        let algorithm: &'static dyn VerificationAlgorithm = match (self.kind, algorithm) {
            (PublicKeyType::Rsa, NotationAlgorithm::Ps256) => &algorithms::RSA_PSS_2048_8192_SHA256,
            (PublicKeyType::Rsa, NotationAlgorithm::Ps384) => &algorithms::RSA_PSS_2048_8192_SHA384,
            (PublicKeyType::Rsa, NotationAlgorithm::Ps512) => &algorithms::RSA_PSS_2048_8192_SHA512,
            (PublicKeyType::P256, NotationAlgorithm::Es256) => &algorithms::ECDSA_P256_SHA256_FIXED,
            (PublicKeyType::P384, NotationAlgorithm::Es384) => &algorithms::ECDSA_P384_SHA384_FIXED,
            (PublicKeyType::P521, NotationAlgorithm::Es512) => &algorithms::ECDSA_P521_SHA512_FIXED,
            _ => return false,
        };
        self.verifies_with(algorithm, message, signature)
    }

    fn verifies_with(
        &self,
        algorithm: &'static dyn VerificationAlgorithm,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        UnparsedPublicKey::new(algorithm, &self.bytes).verify(message, signature).is_ok()
    }
}
