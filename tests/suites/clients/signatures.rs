//! Images that the real cosign and notation sign.

use std::fs;

use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ED25519, PKCS_RSA_SHA256, SignatureAlgorithm};
use serde_json::{Value, json};
use zot_tests::{
    Client, Image, Manifest, PASSWORDS, Registry, Sandbox,
    client::Reply,
    digest_of, in_both_shapes, in_each_shape,
    shapes::{Settings, Shape},
    wait,
};

use crate::program::Program;

const KEYS: &str = "/v2/_zot/ext/cosign";
const CERTIFICATES: &str = "/v2/_zot/ext/notation";

fn settings(settings: Settings) -> Settings {
    let rules = json!({
        "repositories": { "prod/**": { "defaultPolicy": ["read"], "requireSignature": true } },
        "adminPolicy": { "users": ["alice"], "actions": ["read", "create", "update", "delete", "readUnsigned"] },
    });
    settings
        .set("/http/auth", json!({ "htpasswd": { "path": PASSWORDS } }))
        .set("/http/accessControl", rules)
        .set(
            "/extensions",
            json!({ "search": {}, "trust": { "enable": true, "cosign": true, "notation": true } }),
        )
        .shared()
}

/// Pushes an image as alice, and returns its digest.
async fn push(client: &Client, tag: &str, seed: u64) -> String {
    let image = Image::small(seed);
    for blob in image.blobs() {
        let path = format!("/v2/prod/app/blobs/uploads/?digest={}", digest_of(blob));
        client.post(&path).basic("alice", "secret").body(blob.to_vec()).await.expect(201);
    }
    client
        .put_manifest("prod/app", tag, &image.manifest)
        .basic("alice", "secret")
        .await
        .expect(201);
    image.digest()
}

async fn pull(client: &Client, reference: &str) -> Reply {
    client.get_manifest("prod/app", reference).basic("bob", "secret").await
}

async fn pulls(client: &Client, reference: &str, status: u16) {
    wait::until(&format!("{reference} answers {status}"), async || {
        pull(client, reference).await.status == status
    })
    .await;
}

/// The only signature of an image in the search, as soon as it is trusted or not.
async fn signature(client: &Client, tag: &str, is_trusted: bool) -> Value {
    let query = json!({ "query": format!("{{Image(image: \"prod/app:{tag}\") {{SignatureInfo {{Tool IsTrusted Author}}}}}}") });
    let mut found = Vec::new();
    wait::until(&format!("{tag} has a signature that is trusted: {is_trusted}"), async || {
        let reply = client
            .post("/v2/_zot/ext/search")
            .basic("bob", "secret")
            .body(query.to_string())
            .await
            .expect(200)
            .json();
        found = reply["data"]["Image"]["SignatureInfo"].as_array().cloned().unwrap_or_default();
        found.len() == 1 && found[0]["IsTrusted"] == is_trusted
    })
    .await;
    found.remove(0)
}

in_both_shapes!(
    #[ignore = "needs cosign, S3, DynamoDB, PostgreSQL and Redis"]
    images_that_cosign_signed_can_be_pulled,
    settings,
    |registry| async move {
        let cosign = Program::find("cosign")
            .environment("COSIGN_PASSWORD", "")
            .environment("COSIGN_EXPERIMENTAL", 1);
        let client = registry.client();
        let (signed, other) = (push(&client, "v1", 1).await, push(&client, "v2", 2).await);
        let refused = pull(&client, "v1").await.expect_error(403, "DENIED");
        assert!(refused.text().contains("readUnsigned"), "{}", refused.text());

        cosign.run("generate-key-pair").await;
        let key = fs::read(cosign.home().join("cosign.pub")).expect("cosign wrote the key");
        let upload = |user: &'static str| client.post(KEYS).basic(user, "secret").body(key.clone());
        upload("bob").await.expect(403);
        upload("alice").await.expect(200);
        client.post(KEYS).basic("alice", "secret").body("no key").await.expect(400);
        let host = registry.address();
        let sign = async |image: &str, more: &str| {
            let options = "--key cosign.key --tlog-upload=false --allow-http-registry --registry-username=alice --registry-password=secret";
            cosign.run(&format!("sign -y {options} {more} {host}/prod/app@{image}")).await
        };
        // In the old way as a tag, and in the new one as a referrer.
        sign(&signed, "").await;
        pulls(&client, "v1", 200).await;
        pull(&client, &other).await.expect(403);
        sign(&other, "--registry-referrers-mode=oci-1-1").await;
        pulls(&client, "v2", 200).await;
        for tag in ["v1", "v2"] {
            let expected = json!({ "Tool": "cosign", "IsTrusted": true, "Author": String::from_utf8_lossy(&key) });
            assert_eq!(signature(&client, tag, true).await, expected);
        }

        // The signature of an index is good for the images that it lists.
        let (one, index) = (
            push(&client, "amd64", 4).await,
            Manifest::index(&[Image::small(4).manifest.descriptor()]),
        );
        client.put_manifest("prod/app", "all", &index).basic("alice", "secret").await.expect(201);
        pull(&client, "all").await.expect(403);
        pull(&client, &one).await.expect(403);
        sign(&index.digest(), "").await;
        pulls(&client, &one, 200).await;

        // A signature that is moved to another image does not count.
        let third = push(&client, "v3", 3).await;
        let tag = |image: &str| format!("{}.sig", image.replace(':', "-"));
        let good = client
            .get_manifest("prod/app", &tag(&signed))
            .basic("alice", "secret")
            .await
            .expect(200);
        let moved =
            client.put(&format!("/v2/prod/app/manifests/{}", tag(&third))).basic("alice", "secret");
        moved
            .header("content-type", good.header("content-type"))
            .body(good.body.clone())
            .await
            .expect(201);
        pull(&client, &third).await.expect(403);
        signature(&client, "v3", false).await;

        let listed = client.get(KEYS).basic("alice", "secret").await.expect(200).json();
        assert_eq!(
            (&listed["keys"][0]["id"], &listed["keys"][0]["addedBy"]),
            (&json!(digest_of(&key)), &json!("alice"))
        );
        client
            .delete(&format!("{KEYS}?id={}", digest_of(&key)))
            .basic("alice", "secret")
            .await
            .expect(200);
        pulls(&client, "v1", 403).await;
        signature(&client, "v1", false).await;
    }
);

// cosign 3 writes bundles, and tags if asked to. With Ed25519 keys, it signs a hash.
in_both_shapes!(
    #[ignore = "needs cosign-3, S3, DynamoDB, PostgreSQL and Redis"]
    cosign_3_signs_with_keys_of_each_type_in_both_forms,
    settings,
    |registry| async move {
        let cosign = Program::find("cosign-3").environment("COSIGN_PASSWORD", "");
        let (client, mut seed) = (registry.client(), 0);
        let types: [(&str, &SignatureAlgorithm); 3] = [
            ("ed25519", &PKCS_ED25519),
            ("rsa", &PKCS_RSA_SHA256),
            ("ecdsa", &PKCS_ECDSA_P256_SHA256),
        ];
        for (name, algorithm) in types {
            let (made, home) = (KeyPair::generate_for(algorithm).unwrap(), cosign.home());
            fs::write(home.join("made.pem"), made.serialize_pem()).unwrap();
            cosign
                .run(&format!("import-key-pair -y --key made.pem --output-key-prefix {name}"))
                .await;
            let key = fs::read(home.join(format!("{name}.pub"))).expect("cosign wrote the key");
            client.post(KEYS).basic("alice", "secret").body(key).await.expect(200);
            for (form, is_bundle) in [("tag", false), ("bundle", true)] {
                seed += 1;
                let tag = format!("{name}-{form}");
                let image = push(&client, &tag, seed).await;
                pull(&client, &tag).await.expect(403);
                let options = format!(
                    "--key {name}.key --new-bundle-format={is_bundle} --use-signing-config=false --tlog-upload=false --allow-http-registry"
                );
                let user = "--registry-username=alice --registry-password=secret";
                let host = registry.address();
                cosign.run(&format!("sign -y {options} {user} {host}/prod/app@{image}")).await;
                pulls(&client, &tag, 200).await;
                assert_eq!(signature(&client, &tag, true).await["Tool"], "cosign", "{tag}");
            }
        }
    }
);

async fn a_signature_at_another_registry_counts_at_the_first_pull(shape: Shape) {
    let cosign = Program::find("cosign").environment("COSIGN_PASSWORD", "");
    let (there, image) = (Sandbox::start().await, Image::small(1));
    let (origin, index) = (there.client(), Manifest::index(&[image.manifest.descriptor()]));
    origin.push_image("prod/app", &image.digest(), &image).await;
    origin.push_image("prod/app", "unsigned", &Image::small(2)).await;
    origin.put_manifest("prod/app", "v1", &index).await.expect(201);
    cosign.run("generate-key-pair").await;
    let options = "--key cosign.key --tlog-upload=false --allow-http-registry";
    cosign.run(&format!("sign -y {options} {}/prod/app@{}", there.address(), index.digest())).await;
    let downloads = tempfile::tempdir().unwrap();
    let sync = json!({ "downloadDir": downloads.path(), "registries": [{ "urls": [there.url()], "onDemand": true }] });
    let settings = Settings::of(|defaults| settings(defaults).set("/extensions/sync", sync));
    let pull_both = |registry: Registry| async move {
        let client = registry.client();
        let key = fs::read(cosign.home().join("cosign.pub")).expect("cosign wrote the key");
        client.post(KEYS).basic("alice", "secret").body(key).await.expect(200);
        pull(&client, "v1").await.expect(200);
        pull(&client, &image.digest()).await.expect(200);
        pull(&client, "unsigned").await.expect(403);
    };
    shape.run(settings, pull_both).await;
}
in_each_shape!(
    #[ignore = "needs cosign, S3, DynamoDB, PostgreSQL and Redis"]
    first_pull,
    a_signature_at_another_registry_counts_at_the_first_pull
);

in_both_shapes!(
    shared: an_image_needs_a_signature_whatever_its_layers_are_called,
    settings,
    |registry| async move {
        let client = registry.client();
        push(&client, "v1", 1).await;
        let Manifest { media_type, bytes } = Image::small(1).manifest;
        let written = String::from_utf8_lossy(&bytes).into_owned();
        for (called, status) in [
            ("application/octet-stream", 403),
            ("application/vnd.oci.image.layer.v1.TAR", 403),
            ("application/vnd.in-toto+json", 200),
        ] {
            let bytes =
                written.replace("application/vnd.oci.image.layer.v1.tar", called).into_bytes();
            let manifest = Manifest { media_type: media_type.clone(), bytes };
            client
                .put_manifest("prod/app", "v2", &manifest)
                .basic("alice", "secret")
                .await
                .expect(201);
            pull(&client, "v2").await.expect(status);
        }
    }
);

in_both_shapes!(
    #[ignore = "needs notation, S3, DynamoDB, PostgreSQL and Redis"]
    images_that_notation_signed_can_be_pulled,
    settings,
    |registry| async move {
        let notation = Program::find("notation");
        let client = registry.client();
        notation.run("cert generate-test --default example").await;
        let certificate = fs::read(notation.home().join(".config/notation/localkeys/example.crt"))
            .expect("notation wrote the certificate");
        client
            .post(&format!("{CERTIFICATES}?truststoreType=x"))
            .basic("alice", "secret")
            .body(certificate.clone())
            .await
            .expect(400);
        client
            .post(&format!("{CERTIFICATES}?truststoreType=ca"))
            .basic("alice", "secret")
            .body(certificate)
            .await
            .expect(200);
        for (seed, format) in [(1, "jws"), (2, "cose")] {
            let image = push(&client, format, seed).await;
            pull(&client, &image).await.expect(403);
            let options =
                format!("--insecure-registry --signature-format {format} -u alice -p secret");
            notation.run(&format!("sign {options} {}/prod/app@{image}", registry.address())).await;
            pulls(&client, format, 200).await;
            let found = signature(&client, format, true).await;
            assert_eq!(
                (&found["Tool"], found["Author"].as_str().unwrap().contains("CN=example")),
                (&json!("notation"), true)
            );
        }
    }
);
