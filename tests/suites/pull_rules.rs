//! Rules for pulls: what an image has to have so that clients can pull it.

use std::{collections::BTreeMap, fs};

use serde_json::{Value, json};
use zot_services::sigstore::{GITHUB, Signer, Sigstore};
use zot_tests::{
    Client, Image, Manifest, PASSWORDS,
    client::Reply,
    content::{descriptor, media_type},
    digest_of, in_each_shape,
    shapes::{Registry, Settings, Shape},
    wait,
};

use crate::scans::{Trivy, WEAK, image};

/// Rights of clients without a login, who push everything here.
const PUSHERS: [&str; 3] = ["read", "create", "update"];

async fn pull(client: &Client, repository: &str, reference: &str) -> Reply {
    client.get_manifest(repository, reference).basic("bob", "secret").await
}

async fn vulnerable_images_are_refused(shape: Shape) {
    let trivy = Trivy::install();
    let rule = json!({ "refuseFrom": "high", "onlyFixable": true });
    let users = |more: Value| {
        let mut rules = json!({ "anonymousPolicy": PUSHERS, "defaultPolicy": ["read"], "vulnerabilities": rule });
        rules.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        rules
    };
    let rules = json!({ "prod/**": users(json!({})), "try/**": users(json!({ "dryRun": ["vulnerabilities"] })) });
    let settings = Settings::default()
        .set("/http/auth", json!({ "htpasswd": { "path": PASSWORDS } }))
        .set("/http/accessControl", json!({ "repositories": rules }))
        .set("/extensions/search", trivy.extensions()["search"].clone());
    let test = |registry: Registry| async move {
        let client = registry.client();
        let weak = image(1, &format!("{WEAK} and large software"));
        client.push_image("prod/app", "new", &image(2, "openssl 3.0.2")).await;
        client.push_image("prod/app", "old", &weak).await;
        client.push_image("try/app", "old", &weak).await;
        let index = Manifest::index(&[weak.manifest.descriptor()]);
        client.put_manifest("prod/app", "all", &index).await.expect(201);
        // It is not scanned yet.
        pull(&client, "prod/app", "old").await.expect(200);
        trivy.finish();
        let mut refused = pull(&client, "prod/app", "all").await;
        wait::until("the image is refused with a tag to pull instead", async || {
            refused = pull(&client, "prod/app", "old").await;
            // If the search for an allowed tag takes too long, refusals name none for a while.
            refused.status == 403 && !refused.text().contains("no tag that can be pulled is known")
        })
        .await;
        let error = refused.expect_error(403, "DENIED").json()["errors"][0].take();
        let message = error["message"].as_str().unwrap();
        assert!(
            message.contains("CVE-2026-1 (high; openssl 3.0.1, fixed in 3.0.2)")
                && message.contains("the newest tag that can be pulled is new"),
            "{message}"
        );
        assert_eq!(
            (&error["detail"]["vulnerabilities"], &error["detail"]["allowedTag"]),
            (&json!("CVE-2026-1"), &json!("new"))
        );
        pull(&client, "prod/app", "new").await.expect(200);
        wait::until("the index is refused, as all of its images are", async || {
            pull(&client, "prod/app", "all").await.status == 403
        })
        .await;
        wait::until("the dry run says what it would refuse", async || {
            pull(&client, "try/app", "old").await.expect(200);
            registry.logs().contains("would refuse an image")
        })
        .await;

        for (image, code, verdict) in [
            ("prod/app:old", 1, "refused"),
            ("try/app:old", 0, "allowed (dry run)"),
            ("prod/app:new", 0, "allowed"),
        ] {
            let checked = registry.run("rules check", &[image]);
            let row = format!("linux/amd64  vulnerabilities  {verdict}  ");
            assert!(checked.code == Some(code) && checked.stdout.contains(&row), "{checked:?}");
        }
        // Pulls are saved every few seconds.
        wait::until("the list names who has the image", async || {
            let listed = registry.run("rules refused", &[]);
            let row = listed.stdout.lines().find(|line| line.starts_with("prod/app:old "));
            row.is_some_and(|row| row.contains(" bob ") && row.contains("CVE-2026-1"))
        })
        .await;
    };
    shape.run(settings, test).await;
}

in_each_shape!(vulnerabilities, vulnerable_images_are_refused);

/// A registry that refuses images with a vulnerability of high severity.
fn refusing(trivy: &Trivy) -> Settings {
    let rules = json!({ "anonymousPolicy": PUSHERS, "defaultPolicy": ["read"], "vulnerabilities": { "refuseFrom": "high" } });
    let admin = json!({ "users": ["alice"], "actions": ["read", "readVulnerable"] });
    Settings::default()
        .set("/http/auth", json!({ "htpasswd": { "path": PASSWORDS } }))
        .set(
            "/http/accessControl",
            json!({ "repositories": { "**": rules }, "adminPolicy": admin }),
        )
        .set("/extensions", trivy.extensions())
}

async fn until_refused(client: &Client, reference: &str) {
    wait::until(&format!("{reference} is refused"), async || {
        pull(client, "app", reference).await.status == 403
    })
    .await;
}

async fn untagged_images_are_refused(shape: Shape) {
    let trivy = Trivy::install();
    let test = |registry: Registry| async move {
        let client = registry.client();
        let [first, pinned, nested] = [1, 2, 3].map(|seed| image(seed, WEAK));
        client.push_image("app", "v1", &first).await;
        // The node has listed the repository by now, so it has to hear of the next pushes.
        until_refused(&client, "v1").await;
        client.push_image("app", &pinned.digest(), &pinned).await;
        client.push_image("app", &nested.digest(), &nested).await;
        let inner = Manifest::index(&[nested.manifest.descriptor()]);
        client.put_manifest("app", &inner.digest(), &inner).await.expect(201);
        client
            .put_manifest("app", "outer", &Manifest::index(&[inner.descriptor()]))
            .await
            .expect(201);
        until_refused(&client, &pinned.digest()).await;
        until_refused(&client, &nested.digest()).await;
    };
    shape.run(refusing(&trivy), test).await;
}

in_each_shape!(untagged_images, untagged_images_are_refused);

async fn only_manifests_and_downloads_are_refused(shape: Shape) {
    let trivy = Trivy::install();
    let test = |registry: Registry| async move {
        let client = registry.client();
        // The web UI offers the layers of an artifact as files.
        let mut weak = image(1, WEAK);
        let mut manifest: Value = serde_json::from_slice(&weak.manifest.bytes).unwrap();
        manifest["artifactType"] = "application/x-files".into();
        weak.manifest = Manifest::new(&manifest);
        client.push_image("app", "v1", &weak).await;
        until_refused(&client, "v1").await;
        let download = |user| client.get("/image/app/tag/v1?file=0").basic(user, "secret");
        wait::until("the download is refused", async || download("bob").await.status == 403).await;
        wait::until("an exempt user gets the file", async || {
            download("alice").await.body == WEAK.as_bytes()
        })
        .await;
        // The guide to pull policies lists these.
        client.head("/v2/app/manifests/v1").basic("bob", "secret").await.expect(200);
        let known = format!("\"{}\"", weak.digest());
        let conditional = client.get_manifest("app", "v1").header("if-none-match", &known);
        conditional.basic("bob", "secret").await.expect(304);
        client.get("/image/app/tag/v1").basic("bob", "secret").await.expect(200);
        for digest in [weak.digest(), digest_of(WEAK.as_bytes())] {
            client.get_blob("app", &digest).basic("bob", "secret").await.expect(200);
        }
    };
    shape.run(refusing(&trivy), test).await;
}

in_each_shape!(downloads, only_manifests_and_downloads_are_refused);

/// Attaches a bundle to an image, as cosign and GitHub do.
pub(crate) async fn attach(client: &Client, image: &Manifest, kind: &str, bundle: &Value) {
    const BUNDLE: &str = "application/vnd.dev.sigstore.bundle.v0.3+json";
    let (config, bundle) = (b"{}".to_vec(), bundle.to_string().into_bytes());
    for blob in [&config, &bundle] {
        let path = format!("/v2/prod/app/blobs/uploads/?digest={}", digest_of(blob));
        client.post(&path).body(blob.clone()).await.expect(201);
    }
    let manifest = Manifest::new(&json!({
        "schemaVersion": 2,
        "mediaType": media_type::MANIFEST,
        "artifactType": BUNDLE,
        "config": descriptor(media_type::EMPTY, &config),
        "layers": [descriptor(BUNDLE, &bundle)],
        "subject": image.descriptor(),
        "annotations": { "dev.sigstore.bundle.predicateType": kind },
    }));
    client.put_manifest("prod/app", &manifest.digest(), &manifest).await.expect(201);
}

async fn images_of_a_build_job_can_be_pulled(shape: Shape) {
    let (service, files) = (Sigstore::default(), tempfile::tempdir().unwrap());
    let root = files.path().join("trusted_root.json");
    fs::write(&root, service.trusted_root().to_string()).unwrap();
    let acme = "https://github.com/acme/*";
    let rules = json!({
        "anonymousPolicy": PUSHERS,
        "defaultPolicy": ["read"],
        "signedBy": [{ "issuer": GITHUB, "identity": acme, "owner": "https://github.com/acme" }],
        "provenance": [{ "source": acme }],
    });
    let settings = Settings::default()
        .set("/http/auth", json!({ "htpasswd": { "path": PASSWORDS } }))
        .set("/http/accessControl", json!({ "repositories": { "prod/**": rules } }))
        .set("/extensions", json!({ "trust": { "cosign": true, "trustedRoot": root } }));
    let test = |registry: Registry| async move {
        let client = registry.client();
        let provenance = |image: &Image, owner: &str| {
            let job = format!(
                "https://github.com/{owner}/app/.github/workflows/release.yml@refs/heads/main"
            );
            let kind = "https://slsa.dev/provenance/v1";
            let statement = json!({
                "_type": "https://in-toto.io/Statement/v1",
                "subject": [{ "name": "app", "digest": { "sha256": image.digest().trim_start_matches("sha256:") } }],
                "predicateType": kind,
                "predicate": {
                    "buildDefinition": { "externalParameters": { "workflow": { "repository": format!("https://github.com/{owner}/app") } } },
                    "runDetails": { "builder": { "id": job } },
                },
            });
            (kind, service.bundle(Signer::new(GITHUB, &job), &statement))
        };
        let images: BTreeMap<&str, Image> =
            BTreeMap::from([("acme", Image::small(1)), ("stranger", Image::small(2))]);
        for (owner, image) in &images {
            client.push_image("prod/app", owner, image).await;
            pull(&client, "prod/app", owner).await.expect_error(403, "DENIED");
            let (kind, bundle) = provenance(image, owner);
            attach(&client, &image.manifest, kind, &bundle).await;
        }
        pull(&client, "prod/app", "acme").await.expect(200);
        pull(&client, "prod/app", "stranger").await.expect_error(403, "DENIED");
        let checked = registry.run("rules check", &["prod/app:acme", "--json"]);
        let rules: Value = serde_json::from_str(&checked.stdout).expect("JSON");
        assert_eq!(
            (checked.code, &rules[0]["rule"], &rules[1]["rule"], &rules[1]["refused"]),
            (Some(0), &json!("signature"), &json!("provenance"), &json!(false))
        );
        assert!(rules[1]["reason"].as_str().unwrap().contains("https://github.com/acme/app"));
    };
    shape.run(settings, test).await;
}

in_each_shape!(build_jobs, images_of_a_build_job_can_be_pulled);

async fn refusals_explain_keyless_signatures(shape: Shape) {
    const SIGNED: &str = "https://sigstore.dev/cosign/sign/v1";
    const WORKFLOW: &str = "https://github.com/acme/ci/.github/workflows/build.yml@refs/tags/v1";
    let (service, files) = (Sigstore::default(), tempfile::tempdir().unwrap());
    let root = files.path().join("trusted_root.json");
    fs::write(&root, service.trusted_root().to_string()).unwrap();
    let signer = json!({ "issuer": GITHUB, "identity": "https://github.com/acme/*", "owner": "https://github.com/acme" });
    let rules =
        json!({ "anonymousPolicy": PUSHERS, "defaultPolicy": ["read"], "signedBy": [signer] });
    let settings = Settings::default()
        .set("/http/auth", json!({ "htpasswd": { "path": PASSWORDS } }))
        .set("/http/accessControl", json!({ "repositories": { "prod/**": rules } }))
        .set("/extensions", json!({ "trust": { "cosign": true, "trustedRoot": root } }));
    let test = |registry: Registry| async move {
        let client = registry.client();
        for (owner, image) in [("acme", Image::small(1)), ("stranger", Image::small(2))] {
            client.push_image("prod/app", owner, &image).await;
            let statement = json!({
                "_type": "https://in-toto.io/Statement/v1",
                "subject": [{ "digest": { "sha256": image.digest().trim_start_matches("sha256:") } }],
                "predicateType": SIGNED,
            });
            let caller = format!("https://github.com/{owner}/app");
            let job = Signer::new(GITHUB, WORKFLOW).called_by(&caller);
            attach(&client, &image.manifest, SIGNED, &service.bundle(job, &statement)).await;
        }
        let is_refused = async |tag: &str, reason: &str| {
            let pulled = pull(&client, "prod/app", tag).await;
            pulled.status == 403 && String::from_utf8_lossy(&pulled.body).contains(reason)
        };
        pull(&client, "prod/app", "acme").await.expect(200);
        assert!(is_refused("stranger", "https://github.com/stranger/app").await);

        fs::write(&root, "{").unwrap();
        let warning = "cannot reload the Sigstore trusted root";
        wait::until("the broken file is logged", async || registry.logs().contains(warning)).await;
        pull(&client, "prod/app", "acme").await.expect(200);

        fs::write(&root, Sigstore::default().trusted_root().to_string()).unwrap();
        wait::until("the CA is distrusted", async || is_refused("acme", "unknown CA").await).await;

        fs::write(&root, service.trusted_root().to_string()).unwrap();
        wait::until("the CA is trusted again", async || {
            pull(&client, "prod/app", "acme").await.status == 200
        })
        .await;
    };
    shape.run(settings, test).await;
}

in_each_shape!(keyless_refusals, refusals_explain_keyless_signatures);
