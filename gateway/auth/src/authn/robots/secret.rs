//! The secret of a robot: `zrs_` and 64 hexadecimal digits. It is shown once, and stored as a hash.
//! With 256 random bits it cannot be guessed, so a slow hash would only slow down pulls.

use aws_lc_rs::{
    constant_time::verify_slices_are_equal,
    digest::{SHA256, digest},
};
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
    stored.iter().find(|secret| verify_slices_are_equal(&secret.hash, &hash).is_ok())
}

fn hash(secret: &Secret) -> [u8; 32] {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest(&SHA256, secret.reveal().as_bytes()).as_ref());
    hash
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_secret_is_stored_as_its_sha256_in_hexadecimal() {
        let hash = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        let row = json!([{"hash": hash, "createdAt": "2026-01-01T00:00:00Z", "expiresAt": null}]);
        let stored: Vec<RobotSecret> = serde_json::from_value(row.clone()).unwrap();
        assert!(find(&stored, &Secret::new("abc".to_owned())).is_some());
        assert!(find(&stored, &Secret::new("abd".to_owned())).is_none());
        assert_eq!(json!(stored), row);
    }
}
