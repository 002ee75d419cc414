//! Cached private images stay private where the `clientCredentials` entry is missing: behind another
//! gateway, after a rebuild or a restore, in archives and at replication targets.

use std::fs;

use serde_json::json;
use zot_tests::{Cluster, Image, PASSWORDS, Sandbox, cluster::Services, digest_of, wait};

use super::private_upstreams::{search, sync, upstream};

const SYNC: &str = "/extensions/sync";
const EXPOSED: &str = "cached private images would become readable";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_refuse_a_gateway_without_the_entry() {
    let (image, reason) = (Image::small(1), "which was not asked");
    let upstream = upstream(&image).await;
    let extensions = json!({"sync": sync(&upstream, "1h"), "search": {}, "ui": {}});
    let builder = Cluster::builder().sized(2, 1).tolerate_errors(reason);
    let mut cluster = builder.set("/extensions", extensions).prepare();
    cluster.gateway(1).set(SYNC, json!({"enable": false}));
    cluster.start().await;
    let [checking, other] = [0, 1].map(|number| cluster.gateways()[number].client());
    checking.get_manifest("team/app", "v1").basic("alice", "secret").await.expect(200);
    wait::until("the image is stored", async || cluster.logs().contains("from an upstream")).await;
    for name in ["own", "unlike"] {
        other.push_image(name, "v1", &Image::small(2)).await;
    }

    let (digest, layer) = (image.digest(), digest_of(&image.layers[0]));
    for path in [
        "manifests/v1",
        &format!("manifests/{digest}"),
        &format!("blobs/{layer}"),
        &format!("referrers/{digest}"),
        "tags/list",
    ] {
        let path = format!("/v2/team/app/{path}");
        checking.get(&path).basic("alice", "secret").await.expect(200);
        other.get(&path).await.expect(503);
        other.head(&path).basic("alice", "secret").await.expect(503);
    }
    wait::until("the log says why", async || cluster.logs().contains(reason)).await;
    other.put_manifest("team/app", "v1", &image.manifest).await.expect(503);
    for from in ["&from=team/app", ""] {
        other.post(&format!("/v2/own/blobs/uploads/?mount={layer}{from}")).await.expect(202);
    }
    assert_eq!(other.catalog().await, ["own", "unlike"]);
    let page = other.get("/v2/_catalog?n=1&last=own").await.expect(200);
    assert_eq!(page.list("repositories"), ["unlike"]);
    wait::until("the search is current", async || search(&other).await.contains("unlike")).await;
    assert!(!search(&other).await.contains("team"));
    other.get("/image/team%2Fapp").await.expect(404);
}

async fn expect_refused_start(registry: &mut Sandbox) {
    registry.set(SYNC, json!({"enable": false}));
    registry.spawn();
    assert!(registry.ready_or_ended().await.is_some_and(|status| !status.success()));
    assert!(registry.logs().text().contains("`team/app` from 127.0.0.1"));
}

/// Exports everything, which is the one public repository, and fails to export the private one.
#[track_caller]
fn expect_no_export(registry: &Sandbox) {
    let all = registry.run_with("export", &["--dry-run"]);
    assert!(
        all.stdout.contains("of 1 repository") && all.stderr.contains("never exported"),
        "{all:?}"
    );
    let named = registry.run_with("export", &["team/app:v1", "--dry-run"]);
    assert_eq!(named.code, Some(1), "{named:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_mark_follows_the_images_or_they_stay() {
    let image = Image::small(1);
    let (upstream, target) = tokio::join!(upstream(&image), Sandbox::start());
    let private = sync(&upstream, "1h");
    let mut cache =
        Sandbox::builder().tolerate_errors(EXPOSED).set(SYNC, private.clone()).start().await;
    cache.client().get_manifest("team/app", "v1").basic("alice", "secret").await.expect(200);
    wait::until("the image is stored", async || cache.logs().text().contains("from an upstream"))
        .await;
    cache.client().push_image("unlike", "v1", &Image::small(2)).await;
    expect_no_export(&cache);
    assert!(cache.terminate().await.success());
    expect_no_export(&cache);

    fs::remove_file(cache.root().join("_zot/metadata.redb")).unwrap();
    expect_refused_start(&mut cache).await;
    assert!(cache.run_with("export", &["--dry-run"]).stderr.contains(EXPOSED));

    // The rebuilt rows no longer say that these images are copies.
    cache.set(SYNC, private.clone());
    cache.set("/extensions/replication/targets", json!([{"name": "plain", "url": target.url()}]));
    cache.restart().await;
    let there = target.client();
    wait::until("the target is compared", async || !there.catalog().await.is_empty()).await;

    let backups = tempfile::tempdir().unwrap();
    let backups = [backups.path().to_str().unwrap()];
    assert_eq!(cache.run_with("backup", &backups).code, Some(0));
    let mut restored = Sandbox::builder().tolerate_errors(EXPOSED).start().await;
    let refused = restored.run_with("restore", &backups);
    assert!(
        refused.code == Some(1) && refused.stdout.contains("`clientCredentials` entry"),
        "{refused:?}"
    );
    assert_eq!(restored.client().catalog().await, ["unlike"]);
    restored.set(SYNC, private);
    restored.restart().await;
    assert_eq!(restored.run_with("restore", &backups).code, Some(0));
    restored.client().get_manifest("team/app", "v1").await.expect(401);
    assert!(restored.terminate().await.success());
    expect_refused_start(&mut restored).await;
    assert_eq!(there.catalog().await, ["unlike"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn half_a_reload_and_a_project_expose_nothing_and_verify_reads_the_marks() {
    let (image, failed) = (Image::small(1), "could not apply the new authentication");
    let (upstream, services) = tokio::join!(upstream(&image), Services::shared());
    let all = json!(["read", "create", "update", "delete"]);
    let admin = json!({"users": ["root"], "actions": all});
    let rules =
        json!({"adminPolicy": admin, "repositories": {"team/**": {"anonymousPolicy": all}}});
    let mut cache = Sandbox::builder()
        .shared(&services.endpoints())
        .set("/http/auth/htpasswd/path", PASSWORDS)
        .set("/http/accessControl", rules)
        .set("/projects", json!({"enable": true, "static": [{"name": "team"}]}))
        .tolerate_errors(failed)
        .tolerate_errors("which was not asked")
        .start()
        .await;
    let client = cache.client();
    client.push_image("team/own", "v1", &Image::small(2)).await;

    // The node applies the file and copies an image, while the gateway cannot apply it.
    let private = json!({"registries": [{
        "urls": [upstream.url()], "onDemand": true, "clientCredentials": true,
        "username": "alice", "password": "secret", "content": [{"prefix": "team/app"}],
    }]});
    let downloads = tempfile::tempdir().unwrap();
    cache.set(SYNC, private);
    cache.set("/extensions/sync/downloadDir", json!(downloads.path()));
    cache.set("/http/auth/htpasswd/path", "/absent");
    assert_eq!(cache.run("verify").code, Some(1));
    for line in [failed, "applied the new upstreams"] {
        wait::until_logged(line, || cache.logs()).await;
    }
    assert_eq!(cache.run_with("sync now", &["team/app:v1"]).code, Some(0));
    client.get_manifest("team/app", &image.digest()).await.expect(503);
    let preview = client.post("/zot/api/v1/projects/team/retention/preview");
    let preview = preview.basic("root", "secret").await.expect(200).text();
    assert!(preview.contains("team/own") && !preview.contains("team/app"), "{preview}");

    assert!(!cache.run("verify").stderr.contains(EXPOSED));
    cache.set(SYNC, json!({"enable": false}));
    assert!(cache.run("verify").stderr.contains(EXPOSED));
}
