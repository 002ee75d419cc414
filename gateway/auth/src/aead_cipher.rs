//! Authenticated encryption of data that leaves the process: only processes with the same secret
//! can read or forge it.

use std::fmt;

use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;
use zot_contract::BoxError;

/// Seals values: `nonce (12 bytes) ‖ AES-256-GCM(value) ‖ tag (16 bytes)`, bound to a context.
pub(crate) struct AeadCipher(RandomizedNonceKey);

impl AeadCipher {
    /// A seal for one `purpose`. Others that are made with the same secret do not open its values.
    pub(crate) fn new(secret: &[u8], purpose: &[u8]) -> Result<Self, BoxError> {
        Self::of_key(&derive(secret, purpose)?)
    }

    /// A seal with a key that was made for one purpose.
    pub(crate) fn of_key(key: &[u8; 32]) -> Result<Self, BoxError> {
        Ok(Self(RandomizedNonceKey::new(&AES_256_GCM, key)?))
    }

    /// Seals a value. It opens with the same context only.
    pub(crate) fn seal(&self, context: &[u8], value: &[u8]) -> Result<Vec<u8>, BoxError> {
        let mut sealed = value.to_vec();
        let nonce = self.0.seal_in_place_append_tag(Aad::from(context), &mut sealed)?;
        Ok([nonce.as_ref().as_slice(), &sealed].concat())
    }

    /// The value, unless it was sealed otherwise or changed since.
    pub(crate) fn open(&self, context: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, sealed) = sealed.split_at_checked(NONCE_LEN)?;
        let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
        let mut value = sealed.to_vec();
        let length = self.0.open_in_place(nonce, Aad::from(context), &mut value).ok()?.len();
        value.truncate(length);
        Some(value)
    }
}

/// Makes the key for one purpose of a secret.
pub(crate) fn derive(secret: &[u8], purpose: &[u8]) -> Result<[u8; 32], BoxError> {
    Ok(Hmac::<Sha256>::new_from_slice(secret)?.chain_update(purpose).finalize().into_bytes().into())
}

impl fmt::Debug for AeadCipher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AeadCipher")
    }
}
