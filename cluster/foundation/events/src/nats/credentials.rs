//! NATS credentials: a username and password, a token, or a `.creds` file with a JWT and its key.

use std::{fs, path::Path};

use aws_lc_rs::signature::Ed25519KeyPair;
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use percent_encoding::percent_decode_str;
use serde::Serialize;
use url::Url;
use zot_config::extensions::EventCredentials;

use crate::BoxError;

/// The alphabet of keys (RFC 4648, section 6).
const ALPHABET: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";

/// The fields of a client's first line that log it in.
#[derive(Default, Serialize)]
pub(super) struct NatsLogin {
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pass: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    auth_token: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    jwt: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sig: Option<String>,
}

impl NatsLogin {
    /// Takes the file, the name or the token of the settings, whichever comes first, and otherwise
    /// what the address holds. `nonce` is the server's.
    pub(super) fn new(
        credentials: Option<&EventCredentials>,
        address: &Url,
        nonce: &str,
    ) -> Result<Self, BoxError> {
        if let Some(EventCredentials { username, password, file, token }) = credentials {
            if let Some(file) = file {
                return Self::of_file(file, nonce);
            }
            if let Some(name) = username.as_ref().filter(|name| !name.is_empty()) {
                let pass = password.as_ref().map(|password| password.reveal().to_owned());
                return Ok(Self { user: Some(name.clone()), pass, ..Self::default() });
            }
            if let Some(token) = token {
                return Ok(Self { auth_token: Some(token.reveal().to_owned()), ..Self::default() });
            }
        }
        let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        Ok(match (address.username(), address.password()) {
            ("", None) => Self::default(),
            (token, None) => Self { auth_token: Some(decode(token)), ..Self::default() },
            (name, Some(password)) => {
                Self { user: Some(decode(name)), pass: Some(decode(password)), ..Self::default() }
            }
        })
    }

    /// Reads the file for each connection, because it may have been renewed.
    fn of_file(file: &Path, nonce: &str) -> Result<Self, BoxError> {
        let text = fs::read_to_string(file)
            .map_err(|error| format!("read `{}`: {error}", file.display()))?;
        let after = |title: &str| {
            let mut lines =
                text.lines().skip_while(|line| !(line.starts_with("---") && line.contains(title)));
            lines
                .nth(1)
                .map(str::trim)
                .ok_or_else(|| format!("`{}` has no part `{title}`", file.display()))
        };
        let jwt = after("BEGIN NATS USER JWT")?.to_owned();
        let seed = seed(after("BEGIN USER NKEY SEED")?)
            .ok_or_else(|| format!("the seed in `{}` is malformed", file.display()))?;
        let key = Ed25519KeyPair::from_seed_unchecked(&seed)
            .map_err(|_| format!("the seed in `{}` is not a valid key", file.display()))?;
        let sig = URL_SAFE_NO_PAD.encode(key.sign(nonce.as_bytes()));
        Ok(Self { jwt: Some(jwt), sig: Some(sig), ..Self::default() })
    }
}

/// Decodes the seed of a user's key: two bytes for its kind, 32 bytes, and a checksum of two bytes.
fn seed(text: &str) -> Option<[u8; 32]> {
    let (mut bytes, mut bits, mut left) = (Vec::with_capacity(36), 0_u32, 0);
    for letter in text.bytes() {
        let value = ALPHABET.iter().position(|known| *known == letter)?;
        bits = bits << 5 | value as u32;
        left += 5;
        if left >= 8 {
            left -= 8;
            bytes.push((bits >> left) as u8);
        }
    }
    match bytes.as_slice() {
        [_, _, seed @ .., _, _] if text.starts_with("SU") => seed.try_into().ok(),
        _ => None,
    }
}
