//! The keys and certificates whose signatures are trusted.

use std::{
    collections::hash_map::DefaultHasher,
    hash::{Hash, Hasher},
    path::PathBuf,
    sync::Arc,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use x509_parser::{
    pem::Pem,
    prelude::{FromDer as _, X509Certificate},
};
use zot_contract::TrustedKey;
use zot_oci::Digest;
use zot_runtime::file_watch::FileWatch;

use crate::{
    InvalidTrustedKey, SignatureRejection, SignerVerdict, SigstoreRoots, TrustStore, TrustedSigner,
    cosign::{self, CosignKey, SigstoreBundle},
    keyless::{SignedMessage, SigningMaterial},
    notation::{self, NotationAuthorities},
    statement::{DsseEnvelope, SignedStatement},
};

/// The length of a line in PEM.
const PEM_LINE: usize = 64;

/// The file of `extensions.trust.trustedRoot`, which is reloaded when it changes.
#[derive(Debug)]
pub(crate) struct TrustedRootFile {
    pub(crate) path: PathBuf,
    pub(crate) changes: Arc<FileWatch>,
}

/// Everything that administrators have uploaded, and the trusted root.
#[derive(Debug, Clone, Default)]
pub(crate) struct SignatureKeyring {
    /// Differs for each set of keys.
    keys_id: u64,
    cosign: Vec<CosignKey>,
    notation: NotationAuthorities,
    roots: Arc<SigstoreRoots>,
}

/// A signature as it is stored.
pub(crate) enum StoredSignature<'a> {
    /// A payload of cosign, with the signature beside it.
    Payload(&'a [u8], &'a str),
    /// The same by a keyless signer, with its verification material.
    CertifiedPayload(&'a [u8], &'a str, &'a SigningMaterial),
    /// A bundle of sigstore.
    Bundle(&'a [u8]),
    /// The statement of a bundle alone, as cosign's older releases store it, with the verification
    /// material of a keyless signer.
    Statement(&'a [u8], Option<&'a SigningMaterial>),
    /// An envelope of notation, with its media type.
    Envelope(&'a [u8], &'a str),
}

impl SignatureKeyring {
    pub(crate) fn of(keys: &[TrustedKey]) -> Self {
        let mut keyring = Self { keys_id: id(keys), ..Self::default() };
        for key in keys {
            match TrustStore::named(&key.store) {
                Some(TrustStore::Cosign) => keyring.cosign.extend(CosignKey::parse(&key.content)),
                Some(TrustStore::Ca) => {
                    keyring.notation.ca.extend(certificates(&key.content).unwrap_or_default())
                }
                Some(TrustStore::SigningAuthority) => {
                    keyring.notation.signing.extend(certificates(&key.content).unwrap_or_default())
                }
                Some(TrustStore::Tsa) => {
                    keyring.notation.tsa.extend(certificates(&key.content).unwrap_or_default())
                }
                None => {}
            }
        }
        keyring
    }

    /// Also trusts keyless signers that these CAs have certified.
    pub(crate) fn with_roots(self, roots: Arc<SigstoreRoots>) -> Self {
        Self { roots, ..self }
    }

    /// Returns a keyring with other keys and the same trusted root, unless the keys are the same.
    pub(crate) fn with_other_keys(&self, keys: &[TrustedKey]) -> Option<Self> {
        (self.keys_id != id(keys)).then(|| Self::of(keys).with_roots(Arc::clone(&self.roots)))
    }

    /// Differs for each set of keys and each trusted root.
    pub(crate) fn id(&self) -> u64 {
        self.keys_id ^ self.roots.id
    }

    /// Returns the result of [`Self::verify`] without the reason.
    #[cfg(any(test, fuzzing))]
    pub(crate) fn signer(
        &self,
        signature: &StoredSignature<'_>,
        image: &Digest,
    ) -> Option<TrustedSigner> {
        self.verify(signature, image).ok()
    }

    /// Returns the trusted signer of a signature, if it is about `image`. The signature may be
    /// valid at other times only.
    pub(crate) fn verify(&self, signature: &StoredSignature<'_>, image: &Digest) -> SignerVerdict {
        use SignatureRejection::Untrusted;
        match *signature {
            StoredSignature::Payload(payload, signature) => {
                let signature = payload_signature(payload, signature, image)?;
                let key = cosign::signer_of(&self.cosign, payload, &[signature]);
                key.map(TrustedSigner::with_key).ok_or(Untrusted)
            }
            StoredSignature::CertifiedPayload(payload, signature, material) => {
                let signature = &payload_signature(payload, signature, image)?;
                let signed = SignedMessage { message: payload, payload, signature, envelope: None };
                self.verify_keyless(material, &signed)
            }
            StoredSignature::Bundle(bundle) => {
                let SigstoreBundle { media_type, dsse_envelope, verification_material } =
                    serde_json::from_slice(bundle).map_err(|_| Untrusted)?;
                let material = SigningMaterial::of_bundle(&media_type, verification_material);
                self.verify_statement(&dsse_envelope, None, material.as_ref(), image)
            }
            StoredSignature::Statement(json, material) => {
                let envelope = serde_json::from_slice(json).map_err(|_| Untrusted)?;
                self.verify_statement(&envelope, Some(json), material, image)
            }
            StoredSignature::Envelope(envelope, media_type) => {
                let signer = notation::signer(&self.notation, media_type, envelope, image);
                let signer = signer.ok_or(Untrusted)?;
                let (from, until) = (Some(signer.from), signer.until);
                Ok(TrustedSigner { from, until, ..TrustedSigner::named(signer.name.into()) })
            }
        }
    }

    fn verify_statement(
        &self,
        envelope: &DsseEnvelope,
        json: Option<&[u8]>,
        material: Option<&SigningMaterial>,
        image: &Digest,
    ) -> SignerVerdict {
        let SignedStatement { payload, message, signatures, provenance } =
            SignedStatement::read(envelope, image).ok_or(SignatureRejection::Untrusted)?;
        let key = cosign::signer_of(&self.cosign, &message, &signatures);
        let mut signer = key.map(TrustedSigner::with_key).ok_or(SignatureRejection::Untrusted);
        if let Some(material) = material {
            let (message, payload) = (&message[..], &payload[..]);
            for signature in &signatures {
                let signed = SignedMessage { message, payload, signature, envelope: json };
                signer = signer.or_else(|_| self.verify_keyless(material, &signed));
            }
        }
        Ok(TrustedSigner { provenance: provenance.map(Arc::new), ..signer? })
    }

    fn verify_keyless(
        &self,
        material: &SigningMaterial,
        signed: &SignedMessage<'_>,
    ) -> SignerVerdict {
        let identity = self.roots.signer(material, signed);
        identity.map(TrustedSigner::keyless).map_err(SignatureRejection::Keyless)
    }
}

/// Decodes the signature of a cosign payload that is about `image`.
fn payload_signature(
    payload: &[u8],
    signature: &str,
    image: &Digest,
) -> Result<Vec<u8>, SignatureRejection> {
    let signature = STANDARD.decode(signature).ok();
    signature.filter(|_| cosign::is_about(payload, image)).ok_or(SignatureRejection::Untrusted)
}

/// Returns the identifier of a set of keys.
fn id(keys: &[TrustedKey]) -> u64 {
    let mut hasher = DefaultHasher::new();
    keys.iter().for_each(|key| (&key.store, &key.content).hash(&mut hasher));
    hasher.finish()
}

/// Checks an uploaded key or certificate.
///
/// # Errors
/// It cannot be used.
pub fn check(store: TrustStore, content: &[u8]) -> Result<(), InvalidTrustedKey> {
    match store {
        TrustStore::Cosign => CosignKey::parse(content).map(drop),
        TrustStore::Ca | TrustStore::SigningAuthority | TrustStore::Tsa => {
            certificates(content).map(drop)
        }
    }
}

/// Returns an uploaded key or certificate in PEM.
pub fn as_text(content: &[u8]) -> String {
    if let Ok(text) = std::str::from_utf8(content) {
        return text.to_owned();
    }
    let encoded = STANDARD.encode(content);
    let lines: Vec<&str> = encoded
        .as_bytes()
        .chunks(PEM_LINE)
        .filter_map(|line| std::str::from_utf8(line).ok())
        .collect();
    format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
}

/// Reads one certificate in DER, or any number in PEM.
fn certificates(content: &[u8]) -> Result<Vec<Vec<u8>>, InvalidTrustedKey> {
    let is_certificate =
        |der: &[u8]| X509Certificate::from_der(der).is_ok_and(|(rest, _)| rest.is_empty());
    if is_certificate(content) {
        return Ok(vec![content.to_vec()]);
    }
    let mut certificates = Vec::new();
    for block in Pem::iter_from_buffer(content) {
        let block = block.map_err(|_| InvalidTrustedKey::NoCertificate)?;
        if block.label.ends_with("PRIVATE KEY") {
            return Err(InvalidTrustedKey::Private);
        }
        if block.label != "CERTIFICATE" || !is_certificate(&block.contents) {
            return Err(InvalidTrustedKey::NoCertificate);
        }
        certificates.push(block.contents);
    }
    if certificates.is_empty() { Err(InvalidTrustedKey::NoCertificate) } else { Ok(certificates) }
}
