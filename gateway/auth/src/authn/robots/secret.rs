//! The secret of a robot: `zrs_` and 64 hexadecimal digits. It is shown once, and stored as a hash.
//! With 256 random bits it cannot be guessed, so a slow hash would only slow down pulls.

use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq as _;
use zot_config::Secret;
use zot_projects::{RobotSecret, UtcTime};

/// The prefix of every secret, by which secret scanners and this registry recognise it.
const PREFIX: &str = "zrs_";

/// A new secret, and the form in which it is stored.
pub fn new_secret(now: UtcTime) -> (Secret, RobotSecret) {
    let secret = Secret::new(format!("{PREFIX}{}", hex::encode(rand::random::<[u8; 32]>())));
    let stored = RobotSecret { hash: hash(&secret), created_at: now, expires_at: None };
    (secret, stored)
}

/// Whether a password looks like the secret of a robot.
pub(super) fn has_secret_format(password: &Secret) -> bool {
    password.reveal().starts_with(PREFIX)
}

/// The stored secret that a password is. The time does not depend on how much of a hash matches.
pub(super) fn find<'a>(stored: &'a [RobotSecret], password: &Secret) -> Option<&'a RobotSecret> {
    let hash = hash(password);
    stored.iter().find(|secret| bool::from(secret.hash.as_bytes().ct_eq(hash.as_bytes())))
}

fn hash(secret: &Secret) -> String {
    hex::encode(Sha256::digest(secret.reveal()))
}
