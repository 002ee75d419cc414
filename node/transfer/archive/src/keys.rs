//! Signs the list of an archive, and verifies the signature. The signature has the form of `cosign
//! sign-blob`: base64 of ECDSA P-256 with SHA-256, or of Ed25519.

use std::{fs::File, io::Read as _, path::Path};

use aws_lc_rs::{
    rand::SystemRandom,
    signature::{
        ECDSA_P256_SHA256_ASN1, ECDSA_P256_SHA256_ASN1_SIGNING, ED25519, EcdsaKeyPair,
        Ed25519KeyPair, ParsedPublicKey,
    },
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use rustls_pki_types::{PrivateKeyDer, SubjectPublicKeyInfoDer, pem::PemObject as _};

use crate::{ArchiveError, Result, error::quoted};

/// The most bytes that are read of a file with a key.
const KEY_BYTES_MAX: u64 = 64 << 10;

/// A private key that signs lists.
#[derive(Debug)]
pub struct ListSigningKey(SigningPair);

#[derive(Debug)]
enum SigningPair {
    P256(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

/// A public key that verifies lists.
#[derive(Debug)]
pub struct ListVerifyingKey {
    key: ParsedPublicKey,
    /// The name of its file.
    place: String,
}

impl ListSigningKey {
    /// Reads a key in PEM.
    ///
    /// # Errors
    /// The file has no key that can be used.
    pub fn read(path: &Path) -> Result<Self> {
        let pair = PrivateKeyDer::from_pem_slice(&read(path)?).ok().and_then(|key| {
            let der = key.secret_der();
            EcdsaKeyPair::from_private_key_der(&ECDSA_P256_SHA256_ASN1_SIGNING, der)
                .map(SigningPair::P256)
                .or_else(|_| Ed25519KeyPair::from_pkcs8(der).map(SigningPair::Ed25519))
                .ok()
        });
        pair.map(Self).ok_or_else(|| {
            ArchiveError::Refused(format!(
                "{} has no unencrypted P-256 or Ed25519 private key; create one with \
                 `openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out export.key`",
                quoted(path)
            ))
        })
    }

    /// Returns the signature of a list, as text.
    pub(crate) fn sign(&self, list: &[u8]) -> Result<String> {
        let signature = match &self.0 {
            SigningPair::P256(pair) => pair.sign(&SystemRandom::new(), list),
            SigningPair::Ed25519(pair) => pair.try_sign(list),
        };
        let signature =
            signature.map_err(|_| ArchiveError::Refused("cannot sign with this key".to_owned()))?;
        Ok(STANDARD.encode(signature))
    }
}

impl ListVerifyingKey {
    /// Reads a key in PEM.
    ///
    /// # Errors
    /// The file has no key that can be used.
    pub fn read(path: &Path) -> Result<Self> {
        let place = quoted(path);
        let key = SubjectPublicKeyInfoDer::from_pem_slice(&read(path)?).ok().and_then(|der| {
            ParsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, &der)
                .or_else(|_| ParsedPublicKey::new(&ED25519, &der))
                .ok()
        });
        let Some(key) = key else {
            return Err(ArchiveError::Refused(format!(
                "{place} has no P-256 or Ed25519 public key; the exporting side writes it with \
                 `openssl pkey -in export.key -pubout -out export.pub`"
            )));
        };
        Ok(Self { key, place })
    }

    /// Refuses a list that this key did not sign. `archive` names its file.
    pub(crate) fn verify(
        &self,
        list: &[u8],
        signature: Option<&[u8]>,
        archive: &str,
    ) -> Result<()> {
        let Some(signature) = signature else {
            return Err(ArchiveError::Refused(format!(
                "{archive} is not signed, and `--key` requires a signature; export it with `--sign`"
            )));
        };
        let signature = STANDARD.decode(signature.trim_ascii()).unwrap_or_default();
        self.key.verify_sig(list, &signature).map_err(|_| {
            ArchiveError::Refused(format!(
                "the signature of {archive} does not match {}: another key signed it, or its list was changed; nothing is imported",
                self.place
            ))
        })
    }
}

fn read(path: &Path) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(KEY_BYTES_MAX).read_to_end(&mut bytes))
        .map_err(ArchiveError::file("read the key", path))?;
    Ok(bytes)
}
