//! The responses that scripts for Distribution rely on: `distribution` in `http.compat`, and its
//! pull-through cache.

use std::fs;

use serde_json::{Value, json};
use zot_services::{
    Webhook, port,
    token_service::{READER, TokenService},
};
use zot_tests::{
    Client, Image, Manifest, Sandbox, content, digest_of, in_each_shape,
    shapes::{Settings, Shape},
    wait,
};

fn compat() -> Value {
    json!(["docker2s2", "distribution"])
}

/// Pushes an index of two images, each with a layer of 50,000 bytes.
async fn push_index(client: &Client, tag: &str, seed: u64) -> (Manifest, [Image; 2]) {
    let images =
        [seed, seed + 1].map(|it| Image::with_layers(it, vec![content::bytes(it, 50_000)]));
    for image in &images {
        client.push_image("app", &image.digest(), image).await;
    }
    let index = Manifest::index(&images.each_ref().map(|image| image.manifest.descriptor()));
    client.put_manifest("app", tag, &index).await.expect(201);
    (index, images)
}

/// The paths of the first image's manifest, and of the second one's layer.
fn parts([first, second]: &[Image; 2]) -> [String; 2] {
    [
        format!("/v2/app/manifests/{}", first.digest()),
        format!("/v2/app/blobs/{}", digest_of(&second.layers[0])),
    ]
}

in_each_shape!(requests_get_the_responses_of_distribution, responses);

async fn responses(shape: Shape) {
    let hook = Webhook::start(port::free());
    let address = format!("http://127.0.0.1:{}", hook.port());
    let sink = json!({"type": "http", "address": address, "format": "distribution", "ignoreActions": ["pull", "push"]});
    let rules = json!([{"tags": ["release"]}, {"tags": ["build"], "preventDelete": false}]);
    let settings = Settings::default()
        .set("/http/compat", compat())
        .set("/storage/immutableTags", rules)
        .set("/extensions/events", json!({"enable": true, "sinks": [sink]}));
    let registry = shape.start(settings).await;
    let client = registry.client();

    for (tag, seed) in [("release", 10), ("build", 20)] {
        for part in parts(&push_index(&client, tag, seed).await.1) {
            let refused = client.delete(&part).await.expect_error(403, "DENIED");
            assert!(refused.text().contains(&format!("app:{tag} is immutable")), "{part}");
            client.get(&part).await.expect(200);
        }
    }
    let (index, images) = push_index(&client, "v1", 30).await;
    for part in parts(&images) {
        client.delete(&part).await.expect(202);
        client.get(&part).await.expect(404);
    }
    let manifest = format!("/v2/app/manifests/{}", index.digest());
    assert_eq!(
        client.delete(&format!("/{manifest}")).await.expect(308).header("location"),
        manifest
    );
    client.delete(&manifest).await.expect(202);
    let is_reported = |target: Value| {
        hook.received().iter().any(|received| received.body["events"][0]["target"] == target)
    };
    wait::until("the manifest and its tag are reported", async || {
        is_reported(json!({"repository": "app", "digest": index.digest()}))
            && is_reported(json!({"repository": "app", "tag": "v1"}))
    })
    .await;

    let redirect = client.get("/v2//app/tags/list/?n=1").await.expect(301);
    assert_eq!(redirect.header("location"), "/v2/app/tags/list?n=1");
    client.get_manifest("absent", "v1").await.expect_error(404, "MANIFEST_UNKNOWN");
    client.get_blob("absent", &index.digest()).await.expect_error(404, "BLOB_UNKNOWN");
    client.get("/v2/absent/tags/list").await.expect_error(404, "NAME_UNKNOWN");
}

#[tokio::test]
async fn deleted_parts_free_their_space_and_stay_deleted() {
    let builder = Sandbox::builder().set("/http/compat", compat());
    let quotas = json!([{"repositories": "**", "size": 120_000}]);
    let mut zot = builder.set("/storage/quotas", quotas).start().await;
    let client = zot.client();
    wait::until_logged("counted the content of the repositories of a quota", || zot.logs()).await;
    let (index, images) = push_index(&client, "v1", 1).await;
    let more = content::bytes(3, 50_000);
    let upload = format!("/v2/app/blobs/uploads/?digest={}", digest_of(&more));
    client.post(&upload).body(more.clone()).await.expect(403);
    for part in parts(&images) {
        client.delete(&part).await.expect(202);
    }
    client.post(&upload).body(more).await.expect(201);
    // The tag can no longer be pulled. A deleted platform only leaves a sparse index.
    let scrub = zot.run("scrub");
    let layer = digest_of(&images[1].layers[0]);
    let hex = &layer["sha256:".len()..];
    let rows: Vec<&str> = scrub.stdout.lines().skip(1).flat_map(str::split_whitespace).collect();
    assert_eq!(rows.join(" "), format!("app v1 affected {hex} blob not found"), "{scrub:?}");
    assert_eq!(scrub.code, Some(1));
    let destination = zot.directory().join("backup");
    fs::create_dir(&destination).unwrap();
    let backup = zot.run_with("backup", &[destination.to_str().unwrap()]);
    assert!(format!("{backup:?}").contains("the repository does not have it"), "{backup:?}");

    assert!(zot.terminate().await.success());
    fs::remove_file(zot.root().join("_zot/metadata.redb")).unwrap();
    zot.restart().await;
    let client = zot.client();
    for part in parts(&images) {
        client.get(&part).await.expect(404);
    }
    client.get_manifest("app", "v1").await.expect(200);
    for digest in [images[1].digest(), index.digest()] {
        client.delete(&format!("/v2/app/manifests/{digest}")).await.expect(202);
    }
    zot.set("/storage/gcDelay", "1ms");
    zot.restart().await;
    let file = zot.root().join(format!("_blobs/sha256/{}/{hex}", &hex[..2]));
    wait::until("all content is collected", async || {
        zot.run("gc run");
        !file.exists() && zot.client().catalog().await.is_empty()
    })
    .await;
}

in_each_shape!(an_untrusted_token_service_is_named_to_the_client, untrusted_token_service);

async fn untrusted_token_service(shape: Shape) {
    let (mut upstream, tokens) = (Sandbox::start().await, TokenService::start());
    upstream.client().push_image("team/app", "v1", &Image::small(1)).await;
    let mut bearer = tokens.section();
    let realm = bearer["realm"].as_str().unwrap().replace("127.0.0.1", "localhost");
    let host = realm.split('/').nth(2).unwrap();
    bearer["realm"] = json!(realm);
    upstream.set("/http/auth", json!({"bearer": bearer}));
    upstream.restart().await;
    let (username, password) = READER;
    let entry = json!({"urls": [upstream.url()], "onDemand": true, "username": username, "password": password});
    let settings = Settings::default().set("/extensions/sync", json!({"registries": [entry]}));
    let registry = shape.start(settings).await;
    let refused =
        registry.client().get_manifest("team/app", "v1").await.expect_error(403, "DENIED");
    let advice = format!("add `{host}` to `trustedTokenHosts`");
    assert!(refused.text().contains(&advice), "{}", refused.text());
}
