//! Images that machines use stay: in the cache, and at a registry with retention.

use serde_json::json;
use zot_services::{Fault, wrong_clock};
use zot_tests::{
    Client, Image, Sandbox, digest_of, in_each_shape,
    shapes::{Settings, Shape},
    wait,
};

use super::{APP, CONTAINERD, cache, pull, stored, upstream, upstream_behind_proxy};

/// Collects garbage every second.
fn collecting(settings: Settings) -> Settings {
    settings.set("/storage/gc", true).set("/storage/gcDelay", "3s").set("/storage/gcInterval", "1s")
}

async fn resolve(client: &Client, repository: &str, tag: &str, agent: &str) -> u16 {
    let path = format!("/v2/{repository}/manifests/{tag}");
    client.head(&path).header("user-agent", agent).await.status.as_u16()
}

async fn pinned_and_resolved_images_outlast_garbage_collection_and_an_outage(shape: Shape) {
    let (there, way, url) = upstream_behind_proxy().await;
    let registry = shape.start(collecting(cache(&[upstream(&url, json!({}))]))).await;
    let (client, [pinned, resolved, deleted, crawled]) =
        (registry.client(), [1, 2, 3, 4].map(Image::small));
    for (tag, image) in
        [("pinned", &pinned), ("resolved", &resolved), ("deleted", &deleted), ("crawled", &crawled)]
    {
        there.client().push_image("app", tag, image).await;
    }
    pull(&client, APP, &pinned.digest(), &pinned).await;
    stored(&registry, APP, &pinned).await;
    assert_eq!(resolve(&client, APP, "crawled", "RenovateBot/41").await, 200);
    assert_eq!(resolve(&client, APP, "resolved", CONTAINERD).await, 200);
    stored(&registry, APP, &resolved).await;
    pull(&client, APP, "deleted", &deleted).await;
    stored(&registry, APP, &deleted).await;
    client
        .delete(&format!("/v2/{APP}/manifests/deleted"))
        .basic("alice", "secret")
        .await
        .expect(202);
    // The pinned image has been without a tag for longer.
    wait::until("the deleted image is collected", async || {
        let is_removal = |line: &str| {
            line.contains("removed untagged manifest") && line.contains(&deleted.digest())
        };
        registry.logs().lines().any(is_removal)
    })
    .await;

    way.set(Fault::Cut);
    pull(&client, APP, &pinned.digest(), &pinned).await;
    assert_eq!(resolve(&client, APP, "resolved", CONTAINERD).await, 200);
    pull(&client, APP, &resolved.digest(), &resolved).await;
    registry.gateways()[0].get_blob(APP, &digest_of(&crawled.config)).await.expect(503);
}
in_each_shape!(pinned, pinned_and_resolved_images_outlast_garbage_collection_and_an_outage);

#[tokio::test]
#[ignore = "needs libfaketime"]
async fn a_pinned_image_expires_a_week_after_its_last_pull() {
    let (there, [forgotten, used]) = (Sandbox::start().await, [1, 2].map(Image::small));
    let root = tempfile::tempdir().unwrap();
    let start_after = async |offset: &str| {
        let sync = json!({"registries": [upstream(&there.url(), json!({}))]});
        let mut builder = Sandbox::builder().root(root.path()).set("/extensions/sync", sync);
        for (name, value) in wrong_clock::variables(offset) {
            builder = builder.environment(name, &value);
        }
        builder.set("/storage/gc", true).set("/storage/gcInterval", "1s").start().await
    };
    let is_stored = |image: &Image| {
        let index = std::fs::read_to_string(root.path().join(APP).join("index.json")).unwrap();
        index.contains(&image.digest())
    };
    let mut cache = start_after("+0d").await;
    for image in [&forgotten, &used] {
        there.client().push_image("app", &image.digest(), image).await;
        pull(&cache.client(), APP, &image.digest(), image).await;
        let copied = format!("copied {} of {APP}", image.digest());
        wait::until("the image is stored", async || cache.logs().text().contains(&copied)).await;
    }
    assert!(cache.terminate().await.success());

    let mut cache = start_after("+6d").await;
    assert_eq!(cache.run("gc run").code, Some(0));
    pull(&cache.client(), APP, &used.digest(), &used).await;
    assert!(cache.terminate().await.success());
    assert!(is_stored(&forgotten) && is_stored(&used));

    let mut cache = start_after("+8d").await;
    assert_eq!(cache.run("gc run").code, Some(0));
    assert!(cache.terminate().await.success());
    assert!(!is_stored(&forgotten) && is_stored(&used));
}

async fn runtimes_keep_images_also_through_a_cache_and_crawlers_do_not(shape: Shape) {
    let retention = |within: &str| {
        let policy = json!({"repositories": ["**"], "keepTags": [{"pulledWithin": within}]});
        json!({"policies": [policy], "holdFor": "0s"})
    };
    // The pushes may take longer than the short time, which applies once the tags are in use.
    let settings = Settings::default().set("/storage/retention", retention("1h"));
    let registry = shape.start(collecting(settings)).await;
    let sync = json!({"registries": [upstream(&registry.url(), json!({}))]});
    let edge = Sandbox::builder().set("/extensions/sync", sync).start().await;
    let (client, through_edge) = (registry.client(), edge.client());
    for (seed, tag) in (1..).zip(["direct", "cached", "crawled", "crawled-in-cache"]) {
        client.push_despite_gc("app", tag, &Image::small(seed)).await;
    }
    let are_crawled_gone = async || {
        let (direct, cached, _, _, tags) = tokio::join!(
            resolve(&client, "app", "direct", CONTAINERD),
            resolve(&through_edge, APP, "cached", CONTAINERD),
            resolve(&client, "app", "crawled", "RenovateBot/41"),
            resolve(&through_edge, APP, "crawled-in-cache", "RenovateBot/41"),
            client.tags("app"),
        );
        assert_eq!((direct, cached), (200, 200));
        tags.len() <= 2
    };
    assert!(!are_crawled_gone().await);
    let changes = [("/storage/retention", retention("8s"))];
    tokio::join!(
        registry.reconfigure(&changes, &["retention"]),
        wait::until("retention has removed what only crawlers want", are_crawled_gone),
    );
    assert_eq!(client.tags("app").await, ["cached", "direct"]);
}
in_each_shape!(retention, runtimes_keep_images_also_through_a_cache_and_crawlers_do_not);
