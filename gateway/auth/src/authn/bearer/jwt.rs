//! Parses JSON web tokens and checks their signatures (RFC 7515, RFC 7519).
//!
//! The header of a token names a key and an algorithm. It only chooses among the known ones: a key
//! is never taken from a URL, or from the token unless a configured CA has certified it, and the
//! algorithm must be one of those that the key is for.

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use serde_json::Value;

use super::{
    TOKEN_BYTES_MAX,
    claims::TokenClaims,
    invalid_token::InvalidToken,
    key::{JwtVerificationKey, KeySet},
};

/// A token whose signature has not been checked yet.
#[derive(Debug)]
pub(crate) struct Jwt<'a> {
    algorithm: String,
    key_id: Option<String>,
    /// The certificates in its header, in DER, with that of the signer first.
    chain: Vec<Vec<u8>>,
    signed: &'a str,
    payload: &'a str,
    signature: Vec<u8>,
}

impl<'a> Jwt<'a> {
    /// Parses a token that a client sent.
    pub(super) fn parse(token: &'a str) -> Result<Self, InvalidToken> {
        if token.len() > TOKEN_BYTES_MAX {
            Err(InvalidToken::TooLarge)
        } else {
            Self::parse_of_any_size(token)
        }
    }

    /// Parses a token from a source that has limits of its own.
    pub(crate) fn parse_of_any_size(token: &'a str) -> Result<Self, InvalidToken> {
        let (signed, signature) = token.rsplit_once('.').ok_or(InvalidToken::Malformed)?;
        let (header, payload) = signed.split_once('.').ok_or(InvalidToken::Malformed)?;
        let header = TokenClaims::parse(&decoded(header)?)?;
        if header.get("crit").is_some() {
            return Err(InvalidToken::Critical);
        }
        let algorithm = header.text("alg").ok_or(InvalidToken::Malformed)?.to_owned();
        let key_id = match header.get("kid") {
            None | Some(Value::Null) => None,
            Some(Value::String(id)) => Some(id.clone()),
            Some(_) => return Err(InvalidToken::Malformed),
        };
        let chain = certificate_chain(&header).unwrap_or_default();
        Ok(Self { algorithm, key_id, chain, signed, payload, signature: decoded(signature)? })
    }

    /// The algorithm that its header names.
    pub(super) fn algorithm(&self) -> &str {
        &self.algorithm
    }

    /// The key that its header names.
    pub(super) fn key_id(&self) -> Option<&str> {
        self.key_id.as_deref()
    }

    /// Its claims, if one of `keys` has signed it.
    pub(super) fn verify(&self, keys: &KeySet) -> Result<TokenClaims, InvalidToken> {
        let has_signed = |key: &JwtVerificationKey| {
            key.verifies(&self.algorithm, self.signed.as_bytes(), &self.signature)
        };
        let vouched = keys.candidates(self.key_id()).any(has_signed)
            || keys.certified(&self.chain).as_ref().is_some_and(has_signed);
        if vouched { self.unverified() } else { Err(InvalidToken::Signature) }
    }

    /// Its claims, without a check of the signature.
    pub(super) fn unverified(&self) -> Result<TokenClaims, InvalidToken> {
        TokenClaims::parse(&decoded(self.payload)?)
    }
}

/// The `x5c` of a header, or of the key in it (RFC 7515 section 4.1.6).
fn certificate_chain(header: &TokenClaims) -> Option<Vec<Vec<u8>>> {
    let chain = header.get("x5c").or_else(|| header.get("jwk")?.get("x5c"))?.as_array()?;
    // Some token servers leave the line breaks of PEM in it.
    let decode = |text: &Value| STANDARD.decode(text.as_str()?.replace(['\r', '\n'], "")).ok();
    chain.iter().map(decode).collect()
}

fn decoded(part: &str) -> Result<Vec<u8>, InvalidToken> {
    URL_SAFE_NO_PAD.decode(part).map_err(|_| InvalidToken::Malformed)
}
