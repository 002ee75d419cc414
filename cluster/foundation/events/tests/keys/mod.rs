//! Makes the keys and tokens with which the tool `nsc` sets up a NATS server: an operator, an
//! account and a user.

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::{Value, json};

const ALPHABET: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
/// The kinds of keys.
const OPERATOR: u8 = 14 << 3;
const ACCOUNT: u8 = 0;
const USER: u8 = 20 << 3;
const SEED: u8 = 18 << 3;

/// The configuration of a server, and the file of a user.
pub(crate) struct Identities {
    pub(crate) configuration: String,
    pub(crate) credentials: String,
}

struct Key {
    kind: u8,
    seed: [u8; 32],
    pair: Ed25519KeyPair,
}

impl Identities {
    /// An account may send messages of so many bytes; -1 for any size.
    pub(crate) fn new(payload_max: i64) -> Self {
        let [operator, account, user] =
            [(OPERATOR, 1), (ACCOUNT, 2), (USER, 3)].map(|(kind, byte)| Key::new(kind, [byte; 32]));
        let operator_token = operator.sign(&operator, json!({"type": "operator", "version": 2}));
        let limits = json!({"subs": -1, "data": -1, "payload": payload_max, "imports": -1, "exports": -1, "wildcards": true, "conn": -1, "leaf": -1});
        let account_token =
            operator.sign(&account, json!({"type": "account", "version": 2, "limits": limits}));
        let user_token = account.sign(
            &user,
            json!({"type": "user", "version": 2, "subs": -1, "data": -1, "payload": -1}),
        );
        let credentials = format!(
            "-----BEGIN NATS USER JWT-----\n{user_token}\n------END NATS USER JWT------\n\n\
             -----BEGIN USER NKEY SEED-----\n{}\n------END USER NKEY SEED------\n",
            user.seed()
        );
        let preloaded = format!("{}: {account_token}", account.name());
        Self {
            configuration: format!(
                "operator: {operator_token}\nresolver: MEMORY\nresolver_preload: {{{preloaded}}}\nauthorization: {{timeout: 60}}"
            ),
            credentials,
        }
    }
}

impl Key {
    fn new(kind: u8, seed: [u8; 32]) -> Self {
        Self { kind, seed, pair: Ed25519KeyPair::from_seed_unchecked(&seed).unwrap() }
    }

    fn name(&self) -> String {
        encode(&[&[self.kind], self.pair.public_key().as_ref()].concat())
    }

    fn seed(&self) -> String {
        encode(&[&[SEED | self.kind >> 5, (self.kind & 31) << 3], &self.seed[..]].concat())
    }

    /// Makes a token for `subject`.
    fn sign(&self, subject: &Self, nats: Value) -> String {
        let claims = json!({"jti": "1", "iat": 1_700_000_000, "iss": self.name(), "sub": subject.name(), "name": "test", "nats": nats});
        let part = |json: Value| URL_SAFE_NO_PAD.encode(json.to_string());
        let signed =
            format!("{}.{}", part(json!({"typ": "JWT", "alg": "ed25519-nkey"})), part(claims));
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(self.pair.sign(signed.as_bytes())))
    }
}

/// Adds a checksum (CRC-16/XMODEM) and encodes all in base 32.
fn encode(bytes: &[u8]) -> String {
    let checksum = bytes.iter().fold(0_u16, |sum, byte| {
        (0..8).fold(sum ^ u16::from(*byte) << 8, |sum, _| {
            if sum & 0x8000 == 0 { sum << 1 } else { sum << 1 ^ 0x1021 }
        })
    });
    let (mut text, mut bits, mut left) = (String::new(), 0_u32, 0);
    for byte in bytes.iter().chain(&checksum.to_le_bytes()) {
        bits = bits << 8 | u32::from(*byte);
        left += 8;
        while left >= 5 {
            left -= 5;
            text.push(char::from(ALPHABET[(bits >> left) as usize & 31]));
        }
    }
    if left > 0 {
        text.push(char::from(ALPHABET[(bits << (5 - left)) as usize & 31]));
    }
    text
}
