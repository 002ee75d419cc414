//! The supported kinds of hashes: bcrypt, and the SHA-2 forms of crypt(3).

use std::sync::Arc;

use sha_crypt::{PasswordHashRef, PasswordVerifier as _, ShaCrypt};

/// The largest password that bcrypt hashes as a whole, in bytes.
const BCRYPT_PASSWORD_BYTES_MAX: usize = 72;
/// The largest password for the other kinds, in bytes. Their cost grows with its square.
const SHA_PASSWORD_BYTES_MAX: usize = 1024;
/// The largest accepted cost of bcrypt: a check takes some ten seconds.
const BCRYPT_COST_MAX: u32 = 17;
/// The largest accepted number of rounds: a check takes some ten seconds.
const SHA_ROUNDS_MAX: u32 = 10_000_000;
const SHA_ROUNDS_MIN: u32 = 1000;
const SHA_SALT_CHARACTERS_MAX: usize = 16;

/// The hash of a password.
#[derive(Clone)]
pub(super) enum HtpasswdHash {
    /// `$2a$`, `$2b$` and `$2y$`.
    Bcrypt(Arc<str>),
    /// `$5$` and `$6$`.
    Sha(Arc<str>),
}

/// The reason why a hash cannot be used. It never contains the hash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum InvalidHtpasswdHash {
    #[error(
        "the hash type is not supported; supported are bcrypt (`htpasswd -B`), and SHA-256 and SHA-512 of crypt(3)"
    )]
    Kind,
    #[error("the hash is malformed")]
    Malformed,
    #[error(
        "checking the hash would take too long: the limits are bcrypt cost {BCRYPT_COST_MAX} and {SHA_ROUNDS_MAX} SHA rounds"
    )]
    TooCostly,
}

impl HtpasswdHash {
    /// Parses the hash in a line of the file.
    pub(super) fn parse(text: &str) -> Result<Self, InvalidHtpasswdHash> {
        if ["$2a$", "$2b$", "$2y$"].iter().any(|kind| text.starts_with(kind)) {
            let parts: bcrypt::HashParts =
                text.parse().map_err(|_| InvalidHtpasswdHash::Malformed)?;
            return match parts.get_cost() {
                4..=BCRYPT_COST_MAX => Ok(Self::Bcrypt(text.into())),
                0..4 => Err(InvalidHtpasswdHash::Malformed),
                _ => Err(InvalidHtpasswdHash::TooCostly),
            };
        }
        let (rest, digest_characters) = match (text.strip_prefix("$5$"), text.strip_prefix("$6$")) {
            (Some(rest), _) => (rest, 43),
            (_, Some(rest)) => (rest, 86),
            _ => return Err(InvalidHtpasswdHash::Kind),
        };
        check_sha(rest, digest_characters)?;
        PasswordHashRef::new(text).map_err(|_| InvalidHtpasswdHash::Malformed)?;
        Ok(Self::Sha(text.into()))
    }

    /// Whether `password` has this hash. The check takes as long as for any other password, unless
    /// the password is too large.
    pub(super) fn verify(&self, password: &str) -> bool {
        match self {
            Self::Bcrypt(hash) => bcrypt::verify(password, hash).unwrap_or(false),
            Self::Sha(hash) => {
                ShaCrypt::default().verify_password(password.as_bytes(), &**hash).is_ok()
            }
        }
    }

    /// Whether `password` is small enough for this kind of hash. bcrypt would silently cut it.
    pub(super) fn takes(&self, password: &str) -> bool {
        let bytes_max = match self {
            Self::Bcrypt(_) => BCRYPT_PASSWORD_BYTES_MAX,
            Self::Sha(_) => SHA_PASSWORD_BYTES_MAX,
        };
        password.len() <= bytes_max
    }
}

/// Checks the part after the kind: `[rounds=N$]salt$digest`. The digest must be complete, or
/// passwords would match by its beginning.
fn check_sha(rest: &str, digest_characters: usize) -> Result<(), InvalidHtpasswdHash> {
    let salted = match rest.strip_prefix("rounds=") {
        Some(rest) => {
            let (rounds, rest) = rest.split_once('$').ok_or(InvalidHtpasswdHash::Malformed)?;
            match rounds.parse() {
                Ok(SHA_ROUNDS_MIN..=SHA_ROUNDS_MAX) => rest,
                Ok(0..SHA_ROUNDS_MIN) | Err(_) => return Err(InvalidHtpasswdHash::Malformed),
                Ok(_) => return Err(InvalidHtpasswdHash::TooCostly),
            }
        }
        None => rest,
    };
    let (salt, digest) = salted.split_once('$').ok_or(InvalidHtpasswdHash::Malformed)?;
    let is_digest = digest.len() == digest_characters
        && digest.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"./".contains(&byte));
    let is_salt = (1..=SHA_SALT_CHARACTERS_MAX).contains(&salt.len());
    if is_digest && is_salt { Ok(()) } else { Err(InvalidHtpasswdHash::Malformed) }
}

impl std::fmt::Debug for HtpasswdHash {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Bcrypt(_) => "Bcrypt",
            Self::Sha(_) => "Sha",
        })
    }
}
