//! cosign signatures: a payload with the image digest, or a statement in a Sigstore bundle.

use std::sync::Arc;

use serde::Deserialize;
use serde_json::Value;
use x509_parser::{pem::Pem, prelude::FromDer as _, x509::SubjectPublicKeyInfo};
use zot_oci::Digest;

use crate::{
    InvalidTrustedKey,
    public_key::PublicKey,
    statement::{DsseEnvelope, SIGNED_BYTES_MAX},
};

/// The media type of a payload, and the annotation of its layer that has the signature.
pub(crate) const PAYLOAD: &str = "application/vnd.dev.cosign.simplesigning.v1+json";
pub(crate) const SIGNATURE: &str = "dev.cosignproject.cosign/signature";

/// The media type of a bundle.
pub(crate) const BUNDLE: &str = "application/vnd.dev.sigstore.bundle.v0.3+json";

/// A key that an administrator has uploaded.
#[derive(Debug, Clone)]
pub(crate) struct CosignKey {
    /// The key as it was uploaded, which names the signer in zot's search.
    pub(crate) text: Arc<str>,
    key: PublicKey,
}

#[derive(Deserialize)]
struct CosignPayload {
    critical: CosignCriticalSection,
}

#[derive(Deserialize)]
struct CosignCriticalSection {
    image: CosignImage,
}

#[derive(Deserialize)]
struct CosignImage {
    #[serde(rename = "docker-manifest-digest")]
    digest: String,
}

/// A Sigstore bundle: a signed statement with its verification material.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SigstoreBundle {
    #[serde(default)]
    pub(crate) media_type: String,
    pub(crate) dsse_envelope: DsseEnvelope,
    /// Read in a second step, because a signer with a key needs none.
    #[serde(default)]
    pub(crate) verification_material: Value,
}

impl CosignKey {
    /// Reads a public key in PEM.
    pub(crate) fn parse(text: &[u8]) -> Result<Self, InvalidTrustedKey> {
        let text = std::str::from_utf8(text).map_err(|_| InvalidTrustedKey::NoPublicKey)?;
        for block in Pem::iter_from_buffer(text.as_bytes()) {
            let block = block.map_err(|_| InvalidTrustedKey::NoPublicKey)?;
            if block.label.ends_with("PRIVATE KEY") {
                return Err(InvalidTrustedKey::Private);
            }
            let key = match block.label.as_str() {
                "PUBLIC KEY" => {
                    let (_, info) = SubjectPublicKeyInfo::from_der(&block.contents)
                        .map_err(|_| InvalidTrustedKey::NoPublicKey)?;
                    PublicKey::of(&info).ok_or(InvalidTrustedKey::Type)?
                }
                "RSA PUBLIC KEY" => {
                    PublicKey::of_rsa(&block.contents).ok_or(InvalidTrustedKey::NoPublicKey)?
                }
                _ => continue,
            };
            return Ok(Self { text: text.into(), key });
        }
        Err(InvalidTrustedKey::NoPublicKey)
    }
}

/// Whether a payload of cosign is about `image`.
pub(crate) fn is_about(payload: &[u8], image: &Digest) -> bool {
    if payload.len() > SIGNED_BYTES_MAX {
        return false;
    }
    let stated: Option<CosignPayload> = serde_json::from_slice(payload).ok();
    stated.is_some_and(|stated| stated.critical.image.digest == image.to_string())
}

/// Returns the key that made one of the signatures of a message.
pub(crate) fn signer_of<'k>(
    keys: &'k [CosignKey],
    message: &[u8],
    signatures: &[Vec<u8>],
) -> Option<&'k CosignKey> {
    keys.iter().find(|key| signatures.iter().any(|signature| key.key.verifies(message, signature)))
}
