//! The proof that a user has the private half of a public key: a signature of `ssh-keygen -Y sign`
//! (OpenSSH's `PROTOCOL.sshsig`). Public keys are no secret, so without it one user could take
//! another's.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use sha2::{Digest as _, Sha256, Sha512};

use super::public_key::SshPublicKey;

/// The beginning of a signature, and of the data that it signs.
const MAGIC: &[u8] = b"SSHSIG";
const VERSION: &[u8] = &[0, 0, 0, 1];

/// The lines around the base64.
const ARMOR: [&str; 2] = ["-----BEGIN SSH SIGNATURE-----", "-----END SSH SIGNATURE-----"];

/// The ends of the signed name. Shells add one to the output of `echo`.
const LINE_ENDS: [&str; 3] = ["", "\n", "\r\n"];

/// A request for a public key has no valid signature.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "prove that you have the private key: send the output of this command as `signature`: \
     echo '{}' | ssh-keygen -q -Y sign -f ~/.ollama/id_ed25519 -n {registry}",
    .user.replace('\'', r"'\''")
)]
pub struct UnprovenKey {
    user: String,
    registry: String,
}

/// Checks that `key` has signed the name of `user` for the URL of this `registry`, so that the
/// signature is of no use to another user or elsewhere.
pub(super) fn verify(
    key: SshPublicKey,
    signature: &str,
    (user, registry): (&str, &str),
) -> Result<(), UnprovenKey> {
    let is_valid = read(signature).is_some_and(|(is_sha512, signature)| {
        LINE_ENDS.iter().any(|end| {
            key.has_signed(&signed_data(registry, is_sha512, &format!("{user}{end}")), &signature)
        })
    });
    if is_valid {
        Ok(())
    } else {
        Err(UnprovenKey { user: user.to_owned(), registry: registry.to_owned() })
    }
}

/// Returns whether the message was hashed with SHA-512 instead of SHA-256, and the Ed25519 signature.
/// The key and the namespace in the text do not count: the expected ones are verified.
fn read(text: &str) -> Option<(bool, Vec<u8>)> {
    let [begin, end] = ARMOR;
    let encoded: String =
        text.trim().strip_prefix(begin)?.strip_suffix(end)?.split_whitespace().collect();
    let bytes = STANDARD.decode(encoded).ok()?;
    let mut rest = bytes.strip_prefix(MAGIC)?.strip_prefix(VERSION)?;
    let [_key, _namespace, _reserved, hash, signature] = [(); 5].map(|()| take_string(&mut rest));
    let mut signature = signature?;
    let _algorithm = take_string(&mut signature)?;
    Some((hash? == b"sha512", take_string(&mut signature)?.to_vec()))
}

/// Takes bytes that follow their length.
fn take_string<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, after) = rest.split_first_chunk()?;
    let (string, after) = after.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    *rest = after;
    Some(string)
}

fn signed_data(namespace: &str, is_sha512: bool, message: &str) -> Vec<u8> {
    let (name, hash) = match is_sha512 {
        true => ("sha512", Sha512::digest(message).to_vec()),
        false => ("sha256", Sha256::digest(message).to_vec()),
    };
    let mut data = MAGIC.to_vec();
    for string in [namespace.as_bytes(), &[][..], name.as_bytes(), &hash[..]] {
        data.extend((string.len() as u32).to_be_bytes());
        data.extend(string);
    }
    data
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    const REGISTRY: &str = "https://registry.example";
    const KEY: &str =
        "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIBe3AuQXI3pzI2Ze+EEQjqz/Upvs9OJWJddSYfSqZ9Si";
    /// The output of `echo alice | ssh-keygen -Y sign` for the registry.
    const SIGNATURE: &str = "-----BEGIN SSH SIGNATURE-----
U1NIU0lHAAAAAQAAADMAAAALc3NoLWVkMjU1MTkAAAAgF7cC5BcjenMjZl74QRCOrP9Sm+
z04lYl11Jh9Kpn1KIAAAAYaHR0cHM6Ly9yZWdpc3RyeS5leGFtcGxlAAAAAAAAAAZzaGE1
MTIAAABTAAAAC3NzaC1lZDI1NTE5AAAAQDDBko5tRRiqmDg71le+TdmHP/FSoBDPqfvjxN
Uog9e6t6zCfTdGMhtkjnbr4dI3m7FELFY/66Z3k/ldnjn4WQc=
-----END SSH SIGNATURE-----
";

    #[test]
    fn a_signature_holds_for_one_user_and_one_registry() {
        let key = KEY.parse().unwrap();
        for text in [SIGNATURE, &SIGNATURE.replace('\n', "")] {
            assert_eq!(verify(key, text, ("alice", REGISTRY)), Ok(()));
        }
        verify(key, SIGNATURE, ("alice", "https://other.example")).unwrap_err();
        let refusal = verify(key, SIGNATURE, ("o'neil", REGISTRY)).unwrap_err().to_string();
        assert!(refusal.contains(r"echo 'o'\''neil' | ssh-keygen"), "{refusal}");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn no_change_makes_it_valid_for_another_user(place in 0..SIGNATURE.len(), new in "[A-Za-z0-9+/=]{0,4}") {
            let mut text = SIGNATURE.to_owned();
            text.replace_range(place..text.len().min(place + new.len()), &new);
            prop_assert!(verify(KEY.parse().unwrap(), &text, ("eve", REGISTRY)).is_err());
        }
    }
}
