//! Tokens and download signatures for public keys, with requests like Ollama's.

use std::time::{SystemTime, UNIX_EPOCH};

use aws_lc_rs::{
    digest,
    signature::{Ed25519KeyPair, KeyPair as _},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::json;
use zot_tests::{
    Image, PASSWORDS, digest_of, in_each_shape,
    shapes::{Settings, Shape},
    wait,
};

const URL: &str = "https://registry.test";

/// Returns what `echo USER | ssh-keygen -Y sign -n URL` prints. The test with Ollama runs that command.
fn proof(pair: &Ed25519KeyPair, user: &str) -> String {
    let strings = |all: &[&[u8]]| -> Vec<u8> {
        all.iter().flat_map(|it| [&(it.len() as u32).to_be_bytes()[..], it].concat()).collect()
    };
    let hash = digest::digest(&digest::SHA512, format!("{user}\n").as_bytes());
    let context = strings(&[URL.as_bytes(), b"", b"sha512"]);
    let signed = pair.sign(&[&b"SSHSIG"[..], &context, &strings(&[hash.as_ref()])].concat());
    let [key, signed] = [pair.public_key().as_ref(), signed.as_ref()]
        .map(|bytes| strings(&[&strings(&[b"ssh-ed25519", bytes])]));
    let encoded = STANDARD.encode([&b"SSHSIG\0\0\0\x01"[..], &key, &context, &signed].concat());
    format!("-----BEGIN SSH SIGNATURE-----\n{encoded}\n-----END SSH SIGNATURE-----\n")
}

async fn signs_downloads(shape: Shape) {
    let rules = json!({"repositories": {"**": {"anonymousPolicy": ["create"], "defaultPolicy": ["read", "delete"]}}});
    let settings = Settings::default()
        .set("/http/externalUrl", URL)
        .set("/http/auth", json!({"htpasswd": {"path": PASSWORDS}, "apikey": true}))
        .set("/http/accessControl", rules);
    let mut registry = shape.start(settings).await;
    let (client, model) = (registry.client(), Image::small(1));
    client.push_image("ml/a", "v1", &model).await;
    client.push_image("ml/b", "v1", &model).await;
    let pair = Ed25519KeyPair::from_seed_unchecked(&[1; 32]).unwrap();
    let public = STANDARD
        .encode([&b"\0\0\0\x0bssh-ed25519\0\0\0\x20"[..], pair.public_key().as_ref()].concat());
    let add = |wish: serde_json::Value| {
        client.post("/zot/auth/apikey").basic("alice", "secret").body(wish.to_string())
    };
    add(json!({"publicKey": "ssh-rsa AAAA"})).await.expect(400);
    add(json!({"scopes": ["home/${username}/**"]})).await.expect(400);
    let wish = |signature: &str| json!({"publicKey": format!("ssh-ed25519 {public}"), "signature": signature});
    let other_pair = Ed25519KeyPair::from_seed_unchecked(&[2; 32]).unwrap();
    for signature in [String::new(), proof(&pair, "bob"), proof(&other_pair, "alice")] {
        let refusal = add(wish(&signature)).await.expect(400).text();
        assert!(
            refusal.contains("echo 'alice' | ssh-keygen") && refusal.contains(URL),
            "{refusal}"
        );
    }
    let proven = wish(&proof(&pair, "alice"));
    let key = add(proven.clone()).await.expect(201).json();

    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let log_in = |signed_for: &str| {
        let path = format!("/zot/auth/token?nonce=n&ts={now}");
        let body = STANDARD.encode(digest_of(b"").trim_start_matches("sha256:"));
        let signature =
            STANDARD.encode(pair.sign(format!("GET,{signed_for}{path},{body}").as_bytes()));
        client.get(&path).header("authorization", format!("{public}:{signature}").as_str())
    };
    log_in(&registry.url()).await.expect(401);
    let token = log_in(URL).await.expect(200).json()["token"].as_str().unwrap().to_owned();
    let (weights, config) = (digest_of(&model.layers[0]), digest_of(&model.config));
    let found = client.get_blob("ml/a", &weights).header("user-agent", "ollama/0.24.0");
    let found = found.header("authorization", format!("Bearer {token}").as_str()).await.expect(200);
    let url = found.header("location").to_owned();
    let signature = url.split_once("?signature=").unwrap().1;

    registry.restart(&[]).await;
    let client = registry.client();
    assert_eq!(
        client.get(&url).header("range", "bytes=0-9").await.expect(206).body,
        model.layers[0][..10]
    );
    for other in [
        url.replace(&weights, &config),
        url.replace("ml/a", "ml/b"),
        url.replace(signature, &token),
    ] {
        client.get(&other).await.expect(401);
    }
    client.delete(&url).await.expect(401);
    let as_token = format!("Bearer {signature}");
    client.get_manifest("ml/a", "v1").header("authorization", as_token.as_str()).await.expect(401);
    let revoke = format!("/zot/auth/apikey?id={}", key["uuid"].as_str().unwrap());
    client.delete(&revoke).basic("alice", "secret").await.expect(200);
    for gateway in registry.gateways() {
        wait::until("the key is revoked", async || gateway.get(&url).await.status == 401).await;
    }
    let again = proven.to_string();
    client.post("/zot/auth/apikey").basic("alice", "secret").body(again).await.expect(201);
    client.get(&url).await.expect(401);
    assert!(!registry.logs().contains(signature));
}

in_each_shape!(a_download_signature_is_for_one_blob_and_ends_with_its_key, signs_downloads);
