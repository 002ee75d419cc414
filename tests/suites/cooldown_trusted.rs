//! New images of another registry come sooner if a trusted signer vouches for them, or only then.

use std::fs;

use serde_json::{Value, json};
use zot_services::sigstore::{Signer, Sigstore};
use zot_tests::{
    Client, Image, Manifest, Registry, Sandbox,
    content::{descriptor, media_type},
    in_each_shape,
    shapes::{Settings, Shape},
    wait,
};

use crate::pull_rules::attach;

const GITHUB: &str = "https://token.actions.githubusercontent.com";
const SIGNED: &str = "https://sigstore.dev/cosign/sign/v1";

/// Publishes images as `prod/app`.
struct Publisher {
    registry: Sandbox,
    sigstore: Sigstore,
}

fn statement(subject: &Manifest, kind: &str, predicate: &Value) -> Value {
    json!({
        "_type": "https://in-toto.io/Statement/v1",
        "subject": [{"name": "app", "digest": {"sha256": subject.digest().trim_start_matches("sha256:")}}],
        "predicateType": kind,
        "predicate": predicate,
    })
}

impl Publisher {
    /// Pushes an index as BuildKit does, with provenance that names the repository of `source`. A
    /// reusable workflow of acme signs it, called by a repository of `signer`.
    async fn publish(&self, tag: &str, seed: u64, signer: &str, source: &str) -> Manifest {
        let (client, image) = (self.registry.client(), Image::small(seed));
        client.push_image("prod/app", &image.digest(), &image).await;
        let uri = format!("https://github.com/{source}/app.git");
        let built = json!({"invocation": {"configSource": {"uri": uri}}});
        let built = statement(&image.manifest, "https://slsa.dev/provenance/v0.2", &built);
        let built = built.to_string().into_bytes();
        client.push_blob("prod/app", &built).await;
        let attestation = Manifest::new(&json!({
            "schemaVersion": 2,
            "mediaType": media_type::MANIFEST,
            "config": descriptor(media_type::CONFIG, &image.config),
            "layers": [descriptor("application/vnd.in-toto+json", &built)],
        }));
        client.put_manifest("prod/app", &attestation.digest(), &attestation).await.expect(201);
        let mut entry = attestation.descriptor();
        entry["annotations"] = json!({
            "vnd.docker.reference.type": "attestation-manifest",
            "vnd.docker.reference.digest": image.digest(),
        });
        let index = Manifest::index(&[image.manifest.descriptor(), entry]);
        client.put_manifest("prod/app", tag, &index).await.expect(201);
        let caller = format!("https://github.com/{signer}/app");
        let job = "https://github.com/acme/workflows/.github/workflows/release.yml@refs/tags/v1";
        let signer = Signer::new(GITHUB, job).called_by(&caller);
        let bundle = self.sigstore.bundle(signer, &statement(&index, SIGNED, &json!({})));
        attach(&client, &index, SIGNED, &bundle).await;
        index
    }
}

/// Waits until clients get an image under a tag, with a warning if a newer one `waits`.
async fn is_served(client: &Client, repository: &str, image: &Manifest, waits: bool) {
    wait::until("the image is served", async || {
        let pulled = client.get_manifest(repository, "v1").await.expect(200);
        assert!(!waits || pulled.body == image.bytes, "a new image was served");
        pulled.body == image.bytes && pulled.headers.contains_key("warning") == waits
    })
    .await;
}

async fn signatures_decide_when_new_images_come(shape: Shape) {
    let publisher = Publisher { registry: Sandbox::start().await, sigstore: Sigstore::default() };
    let files = tempfile::tempdir().unwrap();
    let root = files.path().join("trusted_root.json");
    fs::write(&root, Sigstore::default().trusted_root().to_string()).unwrap();
    let acme = "https://github.com/acme/*";
    let signed_by = json!([{"issuer": GITHUB, "identity": acme}]);
    let of_owner =
        json!([{"issuer": GITHUB, "identity": acme, "owner": "https://github.com/acme"}]);
    let sooner = json!({"signedBy": of_owner, "cooldown": "0s"});
    let only = json!({"signedBy": signed_by, "provenance": [{"source": acme}], "only": true, "cooldown": "0s"});
    let entry = |destination: &str, cooldown: &str, trusted: Value| json!({"prefix": "**", "destination": destination, "cooldown": cooldown, "cooldownTrusted": trusted});
    let content = [entry("/sooner", "72h", sooner), entry("/only", "1ms", only)];
    let there = json!({"urls": [publisher.registry.url()], "onDemand": true, "listUpstreamTags": false, "content": content});
    let extensions =
        json!({"sync": {"registries": [there]}, "trust": {"cosign": true, "trustedRoot": root}});
    let test = |registry: Registry| async move {
        let (client, sooner, only) = (registry.client(), "sooner/prod/app", "only/prod/app");
        let first = publisher.publish("v1", 1, "acme", "acme").await;
        let second = publisher.publish("v2", 2, "stranger", "acme").await;
        client.get_manifest(only, "v1").await.expect_error(403, "DENIED");
        wait::until("the log names the CA", async || registry.logs().contains("unknown CA")).await;
        fs::write(&root, publisher.sigstore.trusted_root().to_string()).unwrap();
        wait::until("the trusted root is reloaded", async || {
            client.get_manifest(only, "v1").await.status == 200
        })
        .await;
        is_served(&client, sooner, &first, false).await;
        is_served(&client, only, &first, false).await;
        // New tags have no former image.
        client.get_manifest(sooner, "v2").await.expect(200);
        client.get_manifest(only, "v2").await.expect_error(403, "DENIED");

        let of_stranger = publisher.publish("v1", 3, "stranger", "acme").await;
        is_served(&client, sooner, &first, true).await;
        is_served(&client, only, &first, true).await;
        for refused in [second.digest(), of_stranger.digest(), Image::small(3).digest()] {
            let error = client.get_manifest(only, &refused).await.expect_error(403, "DENIED");
            assert!(error.json()["errors"][0]["detail"]["until"].is_null());
        }

        let of_fork = publisher.publish("v1", 4, "acme", "fork").await;
        is_served(&client, sooner, &of_fork, false).await;
        let logged = format!(
            "only/prod/app:v1 has a new image at {}, {}",
            publisher.registry.address(),
            of_fork.digest()
        );
        wait::until("the image of the fork waits", async || {
            is_served(&client, only, &first, true).await;
            registry.logs().contains(&logged)
        })
        .await;

        let good = publisher.publish("v1", 5, "acme", "acme").await;
        is_served(&client, only, &good, false).await;
        client.get_manifest(only, &Image::small(5).digest()).await.expect(200);
    };
    let settings = Settings::default().set("/extensions", extensions);
    shape.run(settings, test).await;
}

in_each_shape!(signatures_decide, signatures_decide_when_new_images_come);
