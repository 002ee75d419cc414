//! Keyless signing (Sigstore), as CI jobs at GitHub and GitLab use it.
//!
//! A CA issues a short-lived certificate that names an OIDC identity. A transparency log or a
//! timestamp authority confirms that the signature was made while the certificate was valid. These
//! proofs come with the signature, and are verified offline against the trusted root. The steps are
//! those of section 4 of Sigstore's client specification.

mod certificate_log;
mod error;
mod identity;
mod log_entry;
mod material;
mod trusted_log;
mod trusted_root;

use x509_parser::prelude::{FromDer as _, X509Certificate};

use crate::{certificate::signs_code, public_key::PublicKey};

pub(crate) use self::material::SigningMaterial;
pub use self::{
    error::KeylessError,
    identity::KeylessIdentity,
    trusted_root::{InvalidTrustedRoot, SigstoreRoots},
};

/// A signature, with what it covers.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SignedMessage<'a> {
    /// The bytes that the signature covers.
    pub(crate) message: &'a [u8],
    /// The document in them.
    pub(crate) payload: &'a [u8],
    pub(crate) signature: &'a [u8],
    /// The JSON of the DSSE envelope, if it is stored outside a bundle, as in cosign's `.att` tags.
    /// Their timestamps and `intoto` 0.0.1 log entries cover these bytes.
    pub(crate) envelope: Option<&'a [u8]>,
}

impl SigstoreRoots {
    /// Returns the signer of a message, if the signature verifies against one of the roots.
    pub(crate) fn signer(
        &self,
        material: &SigningMaterial,
        signed: &SignedMessage<'_>,
    ) -> Result<KeylessIdentity, KeylessError> {
        let (_, certificate) = X509Certificate::from_der(&material.certificate)
            .map_err(|_| KeylessError::Certificate)?;
        let key = PublicKey::of(certificate.public_key())
            .filter(|_| signs_code(&certificate))
            .ok_or(KeylessError::Certificate)?;
        if !key.verifies(signed.message, signed.signature) {
            return Err(KeylessError::Signature);
        }
        let mut error = KeylessError::unknown_ca(&certificate);
        for root in self.roots.iter().filter(|root| root.has_issuer_of(&certificate)) {
            match root.verify(&certificate, material, signed) {
                Ok(()) => return identity::parse(&certificate).ok_or(KeylessError::Certificate),
                Err(found) => error = found,
            }
        }
        Err(error)
    }
}
