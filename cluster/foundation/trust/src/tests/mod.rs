//! Signatures as cosign and notation make them, good ones and those that must not count.

mod callers;
mod keyless;
mod keys;
mod oracle;
mod registry;
mod times;

use aws_lc_rs::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair},
};
use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use coset::{
    AsCborValue as _, CborSerializable as _, CoseSign1Builder, HeaderBuilder,
    cbor::value::Value,
    iana::{self, EnumI64 as _},
};
use proptest::prelude::*;
use rcgen::{
    BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SigningKey as _,
};
use serde_json::json;
use zot_contract::TrustedKey;
use zot_oci::Digest;

use super::*;
use crate::{
    keyring::{SignatureKeyring, StoredSignature},
    notation::{COSE, JWS},
};

/// A moment at which the certificates of these tests are valid, in seconds since the Unix epoch.
const NOW: i64 = 1_800_000_000;

fn trusted(store: TrustStore, content: impl Into<Vec<u8>>) -> TrustedKey {
    TrustedKey {
        store: store.name().to_owned(),
        content: content.into().into(),
        added_unix_ms: 0,
        added_by: String::new(),
    }
}

fn image() -> Digest {
    Digest::sha256(b"image")
}

fn payload(image: &Digest) -> String {
    json!({ "critical": { "image": { "docker-manifest-digest": image.to_string() }, "type": "cosign container image signature" } })
        .to_string()
}

#[test]
fn cosigns_payload_counts_for_its_image_and_with_its_key_alone() {
    let algorithms = [
        &rcgen::PKCS_ECDSA_P256_SHA256,
        &rcgen::PKCS_ECDSA_P384_SHA384,
        &rcgen::PKCS_ED25519,
        &rcgen::PKCS_RSA_SHA256,
    ];
    for algorithm in algorithms {
        let (key, other) =
            (KeyPair::generate_for(algorithm).unwrap(), KeyPair::generate().unwrap());
        let text = payload(&image());
        let signature = STANDARD.encode(key.sign(text.as_bytes()).unwrap());
        let signed_by = |keys: &[&KeyPair], text: &str, image: &Digest| {
            let keys: Vec<TrustedKey> =
                keys.iter().map(|key| trusted(TrustStore::Cosign, key.public_key_pem())).collect();
            SignatureKeyring::of(&keys)
                .signer(&StoredSignature::Payload(text.as_bytes(), &signature), image)
        };
        assert_eq!(
            &*signed_by(&[&other, &key], &text, &image()).unwrap().name,
            key.public_key_pem()
        );
        assert_eq!(signed_by(&[&other], &text, &image()), None);
        assert_eq!(
            signed_by(&[&key], &text, &Digest::sha256(b"other")),
            None,
            "the signature was moved to another image"
        );
        assert_eq!(
            signed_by(&[&key], &payload(&Digest::sha256(b"other")), &Digest::sha256(b"other")),
            None
        );
    }
}

#[test]
fn a_bundle_counts_if_it_says_that_the_image_is_signed() {
    let key = KeyPair::generate().unwrap();
    let keyring = SignatureKeyring::of(&[trusted(TrustStore::Cosign, key.public_key_pem())]);
    let signer_after = |wrong: usize, kind: &str, predicate: &str, image: &Digest| {
        let subject = json!([{ "digest": { "sha256": image.hex() } }]);
        let statement = json!({ "_type": "https://in-toto.io/Statement/v1", "predicateType": predicate, "subject": subject }).to_string();
        let signature = key
            .sign(
                format!("DSSEv1 {} {kind} {} {statement}", kind.len(), statement.len()).as_bytes(),
            )
            .unwrap();
        let mut signatures = vec![json!({ "sig": "AAAA" }); wrong];
        signatures.push(json!({ "sig": STANDARD.encode(signature) }));
        let envelope = json!({ "payload": STANDARD.encode(statement), "payloadType": kind, "signatures": signatures });
        keyring.signer(
            &StoredSignature::Bundle(json!({ "dsseEnvelope": envelope }).to_string().as_bytes()),
            &self::image(),
        )
    };
    let (kind, signed) = (statement::STATEMENT, statement::IS_SIGNED);
    let signer = |predicate: &str, image: &Digest| signer_after(0, kind, predicate, image);
    assert_eq!(signer_after(0, "text/plain", signed, &image()), None, "it is no statement");
    assert!(signer(statement::IS_SIGNED, &image()).is_some());
    assert!(signer_after(1, kind, signed, &image()).is_some());
    // A megabyte of signatures would keep a CPU busy for minutes.
    assert_eq!(signer_after(statement::SIGNATURES_MAX, kind, signed, &image()), None);
    assert_eq!(signer("https://spdx.dev/Document", &image()), None);
    assert_eq!(signer(statement::IS_SIGNED, &Digest::sha256(b"other")), None);
}

/// A CA, with a signer that it has certified.
struct Signers {
    authority: Vec<u8>,
    /// The certificates of the signer and the CA.
    chain: Vec<Vec<u8>>,
    key: EcdsaKeyPair,
}

impl Signers {
    fn new(change: impl FnOnce(&mut CertificateParams)) -> Self {
        Self::below(&KeyPair::generate().unwrap(), change)
    }

    /// A signer certified by the CA with this key.
    fn below(authority_key: &KeyPair, change: impl FnOnce(&mut CertificateParams)) -> Self {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let authority = params.self_signed(authority_key).unwrap();
        let issuer = Issuer::new(params, authority_key);
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.distinguished_name.push(rcgen::DnType::CommonName, "Alice, of the team");
        params.distinguished_name.push(rcgen::DnType::OrganizationName, "Example");
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning];
        params.not_after = rcgen::date_time_ymd(2030, 1, 1);
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &issuer).unwrap();
        let chain = vec![certificate.der().to_vec(), authority.der().to_vec()];
        let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &key.serialize_der())
            .unwrap();
        Self { authority: authority.der().to_vec(), chain, key }
    }

    fn sign(&self, message: &[u8]) -> Vec<u8> {
        self.key.sign(&SystemRandom::new(), message).unwrap().as_ref().to_vec()
    }

    fn jws(&self, image: &Digest, more: serde_json::Value) -> Vec<u8> {
        let mut protected = json!({ "alg": "ES256", "crit": ["io.cncf.notary.signingScheme"], "io.cncf.notary.signingScheme": "notary.x509" });
        protected.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        let (protected, payload) =
            (URL_SAFE_NO_PAD.encode(protected.to_string()), URL_SAFE_NO_PAD.encode(target(image)));
        let signature =
            URL_SAFE_NO_PAD.encode(self.sign(format!("{protected}.{payload}").as_bytes()));
        let chain: Vec<String> = self.chain.iter().map(|der| STANDARD.encode(der)).collect();
        json!({ "payload": payload, "protected": protected, "header": { "x5c": chain }, "signature": signature }).to_string().into()
    }

    fn cose(&self, image: &Digest) -> Vec<u8> {
        self.cose_of("notary.x509", HeaderBuilder::new(), image)
    }

    fn cose_of(&self, scheme: &str, protected: HeaderBuilder, image: &Digest) -> Vec<u8> {
        let protected = protected
            .algorithm(iana::Algorithm::ES256)
            .text_value("io.cncf.notary.signingScheme".to_owned(), scheme.into());
        let chain = Value::Array(self.chain.iter().cloned().map(Value::Bytes).collect());
        let unprotected =
            HeaderBuilder::new().value(iana::HeaderParameter::X5Chain.to_i64(), chain);
        let signed = CoseSign1Builder::new()
            .protected(protected.build())
            .unprotected(unprotected.build())
            .payload(target(image).into());
        let signed = signed.create_signature(&[], |message| self.sign(message)).build();
        assert!(signed.clone().to_cbor_value().is_ok());
        signed.to_vec().unwrap()
    }

    fn signer(&self, envelope: &[u8], media_type: &str, now: i64) -> Option<TrustedSigner> {
        let keyring = SignatureKeyring::of(&[trusted(TrustStore::Ca, self.authority.clone())]);
        keyring
            .signer(&StoredSignature::Envelope(envelope, media_type), &image())
            .filter(|signer| signer.is_valid_at(now))
    }
}

fn target(image: &Digest) -> String {
    json!({ "targetArtifact": { "mediaType": "a/b", "digest": image.to_string(), "size": 3 } })
        .to_string()
}

#[test]
fn notations_envelopes_count_if_an_authority_vouches_for_the_signer() {
    let signers = Signers::new(|_| {});
    for (envelope, media_type) in
        [(signers.jws(&image(), json!({})), JWS), (signers.cose(&image()), COSE)]
    {
        let signer = signers.signer(&envelope, media_type, NOW).unwrap();
        assert_eq!(&*signer.name, "CN=Alice\\, of the team,O=Example");
        assert_eq!(
            signers.signer(&envelope, media_type, signer.until.unwrap() + 1),
            None,
            "the certificate has expired"
        );
        assert_eq!(
            Signers::new(|_| {}).signer(&envelope, media_type, NOW),
            None,
            "another authority is trusted"
        );
    }
    for (envelope, media_type) in [
        (signers.jws(&Digest::sha256(b"other"), json!({})), JWS),
        (signers.cose(&Digest::sha256(b"other")), COSE),
    ] {
        assert_eq!(
            signers.signer(&envelope, media_type, NOW),
            None,
            "the signature is of another image"
        );
    }
    let expiry = |time: &str| signers.jws(&image(), json!({ "io.cncf.notary.expiry": time }));
    assert!(signers.signer(&expiry("2029-01-01T00:00:00Z"), JWS, NOW).is_some());
    assert_eq!(signers.signer(&expiry("2020-01-01T00:00:00Z"), JWS, NOW), None);
    let plugin = signers.jws(&image(), json!({ "crit": ["io.cncf.notary.verificationPlugin"] }));
    assert_eq!(
        signers.signer(&plugin, JWS, NOW),
        None,
        "a header that is not understood must not be ignored"
    );
}

#[test]
fn a_signature_counts_from_the_moment_at_which_the_certificate_is_valid() {
    let signers = Signers::new(|params| params.not_before = rcgen::date_time_ymd(2028, 1, 1));
    let envelope = signers.jws(&image(), json!({}));
    assert_eq!(signers.signer(&envelope, JWS, NOW), None);
    let from = NOW + 365 * 24 * 60 * 60;
    assert!(signers.signer(&envelope, JWS, from).is_some());
}

#[test]
fn certificates_for_other_purposes_sign_no_images() {
    let servers = Signers::new(|params| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]
    });
    assert_eq!(servers.signer(&servers.jws(&image(), json!({})), JWS, NOW), None);
    // A signer is not a CA, and cannot certify others.
    let (signers, mut others) = (Signers::new(|_| {}), Signers::new(|_| {}));
    others.chain =
        vec![others.chain[0].clone(), signers.chain[0].clone(), signers.authority.clone()];
    assert_eq!(signers.signer(&others.jws(&image(), json!({})), JWS, NOW), None);
}

#[test]
fn uploads_that_cannot_be_used_are_refused_with_a_reason() {
    let key = KeyPair::generate().unwrap();
    let certificate = Signers::new(|_| {}).authority;
    assert_eq!(check(TrustStore::Cosign, key.public_key_pem().as_bytes()), Ok(()));
    assert_eq!(check(TrustStore::Ca, &certificate), Ok(()));
    assert_eq!(check(TrustStore::Ca, as_text(&certificate).as_bytes()), Ok(()));
    for store in [TrustStore::Cosign, TrustStore::Ca] {
        assert_eq!(check(store, key.serialize_pem().as_bytes()), Err(InvalidTrustedKey::Private));
    }
    assert_eq!(check(TrustStore::Cosign, &certificate), Err(InvalidTrustedKey::NoPublicKey));
    assert_eq!(check(TrustStore::Tsa, b"{}"), Err(InvalidTrustedKey::NoCertificate));
}

proptest! {
    #[test]
    fn no_bytes_make_a_signature_or_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..200), at in any::<prop::sample::Index>()) {
        let signers = Signers::new(|_| {});
        let keyring = SignatureKeyring::of(&[trusted(TrustStore::Ca, signers.authority.clone()), trusted(TrustStore::Cosign, bytes.clone())]);
        let text = String::from_utf8_lossy(&bytes);
        for stored in [StoredSignature::Payload(&bytes, &text), StoredSignature::Bundle(&bytes), StoredSignature::Statement(&bytes, None), StoredSignature::Envelope(&bytes, JWS), StoredSignature::Envelope(&bytes, COSE)] {
            prop_assert!(keyring.signer(&stored, &image()).is_none());
        }
        // One changed byte of a good envelope.
        let mut envelope = signers.cose(&image());
        let at = at.index(envelope.len());
        envelope[at] ^= 1;
        let found = keyring.signer(&StoredSignature::Envelope(&envelope, COSE), &image());
        prop_assert!(found.is_none_or(|found| found.name.contains("Alice")), "only the certificates' own bytes may differ");
    }
}
