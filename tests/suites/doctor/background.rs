//! Rules and background work that do not do what the operator meant.

use std::fs;

use serde_json::json;
use zot_services::port;
use zot_tests::{
    Image, in_each_shape,
    shapes::{Settings, Shape},
};

use super::{assert_finds, settings};

async fn faulty_rules_held_retention_and_dead_upstreams_are_named(shape: Shape) {
    let directory = tempfile::tempdir().unwrap();
    let downloads = directory.path().join("downloads");
    fs::create_dir_all(&downloads).unwrap();
    let upstream = format!("127.0.0.1:{}", port::free());
    let cache = json!({"urls": [format!("http://{upstream}")], "onDemand": true, "maxRetries": 0, "retryDelay": "1s", "content": [{"prefix": "cached/**"}]});
    let policy = json!({"repositories": ["app"], "keepTags": [{"patterns": ["^release"]}]});
    let all = settings().into_iter().fold(Settings::default(), |all, (path, it)| all.set(path, it));
    let all = all
        .set("/extensions/sync/registries", json!([cache]))
        .set("/extensions/sync/downloadDir", json!(downloads))
        .set("/storage/gcInterval", "1s")
        .set("/storage/retention", json!({"policies": [policy]}))
        .set("/storage/immutableTags", json!([{"repositories": ["!qa/**"], "tags": ["v*"]}]));
    let registry = shape.start(all).await;
    let url = registry.url();
    let client = registry.client();
    for (seed, tag) in [(1, "a"), (2, "b")] {
        client.patient().push_image("app", tag, &Image::small(seed)).await;
    }
    // This client does not retry.
    registry.gateways()[0].get_manifest("cached/app", "v1").await.expect(503);

    assert_finds(&url, "warning upstream", &upstream).await;
    assert_finds(&url, "warning config", "storage.immutableTags").await;
    assert_finds(&url, "warning retention-hold", "1 repository").await;

    // Permissions would not stop root.
    fs::rename(&downloads, directory.path().join("moved")).unwrap();
    fs::write(&downloads, "").unwrap();
    assert_finds(&url, "problem directory", "downloads` cannot be written").await;
}
in_each_shape!(mistakes, faulty_rules_held_retention_and_dead_upstreams_are_named);
