//! TLS, passwords, client certificates, and the tokens of a token server.

use std::{
    fs,
    time::{SystemTime, UNIX_EPOCH},
};

use aws_lc_rs::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair},
};
use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, PublicKeyData as _,
};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use zot_tests::{Client, PASSWORDS, client::Trust};

use super::{Deployment, Product};
use crate::tls::{self, Authority};

#[tokio::test]
async fn a_client_certificate_admits_to_the_port_and_replaces_no_password() {
    let (mut registry, authority) = (Deployment::new(Product::Ours), tls::authority());
    tls::install(registry.directory.path(), &tls::issue(&authority, "127.0.0.1"));
    let [certificate, key, ca] = ["cert.pem", "key.pem", "ca.pem"].map(|name| registry.path(name));
    fs::write(&ca, authority.pem()).unwrap();
    let identity = Some(tls::issue(&authority, "alice"));
    registry.trust = Some(Trust { identity, ..tls::trust(&authority) });
    let client = registry
        .serve(&[
            ("HTTP_TLS_CERTIFICATE", &certificate),
            ("HTTP_TLS_KEY", &key),
            ("HTTP_TLS_CLIENTCAS_0", &ca),
            ("HTTP_TLS_MINIMUMTLS", "tls1.3"),
            ("AUTH", "htpasswd"),
            ("AUTH_HTPASSWD_PATH", PASSWORDS),
            ("AUTH_HTPASSWD_REALM", "Registry Realm"),
        ])
        .await;
    client.get("/").await.expect(200);
    let upload = "/v2/app/blobs/uploads/";
    let refused = client.post(upload).await.expect(401);
    assert_eq!(refused.header("www-authenticate"), r#"Basic realm="Registry Realm""#);
    client.post(upload).basic("alice", "wrong").await.expect(401);
    client.post(upload).basic("alice", "secret").await.expect(202);
    let stranger = Client::https(client.base(), &tls::trust(&authority));
    stranger.post(upload).basic("alice", "secret").try_send().await.unwrap_err();
}

/// Issues a certificate for a new key; without an issuer, it signs itself.
fn certify(name: &str, is_ca: bool, until: i32, issuer: Option<&Authority>) -> Authority {
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_after = rcgen::date_time_ymd(until, 1, 1);
    params.is_ca =
        if is_ca { IsCa::Ca(BasicConstraints::Unconstrained) } else { IsCa::ExplicitNoCa };
    let key = KeyPair::generate().unwrap();
    match issuer {
        Some(issuer) => CertifiedIssuer::signed_by(params, key, issuer).unwrap(),
        None => CertifiedIssuer::self_signed(params, key).unwrap(),
    }
}

/// The key ID of Docker's libtrust: 240 bits of the key's SHA-256, in groups of base 32.
fn libtrust_id(signer: &Authority) -> String {
    let hash = Sha256::digest(signer.key().subject_public_key_info());
    let bit = |at: usize| usize::from((hash[at / 8] >> (7 - at % 8)) & 1);
    let letter = |at: usize| {
        let value = (0..5).fold(0, |value, offset| (value << 1) | bit(at * 5 + offset));
        char::from(b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"[value])
    };
    let group = |group: usize| (0..4).map(|at| letter(group * 4 + at)).collect::<String>();
    (0..12).map(group).collect::<Vec<_>>().join(":")
}

fn chain(certificates: &[&Authority]) -> Value {
    json!({"x5c": certificates.iter().map(|one| STANDARD.encode(one.der())).collect::<Vec<_>>()})
}

/// The `Authorization` header with a token that may push to `app`, but for the `changed` claims.
fn bearer(signer: &Authority, mut header: Value, changed: &Value) -> String {
    header["alg"] = "ES256".into();
    let access = json!([{"type": "repository", "name": "app", "actions": ["pull", "push"]}]);
    let mut claims = json!({"iss": "issuer", "aud": "service", "sub": "alice", "exp": now() + 600, "access": access});
    claims.as_object_mut().unwrap().extend(changed.as_object().unwrap().clone());
    let signed = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let key = signer.key().serialize_der();
    let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &key).unwrap();
    let signature = key.sign(&SystemRandom::new(), signed.as_bytes()).unwrap();
    format!("Bearer {signed}.{}", URL_SAFE_NO_PAD.encode(signature))
}

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

fn token_settings(bundle: &str) -> Vec<(&'static str, &str)> {
    vec![
        ("AUTH", "token"),
        ("AUTH_TOKEN_REALM", "https://auth.example/token"),
        ("AUTH_TOKEN_SERVICE", "service"),
        ("AUTH_TOKEN_ISSUER", "issuer"),
        ("AUTH_TOKEN_ROOTCERTBUNDLE", bundle),
    ]
}

async fn the_tokens_that_distribution_accepts_are_accepted_and_no_others(product: Product) {
    let (root, own) = (certify("root", true, 4000, None), certify("own", false, 4000, None));
    let middle = certify("middle", true, 4000, Some(&root));
    let leaf = certify("leaf", false, 4000, Some(&middle));
    let expired = certify("expired", false, 2000, Some(&root));
    let below_leaf = certify("below", false, 4000, Some(&leaf));
    let impostor = certify("root", true, 4000, None);
    let forged = certify("leaf", false, 4000, Some(&impostor));
    let (named, plain) = (json!({"kid": libtrust_id(&own)}), json!({}));
    let mut registry = Deployment::new(product);
    let bundle = registry.path("bundle.pem");
    fs::write(&bundle, root.pem() + &own.pem()).unwrap();
    let client = registry.serve(&token_settings(&bundle)).await;
    let challenge = r#"Bearer realm="https://auth.example/token",service="service""#;
    assert_eq!(client.get("/v2/").await.expect(401).header("www-authenticate"), challenge);
    let anonymous = bearer(&own, named.clone(), &json!({"sub": "", "access": []}));
    client.get("/v2/").header("authorization", &anonymous).await.expect(200);
    for (what, signer, header, claims, status) in [
        ("second of the bundle", &own, named.clone(), &plain, 202),
        ("chain", &leaf, chain(&[&leaf, &middle]), &plain, 202),
        ("clock ahead", &own, named.clone(), &json!({"nbf": now() + 45}), 202),
        ("expired token", &own, named.clone(), &json!({"exp": now() - 90}), 401),
        ("other issuer", &own, named.clone(), &json!({"iss": "other"}), 401),
        ("other service", &own, named.clone(), &json!({"aud": "other"}), 401),
        ("no scope", &own, named.clone(), &json!({"access": []}), 401),
        ("gap in the chain", &leaf, chain(&[&leaf]), &plain, 401),
        ("expired certificate", &expired, chain(&[&expired]), &plain, 401),
        ("issued by no CA", &below_leaf, chain(&[&below_leaf, &leaf, &middle]), &plain, 401),
        ("other CA", &forged, chain(&[&forged, &impostor, &root]), &plain, 401),
        ("another's chain", &forged, chain(&[&leaf, &middle]), &plain, 401),
        ("another's key ID", &forged, named.clone(), &plain, 401),
    ] {
        let token = bearer(signer, header, claims);
        let reply = client.post("/v2/app/blobs/uploads/").header("authorization", &token).await;
        assert_eq!(reply.status, status, "{product:?}: {what}");
    }
}
with_each_product!(the_tokens_that_distribution_accepts_are_accepted_and_no_others);

#[tokio::test]
async fn the_token_server_may_be_on_the_registrys_host_and_its_algorithms_limited() {
    let (mut registry, own) = (Deployment::new(Product::Ours), certify("own", false, 4000, None));
    let bundle = registry.path("bundle.pem");
    fs::write(&bundle, own.pem()).unwrap();
    let mut settings = token_settings(&bundle);
    settings
        .extend([("AUTH_TOKEN_AUTOREDIRECT", "true"), ("AUTH_TOKEN_SIGNINGALGORITHMS", "[EdDSA]")]);
    let client = registry.serve(&settings).await;
    let refused = client.get("/v2/").header("host", "registry.example:8443").await.expect(401);
    let challenge = r#"Bearer realm="https://registry.example:8443/auth/token",service="service""#;
    assert_eq!(refused.header("www-authenticate"), challenge);
    let token = bearer(&own, json!({}), &json!({}));
    client.get("/v2/").header("authorization", &token).await.expect(401);
}
