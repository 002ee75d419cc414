//! Keyless signatures, as Sigstore's services issue them.

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use serde_json::Value as Json;
use zot_services::sigstore::{GITHUB, Signer, Sigstore, Witness};

use super::*;
use crate::keyless::SigningMaterial;

const JOB: &str = "https://github.com/acme/app/.github/workflows/release.yml@refs/heads/main";
const SIGNER: Signer<'_> = Signer::new(GITHUB, JOB);
const ENTRY: &str = "/verificationMaterial/tlogEntries/0";

pub(super) fn statement(kind: &str, predicate: &Json) -> Json {
    json!({
        "_type": "https://in-toto.io/Statement/v1",
        "subject": [{ "name": "app", "digest": { "sha256": image().hex() } }],
        "predicateType": kind,
        "predicate": predicate,
    })
}

pub(super) fn keyring(service: &Sigstore) -> SignatureKeyring {
    keyring_of(&service.trusted_root())
}

fn keyring_of(root: &Json) -> SignatureKeyring {
    let roots = SigstoreRoots::read(root.to_string().as_bytes()).unwrap();
    SignatureKeyring::default().with_roots(Arc::new(roots))
}

pub(super) fn signer(keyring: &SignatureKeyring, bundle: &Json) -> Option<TrustedSigner> {
    keyring.signer(&StoredSignature::Bundle(bundle.to_string().as_bytes()), &image())
}

/// Returns why a bundle does not verify against a trusted root.
fn error(root: &Json, bundle: &Json) -> Option<KeylessError> {
    let bundle = bundle.to_string();
    match keyring_of(root).verify(&StoredSignature::Bundle(bundle.as_bytes()), &image()) {
        Ok(_) => None,
        Err(SignatureRejection::Keyless(error)) => Some(error),
        Err(other) => panic!("{other:?}"),
    }
}

fn signed_bundle(service: &Sigstore) -> Json {
    service.bundle(SIGNER, &statement(statement::IS_SIGNED, &json!({})))
}

fn with(document: &Json, place: &str, value: Json) -> Json {
    let mut document = document.clone();
    *document.pointer_mut(place).expect("the place exists") = value;
    document
}

#[test]
fn a_bundle_names_the_account_or_job_if_a_log_or_a_time_stamp_confirms_it() {
    for witness in [Witness::Log, Witness::TiledLog, Witness::TimeStamps] {
        let service = Sigstore::new(witness);
        let signed = statement(statement::IS_SIGNED, &json!({}));
        for (issuer, identity) in
            [(GITHUB, JOB), ("https://accounts.google.com", "ann@example.com")]
        {
            let bundle = service.bundle(Signer::new(issuer, identity), &signed);
            let found = signer(&keyring(&service), &bundle).expect("the signer is trusted");
            assert_eq!((&*found.name, &*found.keyless.unwrap().issuer), (identity, issuer));
            assert_eq!(signer(&keyring(&Sigstore::new(witness)), &bundle), None);
        }
    }
}

#[test]
fn a_bundle_without_one_of_its_proofs_does_not_count() {
    let (service, stamps) = (Sigstore::default(), Sigstore::new(Witness::TimeStamps));
    let signed = statement(statement::IS_SIGNED, &json!({}));
    let good = service.bundle(SIGNER, &signed);
    let entry = ENTRY;
    let changed = |place: &str, value: Json| signer(&keyring(&service), &with(&good, place, value));
    let unproven = with(&good, &format!("{entry}/inclusionProof"), Json::Null);
    let version_0_1 = json!("application/vnd.dev.sigstore.bundle+json;version=0.1");
    assert!(signer(&keyring(&service), &with(&unproven, "/mediaType", version_0_1)).is_some());
    let mut with_null = good.clone();
    with_null["verificationMaterial"]["timestampVerificationData"] = Json::Null;
    assert!(signer(&keyring(&service), &with_null).is_some(), "as sigstore-js 2 writes it");
    let checkpoint = format!("{entry}/inclusionProof/checkpoint/envelope");
    let note = good.pointer(&checkpoint).unwrap().as_str().unwrap();
    let (text, signature) = note.trim_end().rsplit_once(' ').unwrap();
    let mut other_hint = STANDARD.decode(signature).unwrap();
    other_hint[0] ^= 1;
    let other = service.bundle(SIGNER, &signed);
    for (place, value) in [
        ("/verificationMaterial/tlogEntries".to_owned(), json!([])),
        ("/mediaType".to_owned(), json!("application/vnd.dev.sigstore.bundle.v9+json")),
        (format!("{entry}/inclusionProof"), Json::Null),
        (format!("{entry}/inclusionProof/hashes/0"), json!(STANDARD.encode([0; 32]))),
        (checkpoint.clone(), json!(note.replace("\u{2014} log.test", "\u{2014} other.test"))),
        (checkpoint.clone(), json!(format!("{text} {}\n", STANDARD.encode(other_hint)))),
        (checkpoint.clone(), other.pointer(&checkpoint).unwrap().clone()),
        (format!("{entry}/inclusionPromise"), Json::Null),
        (format!("{entry}/integratedTime"), json!("1")),
        (format!("{entry}/canonicalizedBody"), json!("e30=")),
        (entry.to_owned(), other.pointer(entry).unwrap().clone()),
        (
            "/verificationMaterial/certificate".to_owned(),
            other["verificationMaterial"]["certificate"].clone(),
        ),
        ("/dsseEnvelope/signatures/0/sig".to_owned(), json!("AAAA")),
        (
            "/dsseEnvelope/payload".to_owned(),
            json!(STANDARD.encode(statement("x", &json!({})).to_string())),
        ),
    ] {
        assert_eq!(changed(&place, value), None, "{place}");
    }
    let mut unstamped = stamps.bundle(SIGNER, &signed);
    unstamped["verificationMaterial"]["timestampVerificationData"] = json!({});
    assert_eq!(signer(&keyring(&stamps), &unstamped), None);
    // A root with logs asks for their proofs.
    let mut root = service.trusted_root();
    root["tlogs"] = json!([]);
    let file = format!("{root}\n{}", stamps.trusted_root());
    let roots = SigstoreRoots::read(file.as_bytes()).unwrap();
    let keyring = SignatureKeyring::default().with_roots(Arc::new(roots));
    assert!(signer(&keyring, &stamps.bundle(SIGNER, &signed)).is_some(), "the second root");
    assert_eq!(signer(&keyring, &good), None, "no log says when it was signed");
}

#[test]
fn cosigns_older_signatures_have_the_proofs_beside_them() {
    let service = Sigstore::default();
    let (text, keyring) = (payload(&image()), keyring(&service));
    let signed = |annotations: &BTreeMap<String, String>, image: &Digest| {
        let material = SigningMaterial::of_annotations(annotations)?;
        let signature = &annotations[cosign::SIGNATURE];
        let stored = StoredSignature::CertifiedPayload(text.as_bytes(), signature, &material);
        keyring.signer(&stored, image)
    };
    let mut annotations = service.annotations(SIGNER, text.as_bytes());
    assert_eq!(&*signed(&annotations, &image()).expect("the signer is trusted").name, JOB);
    assert_eq!(signed(&annotations, &Digest::sha256(b"other")), None);
    annotations.remove("dev.sigstore.cosign/bundle");
    assert_eq!(signed(&annotations, &image()), None);
}

#[test]
fn attestations_under_a_tag_have_proofs_of_their_whole_envelope() {
    for witness in [Witness::Log, Witness::TimeStamps] {
        let service = Sigstore::new(witness);
        let built = statement("https://slsa.dev/provenance/v0.2", &json!({}));
        let (mut envelope, mut annotations) = service.attestation(SIGNER, &built);
        let verifies = |envelope: &[u8], annotations: &BTreeMap<String, String>| {
            let material = SigningMaterial::of_annotations(annotations);
            let stored = StoredSignature::Statement(envelope, material.as_ref());
            keyring(&service).signer(&stored, &image()).is_some()
        };
        assert!(verifies(&envelope, &annotations), "{witness:?}");
        envelope.push(b' ');
        assert!(!verifies(&envelope, &annotations), "the proof is of other bytes");
        envelope.pop();
        let (_, other) = service.attestation(SIGNER, &built);
        annotations.extend(other.into_iter().filter(|(name, _)| !name.ends_with("certificate")));
        assert!(!verifies(&envelope, &annotations), "the proof is of another signature");
    }
}

#[test]
fn every_proven_time_must_lie_in_the_lifetime_of_the_certificate() {
    let service = Sigstore::default();
    let mut bundle = signed_bundle(&service);
    let signature = bundle["dsseEnvelope"]["signatures"][0]["sig"].as_str().unwrap();
    let signature = STANDARD.decode(signature).unwrap();
    for (later, expected) in [(0, None), (3600, Some(KeylessError::Expired))] {
        let time = SystemTime::now() + Duration::from_secs(later);
        bundle["verificationMaterial"]["timestampVerificationData"] =
            service.timestamps(&signature, time);
        assert_eq!(error(&service.trusted_root(), &bundle), expected);
    }
}

#[test]
fn a_log_key_counts_from_its_start_to_its_end_inclusive() {
    let period = "/tlogs/0/publicKey/validFor";
    let outside = Some(KeylessError::OutsideValidity("transparency log"));
    for witness in [Witness::Log, Witness::TiledLog] {
        let service = Sigstore::new(witness);
        let (root, bundle) = (service.trusted_root(), signed_bundle(&service));
        for valid in [
            json!({ "start": "2020-01-01T00:00:00Z", "end": "2021-01-01T00:00:00Z" }),
            json!({ "start": "2999-01-01T00:00:00Z" }),
            json!({ "end": "2999-01-01T00:00:00Z" }),
        ] {
            assert_eq!(error(&with(&root, period, valid), &bundle), outside, "{witness:?}");
        }
    }
    let service = Sigstore::default();
    let bundle = signed_bundle(&service);
    let time = bundle.pointer(ENTRY).unwrap()["integratedTime"].as_str().unwrap();
    let time = chrono::DateTime::from_timestamp(time.parse().unwrap(), 0).unwrap().to_rfc3339();
    let root = with(&service.trusted_root(), period, json!({ "start": time, "end": time }));
    assert_eq!(error(&root, &bundle), None);
}

#[test]
fn a_log_may_have_a_checkpoint_key_id_instead_of_a_log_id() {
    let service = Sigstore::new(Witness::TiledLog);
    let (mut root, bundle) = (service.trusted_root(), signed_bundle(&service));
    let log = root["tlogs"][0].as_object_mut().unwrap();
    let id = log.remove("logId").unwrap();
    assert_eq!(error(&root, &bundle), None, "the ID is the hash of the key");
    // The ID of a Rekor v2 log also depends on its name.
    let mut id = STANDARD.decode(id["keyId"].as_str().unwrap()).unwrap();
    id[31] ^= 1;
    let bundle = with(&bundle, &format!("{ENTRY}/logId/keyId"), json!(STANDARD.encode(&id)));
    assert!(matches!(error(&root, &bundle), Some(KeylessError::UnknownLog(_))));
    for length in [4, 32] {
        root["tlogs"][0]["checkpointKeyId"] = json!({ "keyId": STANDARD.encode(&id[..length]) });
        assert_eq!(error(&root, &bundle), None);
    }
}

#[test]
fn an_error_names_the_service_that_the_trusted_root_lacks() {
    let (service, other) = (Sigstore::new(Witness::TiledLog), Sigstore::default().trusted_root());
    let (root, bundle) = (service.trusted_root(), signed_bundle(&service));
    let log = root["tlogs"][0]["logId"]["keyId"].as_str().unwrap().to_owned();
    for (rotated, expected) in [
        ("/certificateAuthorities", KeylessError::UnknownCa("CN=issuer".to_owned())),
        ("/tlogs", KeylessError::UnknownLog(log)),
        ("/ctlogs", KeylessError::UnknownCertificateLog),
        ("/timestampAuthorities", KeylessError::UnknownTimestampAuthority),
    ] {
        let root = with(&root, rotated, other.pointer(rotated).unwrap().clone());
        assert_eq!(error(&root, &bundle), Some(expected));
    }
}

#[test]
fn a_file_that_is_no_trusted_root_is_refused() {
    assert!(matches!(SigstoreRoots::read(b"{"), Err(InvalidTrustedRoot::Json(_))));
    assert!(matches!(SigstoreRoots::read(b"{}"), Err(InvalidTrustedRoot::Empty)));
    let mut root = Sigstore::default().trusted_root();
    let of_powershell = format!("\u{feff}{root}\r\n");
    let utf16: Vec<u8> = of_powershell.encode_utf16().flat_map(u16::to_le_bytes).collect();
    SigstoreRoots::read(&utf16).unwrap();
    root["tlogs"][0]["publicKey"]["rawBytes"] = json!("AAAA");
    let refused = SigstoreRoots::read(root.to_string().as_bytes());
    assert!(matches!(refused, Err(InvalidTrustedRoot::Key { log }) if log == "https://log.test"));
}
