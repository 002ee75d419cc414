//! How long notation signatures stay valid: with a signing certificate, from a signing service, and
//! with a timestamp.

use super::*;
use crate::timestamp::confirmed;

const SERVICE: &str = "notary.x509.signingAuthority";

/// When the certificates of these signers end.
const END: i64 = 1_893_456_000;

/// The image that the files below sign.
const STAMPED: &str = "sha256:f20c43161d73848408ef247f0ec7111b19fe58ffebc0cbcaa0d2c8bda4967268";

/// Signatures that notation made with a certificate for one day, and with timestamps of `openssl
/// ts`, whose timestamp authority has a key on P-521.
const BY_NOTATION: [(&str, &[u8]); 2] = [
    (JWS, include_bytes!("stamped/signature.jws")),
    (COSE, include_bytes!("stamped/signature.cose")),
];
const SIGNER: &[u8] = include_bytes!("stamped/signer.pem");
const AUTHORITY: &[u8] = include_bytes!("stamped/authority.pem");

#[test]
fn authorities_have_keys_of_each_type() {
    for algorithm in [
        &rcgen::PKCS_ECDSA_P256_SHA256,
        &rcgen::PKCS_ECDSA_P384_SHA384,
        &rcgen::PKCS_ECDSA_P521_SHA256,
        &rcgen::PKCS_ECDSA_P521_SHA384,
        &rcgen::PKCS_ECDSA_P521_SHA512,
        &rcgen::PKCS_RSA_SHA512,
        &rcgen::PKCS_ED25519,
    ] {
        let signers = Signers::below(&KeyPair::generate_for(algorithm).unwrap(), |_| {});
        assert!(
            signers.signer(&signers.jws(&image(), json!({})), JWS, NOW).is_some(),
            "{algorithm:?}"
        );
        // A certificate of another timestamp authority with the same name.
        let mut forged = Signers::below(&KeyPair::generate_for(algorithm).unwrap(), |_| {});
        forged.chain[1].clone_from(&signers.authority);
        assert_eq!(
            signers.signer(&forged.jws(&image(), json!({})), JWS, NOW),
            None,
            "{algorithm:?}"
        );
    }
}

#[test]
fn a_signing_service_states_the_time_and_its_signature_outlives_the_certificate() {
    let signers = Signers::new(|params| params.not_before = rcgen::date_time_ymd(2026, 1, 1));
    let jws = |time: &str, more: serde_json::Value| {
        let mut headers = json!({ "io.cncf.notary.signingScheme": SERVICE, "io.cncf.notary.authenticSigningTime": time });
        headers.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        (signers.jws(&image(), headers), JWS)
    };
    let cose = |seconds: i64| {
        let time = Value::Tag(1, Box::new(Value::Integer(seconds.into())));
        let header =
            HeaderBuilder::new().text_value("io.cncf.notary.authenticSigningTime".to_owned(), time);
        (signers.cose_of(SERVICE, header, &image()), COSE)
    };
    let counts = |(envelope, media_type): &(Vec<u8>, &str), store: TrustStore, now: i64| {
        let signer = SignatureKeyring::of(&[trusted(store, signers.authority.clone())])
            .signer(&StoredSignature::Envelope(envelope, media_type), &image());
        signer.is_some_and(|signer| signer.is_valid_at(now))
    };
    for good in [jws("2027-01-01T00:00:00Z", json!({})), cose(NOW)] {
        assert!(
            counts(&good, TrustStore::SigningAuthority, NOW)
                && counts(&good, TrustStore::SigningAuthority, END + 1)
        );
        assert!(!counts(&good, TrustStore::Ca, NOW), "the authority is trusted for other signers");
    }
    for outside in [
        jws("2025-12-31T00:00:00Z", json!({})),
        jws("2031-01-01T00:00:00Z", json!({})),
        jws("soon", json!({})),
        cose(END + 1),
    ] {
        assert!(
            !counts(&outside, TrustStore::SigningAuthority, NOW),
            "the certificate was not valid then"
        );
    }
    let expiring =
        jws("2027-01-01T00:00:00Z", json!({ "io.cncf.notary.expiry": "2028-01-01T00:00:00Z" }));
    assert!(
        counts(&expiring, TrustStore::SigningAuthority, NOW)
            && !counts(&expiring, TrustStore::SigningAuthority, END)
    );
    let without_time =
        (signers.jws(&image(), json!({ "io.cncf.notary.signingScheme": SERVICE })), JWS);
    assert!(!counts(&without_time, TrustStore::SigningAuthority, NOW));
    let own_time = (
        signers.jws(&image(), json!({ "io.cncf.notary.signingTime": "2027-01-01T00:00:00Z" })),
        JWS,
    );
    assert!(
        counts(&own_time, TrustStore::Ca, NOW) && !counts(&own_time, TrustStore::Ca, END + 1),
        "other signers could write any time"
    );
}

#[test]
fn a_stamped_signature_counts_after_the_certificate_has_expired() {
    let image: Digest = STAMPED.parse().unwrap();
    let signer = |keys: &[(TrustStore, &[u8])], envelope: &[u8], media_type: &str| {
        let keys: Vec<TrustedKey> = keys.iter().map(|(store, key)| trusted(*store, *key)).collect();
        SignatureKeyring::of(&keys).signer(&StoredSignature::Envelope(envelope, media_type), &image)
    };
    for (media_type, envelope) in BY_NOTATION {
        let stamped =
            signer(&[(TrustStore::Ca, SIGNER), (TrustStore::Tsa, AUTHORITY)], envelope, media_type)
                .unwrap();
        assert!(stamped.is_valid_at(NOW) && stamped.until.is_none(), "{stamped:?}");
        let another = Signers::new(|_| {}).authority;
        for keys in [
            &[(TrustStore::Ca, SIGNER)][..],
            &[(TrustStore::Ca, SIGNER), (TrustStore::Tsa, another.as_slice())],
            &[(TrustStore::Ca, SIGNER), (TrustStore::Ca, AUTHORITY)],
        ] {
            let expired = signer(keys, envelope, media_type).unwrap();
            assert!(
                !expired.is_valid_at(NOW) && expired.is_valid_at(expired.until.unwrap() - 60),
                "{expired:?}"
            );
        }
        assert_eq!(
            signer(
                &[(TrustStore::Tsa, AUTHORITY), (TrustStore::Tsa, SIGNER)],
                envelope,
                media_type
            ),
            None,
            "a time stamp vouches for nobody"
        );
    }
}

#[test]
fn a_time_stamp_is_good_for_its_signature_and_unchanged() {
    let envelope: serde_json::Value = serde_json::from_slice(BY_NOTATION[0].1).unwrap();
    let stamp = STANDARD
        .decode(envelope["header"]["io.cncf.notary.timestampSignature"].as_str().unwrap())
        .unwrap();
    let signature = URL_SAFE_NO_PAD.decode(envelope["signature"].as_str().unwrap()).unwrap();
    let (_, authority) = x509_parser::pem::parse_x509_pem(AUTHORITY).unwrap();
    let trusted = [authority.contents].into_iter().collect();
    let time = confirmed(&stamp, &signature, &trusted).unwrap();
    assert_eq!(
        (*time.start(), *time.end()),
        (1_797_993_034, 1_797_993_038),
        "the accuracy is 1.5 seconds"
    );
    assert_eq!(confirmed(&stamp, b"another signature", &trusted), None);
    for at in 0..stamp.len() {
        let mut changed = stamp.clone();
        changed[at] ^= 1;
        // Some bytes are not signed, such as the version of the format.
        assert!(
            confirmed(&changed, &signature, &trusted).is_none_or(|found| found == time),
            "byte {at}"
        );
        assert_eq!(confirmed(&stamp[..at], &signature, &trusted), None);
    }
}
