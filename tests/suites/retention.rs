//! `storage.retention`: tags that no rule keeps go, and with them what only they needed.

use std::fs;

use serde_json::{Value, json};
use tempfile::TempDir;
use zot_tests::{
    Client, Image, Manifest, Sandbox, digest_of, in_both_shapes, in_each_shape,
    shapes::{Settings, Shape},
    wait,
};

/// Collects garbage every second, with rules for the repositories below `ci/` and `base/`.
fn settings(settings: Settings) -> Settings {
    let policies = json!([
        {"repositories": ["ci/**"], "keepTags": [{"patterns": ["^v\\d"]}, {"mostRecentlyPushedCount": 2}]},
        {"repositories": ["base/**"], "keepTags": [{"mostRecentlyPulledCount": 1}]},
    ]);
    let changes = [
        ("gc", json!(true)),
        ("gcDelay", json!("3s")),
        ("gcInterval", json!("1s")),
        ("retention", json!({"policies": policies})),
    ];
    changes
        .into_iter()
        .fold(settings, |settings, (key, value)| settings.set(&format!("/storage/{key}"), value))
}

async fn has(client: &Client, repository: &str, tags: &[&str]) {
    wait::until(&format!("{repository} has {tags:?}"), async || {
        client.tags(repository).await == tags
    })
    .await;
}

in_both_shapes!(tags_that_no_rule_keeps_go_with_their_content, settings, |registry| async move {
    let client = registry.client();
    let images: Vec<Image> = (1..=5).map(Image::small).collect();
    for (image, tag) in images.iter().zip(["v1", "build-1", "build-2", "build-3", "build-4"]) {
        client.push_despite_gc("ci/app", tag, image).await;
        client.push_despite_gc("other", tag, image).await;
    }
    has(&client, "ci/app", &["build-3", "build-4", "v1"]).await;
    // Its content is collected after `gcDelay`.
    let gone = &images[1];
    let layer = digest_of(gone.blobs().last().expect("a layer"));
    // A request for the manifest by its digest would keep the image for longer.
    wait::until("the removed image is gone", async || {
        client.get_blob("ci/app", &layer).await.status == 404
    })
    .await;
    client.get_manifest("ci/app", &gone.digest()).await.expect(404);
    client.get_manifest("ci/app", &images[4].digest()).await.expect(200);
    client.get_blob("other", &layer).await.expect(200);
    assert_eq!(client.tags("other").await.len(), 5);
});

in_both_shapes!(the_tag_that_clients_pulled_last_stays, settings, |registry| async move {
    let client = registry.client();
    client.push_despite_gc("base/os", "used", &Image::small(1)).await;
    client.get_manifest("base/os", "used").await.expect(200);
    client.push_despite_gc("base/os", "newer", &Image::small(2)).await;
    has(&client, "base/os", &["used"]).await;
});

async fn each_removal_is_in_the_audit_log(shape: Shape) {
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("audit.log");
    let registry =
        shape.start(settings(Settings::default()).set("/log/audit", file.to_str().unwrap())).await;
    let client = registry.client();
    for seed in 1..=3 {
        client.push_despite_gc("ci/app", &format!("build-{seed}"), &Image::small(seed)).await;
    }
    let gone = Image::small(1);
    let expected =
        [("applied policy", gone.digest()), ("removed untagged manifest", gone.digest())]
            .into_iter();
    let expected: Vec<_> =
        expected.chain(gone.blobs().map(|blob| ("removed blob", digest_of(blob)))).collect();
    wait::until("what was removed is in the audit log", async || {
        let text = fs::read_to_string(&file).unwrap();
        expected.iter().all(|(message, digest)| {
            text.lines().any(|line| line.contains(message) && line.contains(digest))
        })
    })
    .await;
}

in_each_shape!(each_removal, each_removal_is_in_the_audit_log);

/// Returns the number of repositories whose run is held, as the metrics say.
async fn held(client: &Client) -> u64 {
    let metrics = client.get("/metrics").await.expect(200).text();
    let line = metrics.lines().find(|line| line.starts_with("zot_retention_held_repositories{"));
    line.and_then(|line| line.rsplit(' ').next()).map_or(0, |value| value.parse().unwrap())
}

/// Runs a command with `--json` and returns its result.
fn json_output(sandbox: &Sandbox, command: &str, arguments: &[&str]) -> Vec<Value> {
    let output = sandbox.run_with(command, &[arguments, &["--json"]].concat());
    assert_eq!((output.code, output.stderr.as_str()), (Some(0), ""), "{command}: {output:?}");
    serde_json::from_str(&output.stdout).unwrap()
}

/// Restarts the registry with another value for a key of `storage.retention`.
async fn restart_with(sandbox: &mut Sandbox, key: &str, value: Value) -> Client {
    assert!(sandbox.terminate().await.success());
    sandbox.set(&format!("/storage/retention/{key}"), value);
    sandbox.restart().await;
    sandbox.client()
}

#[tokio::test]
async fn what_a_shadowed_rule_would_keep_is_held_until_it_is_confirmed() {
    let rules = json!([{"mostRecentlyPushedCount": 1}, {"patterns": ["^v"]}]);
    let policies = json!([{"repositories": ["**"], "keepTags": rules}]);
    let sandbox = Sandbox::builder()
        .set("/storage/gcInterval", "1s")
        .set("/storage/retention", json!({"policies": policies, "holdFor": "0s"}))
        .set("/extensions/metrics", json!({"enable": true}))
        .start()
        .await;
    let client = sandbox.client();
    for (seed, tag) in (1..).zip(["v1", "build-1", "build-2"]) {
        client.push_image("web", tag, &Image::small(seed)).await;
    }
    wait::until_logged("keepTags[1]", || sandbox.logs()).await;
    wait::until("the other removal goes on", async || {
        client.tags("web").await == ["build-2", "v1"] && held(&client).await == 1
    })
    .await;
    let plan = sandbox.run_with("retention plan", &["web"]);
    assert!(plan.stdout.contains("web has removals that a faulty rule causes"), "{plan:?}");
    assert_eq!(json_output(&sandbox, "retention confirm", &[])[0]["tags"], 1);
    wait::until("the confirmed removal takes place", async || {
        client.tags("web").await == ["build-2"] && held(&client).await == 0
    })
    .await;
}

#[tokio::test]
async fn a_typing_error_in_a_rule_removes_nothing_and_what_a_person_confirmed_comes_back_at_once() {
    let policies = |pattern: &str| json!([{"repositories": ["apps/**"], "keepTags": [{"patterns": [pattern]}]}]);
    let builder = Sandbox::builder()
        .set("/storage/gcInterval", "1s")
        .set("/storage/retention/policies", policies("^v"));
    let mut sandbox = builder.set("/extensions/metrics", json!({"enable": true})).start().await;
    let mut tags: Vec<String> = (1..=30).map(|number| format!("v{number}")).collect();
    tags.sort();
    for (seed, tag) in (1..).zip(&tags) {
        sandbox.client().push_image("apps/web", tag, &Image::small(seed)).await;
    }
    let client = restart_with(&mut sandbox, "policies", policies("^V")).await;
    wait::until("a run is held", async || held(&client).await == 1).await;
    assert_eq!(client.tags("apps/web").await, tags);
    let warning = "zot retention confirm CONFIG apps/web";
    wait::until_logged(warning, || sandbox.logs()).await;
    assert_eq!(sandbox.logs().text().lines().filter(|line| line.contains(warning)).count(), 1);
    let plan = json_output(&sandbox, "retention plan", &["apps/web"]);
    assert!(
        plan.len() == 30 && plan.iter().all(|decided| decided["held_until_unix_ms"].is_u64()),
        "{plan:#?}"
    );

    // The command also works while the registry is stopped.
    assert!(sandbox.terminate().await.success());
    let confirmed = json_output(&sandbox, "retention confirm", &["apps/web"]);
    assert_eq!(
        confirmed,
        [json!({"repository": "apps/web", "tags": 30, "all_tags": 30, "untagged": 0})]
    );
    sandbox.restart().await;
    let client = sandbox.client();
    wait::until("the confirmed rules are applied", async || {
        client.tags("apps/web").await.is_empty()
    })
    .await;

    // A run between the push and the restore would remove the new tag by the confirmed rules.
    let client = restart_with(&mut sandbox, "dryRun", json!(true)).await;
    client.push_image("apps/web", "v7", &Image::small(99)).await;
    let restored = json_output(&sandbox, "tags restore", &["--removed-since", "1h"]);
    assert_eq!(
        (&restored[0]["repository"], &restored[0]["tags"], &restored[0]["present"]),
        (&json!("apps/web"), &json!(29), &json!(1))
    );
    let client = restart_with(&mut sandbox, "dryRun", json!(false)).await;
    wait::until("the next run leaves them alone", async || held(&client).await == 1).await;
    assert_eq!(client.tags("apps/web").await, tags);
    assert_eq!(
        client.get_manifest("apps/web", "v7").await.expect(200).header("docker-content-digest"),
        Image::small(99).digest()
    );
    client.delete("/v2/apps/web/manifests/v1").await.expect(202);
    let restored = sandbox.run_with("tags restore", &["apps/web"]);
    assert!(
        restored.code == Some(0) && restored.stdout.starts_with("apps/web: 1 tag restored"),
        "{restored:?}"
    );
}

/// Mirror tools name ordinary images by the digest of the index that they came from.
async fn images_named_by_a_digest_stay(shape: Shape) {
    let policies = json!([{"repositories": ["**"], "deleteReferrers": true, "keepTags": [{"patterns": ["."]}]}]);
    let gc = [
        ("gc", json!(true)),
        ("gcDelay", json!("3s")),
        ("gcInterval", json!("1s")),
        ("retention", json!({"policies": policies})),
    ];
    let settings = gc.into_iter().fold(Settings::default(), |settings, (key, value)| {
        settings.set(&format!("/storage/{key}"), value)
    });
    let registry = shape.start(settings).await;
    let client = registry.client();
    let named = format!("sha256-{}", "0".repeat(64));
    client.push_despite_gc("ocp/app", &named, &Image::small(1)).await;
    // The signature of an image that is gone.
    let mut signature = Image::small(2);
    let mut manifest: Value = serde_json::from_slice(&signature.manifest.bytes).unwrap();
    manifest["layers"][0]["mediaType"] = "application/vnd.dev.cosign.simplesigning.v1+json".into();
    signature.manifest = Manifest::new(&manifest);
    client.push_despite_gc("ocp/app", &format!("{named}.sig"), &signature).await;
    has(&client, "ocp/app", &[&named]).await;
}

in_each_shape!(images_named_by_a_digest, images_named_by_a_digest_stay);
