//! Ollama's Ed25519 keys in OpenSSH's format (RFC 8709), and the token requests that it signs.

use std::str::FromStr;

use aws_lc_rs::signature::{ED25519, UnparsedPublicKey};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::{HeaderMap, header::AUTHORIZATION};
use sha2::{Digest as _, Sha256};
use url::form_urlencoded;

use super::secret::KeyHash;

/// The bytes before the key itself: the algorithm's name and the key's length.
const KEY_PREFIX: &[u8] = b"\0\0\0\x0bssh-ed25519\0\0\0\x20";

/// How far the time in a signed request may be from this machine's, in seconds.
const CLOCK_SKEW_SECONDS_MAX: u64 = 5 * 60;

/// An Ed25519 public key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SshPublicKey([u8; 32]);

/// A text is not such a key. The error does not quote it, because it may be the private key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "`publicKey` is not an Ed25519 public key: send the line in ~/.ollama/id_ed25519.pub, which starts with `ssh-ed25519`"
)]
pub struct InvalidPublicKey;

/// A token request with `Authorization: PUBLICKEY:SIGNATURE`.
pub struct SignedTokenRequest {
    key: SshPublicKey,
    signature: Vec<u8>,
}

/// The reason why a signed request proves nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSignedRequest {
    /// It is for another URL, or by another key.
    #[error("the signature is not valid for {realm}: use this host in the model's name")]
    Signature {
        /// The URL of the token endpoint.
        realm: String,
    },
    /// It is too old, or from the future.
    #[error("the time of the request is more than 5 minutes off: check the client's clock")]
    Time,
}

impl SshPublicKey {
    fn decode(encoded: &str) -> Option<Self> {
        STANDARD.decode(encoded).ok()?.strip_prefix(KEY_PREFIX)?.try_into().ok().map(Self)
    }

    pub(super) fn has_signed(self, message: &[u8], signature: &[u8]) -> bool {
        UnparsedPublicKey::new(&ED25519, self.0).verify(message, signature).is_ok()
    }

    pub(super) fn hash(self) -> KeyHash {
        KeyHash::of_public_key(&self.0)
    }
}

/// Parses `ssh-ed25519 BASE64`, with or without a comment.
impl FromStr for SshPublicKey {
    type Err = InvalidPublicKey;

    fn from_str(text: &str) -> Result<Self, InvalidPublicKey> {
        let mut words = text.split_whitespace();
        let encoded = words.next().filter(|name| *name == "ssh-ed25519").and_then(|_| words.next());
        encoded.and_then(Self::decode).ok_or(InvalidPublicKey)
    }
}

impl SignedTokenRequest {
    /// Parses the `Authorization` header, if it has this form.
    pub fn of(headers: &HeaderMap) -> Option<Self> {
        let (key, signature) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(':')?;
        Some(Self { key: SshPublicKey::decode(key)?, signature: STANDARD.decode(signature).ok()? })
    }

    /// Returns the key that signed a `GET` of `realm` with this `query`.
    ///
    /// Ollama signs with the same key for every registry. So `realm` must come from the
    /// configuration: with the request's `Host`, another registry could replay what it was sent.
    pub(super) fn verify(
        &self,
        realm: &str,
        query: &str,
        now_unix_seconds: u64,
    ) -> Result<SshPublicKey, InvalidSignedRequest> {
        let empty_body = STANDARD.encode(hex::encode(Sha256::digest(b"")));
        let signed = format!("GET,{realm}?{query},{empty_body}");
        if !self.key.has_signed(signed.as_bytes(), &self.signature) {
            return Err(InvalidSignedRequest::Signature { realm: realm.to_owned() });
        }
        let time = form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == "ts");
        match time.and_then(|(_, time)| time.parse::<u64>().ok()) {
            Some(time) if time.abs_diff(now_unix_seconds) <= CLOCK_SKEW_SECONDS_MAX => Ok(self.key),
            _ => Err(InvalidSignedRequest::Time),
        }
    }
}

impl std::fmt::Debug for SignedTokenRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SignedTokenRequest").field("key", &self.key).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
    use proptest::prelude::*;

    use super::*;

    const REALM: &str = "https://registry.example/zot/auth/token";

    fn request(header: &str) -> Option<SignedTokenRequest> {
        SignedTokenRequest::of(&[(AUTHORIZATION, header.parse().ok()?)].into_iter().collect())
    }

    #[test]
    fn a_signature_holds_for_one_url_and_a_few_minutes() {
        let pair = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap();
        let public = STANDARD.encode([KEY_PREFIX, pair.public_key().as_ref()].concat());
        let body = STANDARD.encode(hex::encode(Sha256::digest(b"")));
        let signature = pair.sign(format!("GET,{REALM}?nonce=a&ts=1000,{body}").as_bytes());
        let signed = request(&format!("{public}:{}", STANDARD.encode(signature))).unwrap();
        let key = format!("ssh-ed25519 {public} alice@laptop\n").parse().unwrap();
        assert_eq!(signed.verify(REALM, "nonce=a&ts=1000", 1200), Ok(key));
        assert_eq!(signed.verify(REALM, "nonce=a&ts=1000", 1400), Err(InvalidSignedRequest::Time));
        let other = "https://other.example/zot/auth/token";
        for (realm, query) in [(REALM, "nonce=a&ts=1400"), (other, "nonce=a&ts=1000")] {
            let refused = signed.verify(realm, query, 1200);
            assert!(matches!(refused, Err(InvalidSignedRequest::Signature { .. })), "{realm}");
        }
    }

    proptest! {
        #[test]
        fn only_keys_of_the_right_length_are_read(key in prop::collection::vec(any::<u8>(), 30..35), rest in "[ -~]{0,90}") {
            let public = STANDARD.encode([KEY_PREFIX, &key[..]].concat());
            let parsed = format!("ssh-ed25519 {public} {rest}").parse::<SshPublicKey>();
            prop_assert_eq!(parsed.is_ok(), key.len() == 32);
            prop_assert!(rest.parse::<SshPublicKey>().is_err());
            let signed = request(&format!("{public}:{rest}"));
            prop_assert!(signed.is_none_or(|signed| signed.verify(REALM, &rest, 0).is_err()));
        }
    }
}
