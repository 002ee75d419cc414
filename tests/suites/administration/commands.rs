//! Each command reports on the whole registry, whichever node has a repository.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use zot_tests::{
    Client, Image, Registry, Sandbox, closed_gc_window, in_each_shape,
    shapes::{Settings, Shape},
    wait,
};

use super::{Laptop, ROOT, column, lines, matrix::TABLE, settings};
use crate::{
    project_api::described::DescribedApi,
    scans::{Trivy, WEAK, image},
};

/// Enough repositories to be on several nodes.
const APPS: [&str; 6] = ["app/a", "app/b", "app/c", "app/d", "app/e", "app/f"];

/// `other` is both the upstream and the replication target.
fn with_all_features(settings: Settings, other: &Sandbox, trivy: &Trivy) -> Settings {
    let content = json!([{"prefix": "team/**", "destination": "/mirror", "stripPrefix": true}]);
    let upstream = json!({"urls": [other.url()], "pollInterval": "1h", "content": content});
    let target = json!({"name": "copy", "url": other.url(), "destination": "copy", "repositories": ["app/**"]});
    let production =
        json!({"anonymousPolicy": ["read", "create"], "vulnerabilities": {"refuseFrom": "high"}});
    settings
        .set("/http/accessControl/repositories/prod~1**", production)
        .set("/storage/gcDelay", "2s")
        .set("/storage/gcTimeWindow", closed_gc_window())
        .set("/extensions/sync/registries", json!([upstream]))
        .set("/extensions/replication/targets", json!([target]))
        .set(
            "/extensions/search/cve/program",
            trivy.extensions()["search"]["cve"]["program"].clone(),
        )
}

/// Runs all commands but those that change a cluster's members, and then `more`.
async fn run_commands(shape: Shape, settings: Settings, more: impl FnOnce(&Laptop)) {
    let other = Sandbox::start().await;
    let trivy = Trivy::install();
    let registry = shape.start(with_all_features(settings, &other, &trivy)).await;
    let laptop = Laptop::new(registry.url());
    let client = registry.client();
    client.push_image("prod/app", "old", &image(1, WEAK)).await;
    for (seed, name) in (10..).zip(APPS) {
        client.push_image(name, "v1", &Image::small(seed)).await;
    }
    assert_eq!(of_apps(&laptop.json("scrub"), "imageName"), APPS);
    assert_eq!(of_apps(&laptop.json("retention plan"), "repository"), APPS);
    assert_eq!(column(&laptop.json("retention plan app/b"), "repository"), ["app/b"]);
    assert_eq!(laptop.json("retention confirm"), json!([]));

    check_replication(&laptop, &other.client()).await;
    check_sync(&laptop, &other.client(), &client).await;
    check_pull_policies(&laptop).await;
    for name in APPS {
        client.delete(&format!("/v2/{name}/manifests/v1")).await.expect(202);
    }
    check_description(&registry).await;
    check_tags(&laptop, &client).await;
    check_garbage(&laptop, &client).await;
    if shape == Shape::Cluster {
        let members = laptop.json("cluster status")["view"]["members"].take();
        assert_eq!(column(&members, "state"), ["up"; 3]);
    } else {
        laptop.fails("cluster status", "this registry is not a cluster");
    }
    more(&laptop);
}

/// Returns the names of [`APPS`] in a result, as often as it has them.
fn of_apps(result: &Value, key: &str) -> Vec<String> {
    column(result, key).into_iter().filter(|name| name.starts_with("app/")).collect()
}

async fn check_replication(laptop: &Laptop, target: &Client) {
    for name in APPS {
        let copy = format!("copy/{name}");
        wait::until("the target has it", async || target.tags_so_far(&copy).await == ["v1"]).await;
    }
    wait::until("no change waits", async || {
        let status = laptop.json("replication status");
        let sites = column(&status, "kind").into_iter().filter(|kind| kind == "site");
        assert_eq!(sites.count(), 1, "{status}");
        status[0]["waiting"] == 0 && of_apps(&status, "name") == APPS
    })
    .await;
}

async fn check_sync(laptop: &Laptop, upstream: &Client, client: &Client) {
    let mirrored = ["mirror/a", "mirror/b", "mirror/c", "mirror/d"];
    let image = Image::small(2);
    for name in mirrored {
        upstream.push_image(&name.replace("mirror", "team"), "v1", &image).await;
    }
    let mut synced = column(&laptop.json("sync now"), "image");
    synced.sort();
    assert_eq!(synced, mirrored);
    let status = laptop.json("sync status");
    assert_eq!(column(&status, "repository"), mirrored);
    for (index, name) in mirrored.into_iter().enumerate() {
        assert!(status[index]["copied_unix_ms"].is_u64(), "{status}");
        assert_eq!(client.tags(name).await, ["v1"]);
    }
    let named = ["mirror/a:v1", "mirror/b:v1", "mirror/c:v1"];
    assert_eq!(column(&laptop.json(&format!("sync now {}", named.join(" "))), "image"), named);
    let accepted = laptop.run(&format!("sync now --accept mirror/a@{}", image.digest()));
    assert_eq!(accepted.code, Some(0), "{accepted:?}");
    assert!(accepted.stderr.contains("of mirror/a is released from cooldown"), "{accepted:?}");
}

async fn check_pull_policies(laptop: &Laptop) {
    // The scan after the push may still be running.
    wait::until("the image is scanned", async || {
        let scanned = laptop.run("scan prod/app:old");
        scanned.code == Some(0) && scanned.stdout.contains("CVE-2026-1")
    })
    .await;
    let checked = laptop.run("rules check prod/app:old");
    let is_refused = checked.stdout.contains("vulnerabilities  refused");
    assert!(checked.code == Some(1) && is_refused, "{checked:?}");
    assert_eq!(laptop.json("rules refused"), json!([]), "nobody has pulled it");
}

/// Validates real results against the OpenAPI description.
async fn check_description(registry: &Registry) {
    let api = DescribedApi::of(registry.client()).await;
    for (request, body, _) in TABLE.iter().filter(|(.., needs)| *needs == "read") {
        if request.contains("cluster") && registry.shape() == Shape::AllInOne {
            continue;
        }
        let body: Value = serde_json::from_str(body).unwrap_or_default();
        let lines = lines(&api.send(ROOT, request, &body).await.expect(200));
        assert_eq!(lines.last(), Some(&json!({"done": {}})), "{request}: {lines:?}");
        let has_items = lines.iter().any(|line| line["item"].is_object());
        assert!(has_items || request.ends_with("refused"), "{request}: {lines:?}");
    }
}

/// Restores the tags of the first two repositories.
async fn check_tags(laptop: &Laptop, client: &Client) {
    for (seed, name) in (10..).zip(APPS) {
        let history = laptop.json(&format!("tags history {name}"));
        assert_eq!(column(&history, "digest"), [Image::small(seed).digest()]);
    }
    assert_eq!(
        laptop.json("tags restore app/a:v1"),
        json!([{"digest": Image::small(10).digest()}])
    );
    assert_eq!(laptop.json("tags restore app/b")[0]["tags"], 1);
    assert_eq!(laptop.json("tags restore --removed-since 1h"), json!([]), "retention removed none");
    for name in &APPS[..2] {
        client.get_manifest(name, "v1").await.expect(200);
    }
}

/// Collects the images of the other repositories.
async fn check_garbage(laptop: &Laptop, client: &Client) {
    let deleted: BTreeSet<String> = APPS[2..].iter().copied().map(str::to_owned).collect();
    let planned = BTreeSet::from_iter(of_apps(&laptop.json("gc run --dry-run"), "repository"));
    assert_eq!(planned, deleted);
    let mut collected = BTreeSet::new();
    wait::until("the deleted images are old enough", async || {
        collected.extend(of_apps(&laptop.json("gc run"), "repository"));
        collected == deleted
    })
    .await;
    for name in &APPS[..2] {
        client.get_manifest(name, "v1").await.expect(200);
    }
}

async fn commands_report_on_the_whole_registry(shape: Shape) {
    run_commands(shape, settings(), |_| {}).await;
}
in_each_shape!(whole_registry, commands_report_on_the_whole_registry);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, PostgreSQL and Redis"]
async fn with_shared_storage_everything_is_reported_once_and_nodes_can_be_drained() {
    let drain = |laptop: &Laptop| {
        assert_eq!(laptop.json("cluster drain node-1"), json!({"node": "node-1"}));
        assert_eq!(laptop.json("cluster undrain node-1"), json!({"node": "node-1"}));
    };
    let downloads = tempfile::tempdir().unwrap();
    let settings = settings().shared().set("/extensions/sync/downloadDir", json!(downloads.path()));
    run_commands(Shape::Cluster, settings, drain).await;
}
