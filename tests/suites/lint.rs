//! `extensions.lint`: images need certain annotations.

use serde_json::json;
use zot_services::{Webhook, port};
use zot_tests::{Client, Image, Manifest, Sandbox, content::media_type, in_both_shapes, wait};

/// An image with annotations in its manifest, and labels in its config.
fn image(annotations: &[&str], labels: &[&str]) -> Image {
    let mut image = Image::small(1);
    let pairs = |names: &[&str]| {
        names.iter().map(|name| ((*name).to_owned(), json!(""))).collect::<serde_json::Map<_, _>>()
    };
    let mut config: serde_json::Value = serde_json::from_slice(&image.config).unwrap();
    config["config"] = json!({ "Labels": pairs(labels) });
    image.config = config.to_string().into_bytes();
    let mut manifest: serde_json::Value = serde_json::from_slice(&image.manifest.bytes).unwrap();
    let described = zot_tests::content::descriptor(
        manifest["config"]["mediaType"].as_str().unwrap(),
        &image.config,
    );
    manifest["config"] = described;
    manifest["annotations"] = pairs(annotations).into();
    image.manifest = Manifest::new(&manifest);
    image
}

/// The same image as skopeo and podman convert it to Docker's format, which has no annotations.
fn in_dockers_format(image: Image) -> Image {
    let mut image = retyped(image, media_type::DOCKER_CONFIG, media_type::DOCKER_LAYER);
    let mut manifest: serde_json::Value = serde_json::from_slice(&image.manifest.bytes).unwrap();
    manifest["mediaType"] = media_type::DOCKER_MANIFEST.into();
    manifest.as_object_mut().unwrap().remove("annotations");
    image.manifest = Manifest::new(&manifest);
    image
}

/// The same image with other types of its config and its layer.
fn retyped(mut image: Image, config: &str, layer: &str) -> Image {
    let mut manifest: serde_json::Value = serde_json::from_slice(&image.manifest.bytes).unwrap();
    manifest["config"]["mediaType"] = config.into();
    manifest["layers"][0]["mediaType"] = layer.into();
    image.manifest = Manifest::new(&manifest);
    image
}

async fn push_blobs(client: &Client, image: &Image) {
    for blob in image.blobs() {
        client.push_blob("app", blob).await;
    }
}

in_both_shapes!(
    shared: images_without_the_annotations_are_refused,
    |settings| settings
        .set(
            "/extensions/lint",
            json!({ "enable": true, "mandatoryAnnotations": ["vendor", "team"] })
        )
        .shared(),
    |registry| async move {
        let client = registry.client();
        for image in [
            image(&["vendor", "team", "more"], &[]),
            image(&["vendor"], &["team"]),
            image(&[], &["vendor", "team"]),
        ] {
            client.push_image("app", "good", &image).await;
        }
        let wrong = image(&["vendor"], &[]);
        push_blobs(&client, &wrong).await;
        let refused = client
            .put_manifest("app", "wrong", &wrong.manifest)
            .await
            .expect_error(400, "MANIFEST_INVALID");
        let error = &refused.json()["errors"][0];
        assert!(error["message"].as_str().unwrap().ends_with("requires: team"), "{error}");
        assert!(
            error["detail"]["missingAnnotations"]
                .as_str()
                .unwrap()
                .ends_with("is missing the next annotations: [team]"),
            "{error}"
        );
        assert_eq!(error["detail"]["reference"], "wrong");
        client
            .put_manifest("app", &wrong.digest(), &wrong.manifest)
            .await
            .expect_error(400, "MANIFEST_INVALID");
        let converted = in_dockers_format(wrong.clone());
        client
            .put_manifest("app", "wrong", &converted.manifest)
            .await
            .expect_error(400, "MANIFEST_INVALID");
        // A digest as the tag makes no signature of an image.
        let named = format!("sha256-{}", "0".repeat(64));
        for tag in [&named, &format!("{named}.sig")] {
            client
                .put_manifest("app", tag, &wrong.manifest)
                .await
                .expect_error(400, "MANIFEST_INVALID");
        }
        assert_eq!(client.tags("app").await, ["good"]);
        client
            .push_image("app", "labelled", &in_dockers_format(image(&[], &["vendor", "team"])))
            .await;
        client.get_manifest("app", &wrong.digest()).await.expect(404);
        // What refers to an image is not one.
        let good = image(&["vendor", "team"], &[]).manifest.descriptor();
        client
            .push_image(
                "app",
                "signature",
                &Image::artifact("application/vnd.cncf.notary.signature", 3, Some(&good)),
            )
            .await;
        let signature = retyped(
            image(&[], &[]),
            media_type::CONFIG,
            "application/vnd.dev.cosign.simplesigning.v1+json",
        );
        client.push_image("app", &format!("{named}.sig"), &signature).await;
        // BuildKit adds attestations to images, and keeps its cache as an image.
        let attestation =
            retyped(image(&[], &[]), media_type::CONFIG, "application/vnd.in-toto+json");
        client.push_image("app", "attestation", &attestation).await;
        let cache =
            retyped(image(&[], &[]), "application/vnd.buildkit.cacheconfig.v0", media_type::LAYER);
        client.push_image("app", "cache", &cache).await;
    }
);

#[tokio::test]
async fn a_rejected_image_emits_a_lint_failed_event() {
    let hook = Webhook::start(port::free());
    let sinks =
        json!([{ "type": "http", "address": format!("http://127.0.0.1:{}/", hook.port()) }]);
    let extensions = json!({ "lint": { "mandatoryAnnotations": ["team"] }, "events": { "enable": true, "sinks": sinks } });
    let sandbox = Sandbox::builder().set("/extensions", extensions).start().await;
    let (client, image) = (sandbox.client(), Image::small(1));
    push_blobs(&client, &image).await;
    client.put_manifest("app", "v1", &image.manifest).await.expect(400);
    wait::until("the event came", async || !hook.received().is_empty()).await;
    let [event] = &hook.received()[..] else { panic!("one event") };
    assert_eq!(event.headers["ce-type"], "zotregistry.image.lint_failed");
    assert_eq!(
        (&event.body["reference"], &event.body["digest"]),
        (&json!("v1"), &json!(image.digest()))
    );
    assert_eq!(event.body["manifest"], String::from_utf8(image.manifest.bytes.to_vec()).unwrap());
}
