//! Signatures by keys of all types, with the algorithms that cosign releases and key management
//! services choose.

use aws_lc_rs::signature::{self as algorithms, RsaEncoding, RsaKeyPair};

use ed25519_dalek::{Digest as _, Sha512, SigningKey};
use x509_parser::{prelude::FromDer as _, x509::SubjectPublicKeyInfo};

use super::*;
use crate::public_key::PublicKey;

/// Whether a signature of the image's payload counts if this key is trusted.
fn counts(key: &str, signature: &[u8]) -> bool {
    let (keyring, signature) =
        (SignatureKeyring::of(&[trusted(TrustStore::Cosign, key)]), STANDARD.encode(signature));
    keyring
        .signer(&StoredSignature::Payload(payload(&image()).as_bytes(), &signature), &image())
        .is_some()
}

#[test]
fn rsa_keys_sign_with_any_hash_and_padding_of_a_service_for_keys() {
    let key = KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).unwrap();
    let signing = RsaKeyPair::from_pkcs8(&key.serialize_der()).unwrap();
    let encodings: [&'static dyn RsaEncoding; 4] = [
        &algorithms::RSA_PKCS1_SHA256,
        &algorithms::RSA_PKCS1_SHA512,
        &algorithms::RSA_PSS_SHA256,
        &algorithms::RSA_PSS_SHA512,
    ];
    // The same key as `openssl rsa -RSAPublicKey_out` writes it.
    let older = format!(
        "-----BEGIN RSA PUBLIC KEY-----\n{}\n-----END RSA PUBLIC KEY-----\n",
        STANDARD.encode(key.public_key_raw())
    );
    assert_eq!(check(TrustStore::Cosign, older.as_bytes()), Ok(()));
    for encoding in encodings {
        let mut signature = vec![0; signing.public_modulus_len()];
        signing
            .sign(encoding, &SystemRandom::new(), payload(&image()).as_bytes(), &mut signature)
            .unwrap();
        assert!(
            counts(&key.public_key_pem(), &signature) && counts(&older, &signature),
            "{encoding:?}"
        );
        assert!(
            !counts(
                &KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).unwrap().public_key_pem(),
                &signature
            ),
            "{encoding:?}"
        );
    }
    let damaged = older.replace("PUBLIC KEY-----\n", "PUBLIC KEY-----\nAAAA");
    assert_eq!(check(TrustStore::Cosign, damaged.as_bytes()), Err(InvalidTrustedKey::NoPublicKey));
}

/// cosign signs the hash of a payload with Ed25519 keys since release 2.6, and the payload itself
/// before.
#[test]
fn ed25519_keys_sign_the_payload_or_its_hash() {
    let key = KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let secret = key.serialize_der();
    // The 32 bytes of the secret stand at a fixed place (RFC 8410 section 7).
    let signing = SigningKey::try_from(&secret[16..48]).unwrap();
    let message = payload(&image());
    let hashed =
        signing.sign_prehashed(Sha512::new_with_prefix(&message), None).unwrap().to_bytes();
    assert!(
        counts(&key.public_key_pem(), &hashed)
            && counts(&key.public_key_pem(), &key.sign(message.as_bytes()).unwrap())
    );
    assert!(!counts(
        &KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap().public_key_pem(),
        &hashed
    ));
}

#[test]
fn a_signature_of_much_content_is_not_verified() {
    let key = KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let keyring = SignatureKeyring::of(&[trusted(TrustStore::Cosign, key.public_key_pem())]);
    for (length, counts) in [(60_000, true), (70_000, false)] {
        let message = format!("{}{}", payload(&image()), " ".repeat(length));
        let signature = STANDARD.encode(key.sign(message.as_bytes()).unwrap());
        let stored = StoredSignature::Payload(message.as_bytes(), &signature);
        assert_eq!(keyring.signer(&stored, &image()).is_some(), counts, "{length} bytes");
    }
}

/// The example of RFC 8032 section 7.3.
#[test]
fn the_hash_is_signed_as_the_specification_says() {
    let key = "ec172b93ad5e563bf4932c70e1245034c35467ef2efd4d64ebf819683467e2bf";
    let signature = "98a70222f0b8121aa9d30f813d683f809e462b469c7ff87639499bb94e6dae4131f85042463c2a355a2003d062adf5aaa10b8c61e636062aaad11c2a26083406";
    let info = hex::decode(format!("302a300506032b6570032100{key}")).unwrap();
    let key = PublicKey::of(&SubjectPublicKeyInfo::from_der(&info).unwrap().1).unwrap();
    assert!(key.verifies(b"abc", &hex::decode(signature).unwrap()));
}
