//! Garbage collection during pushes that take longer than it keeps unneeded blobs.

use std::sync::Arc;

use zot_contract::{
    Registry,
    suite::{SuiteClient, content::blob_of},
};
use zot_maintenance::GarbageCollector;
use zot_storage::Engine;

use super::collect::{CollectionFixture, NoRetention};

/// Lets an hour pass and uploads a blob, `hours` times. Returns the number of blobs that each hour's
/// collection removed.
async fn upload_hourly(
    scene: &CollectionFixture,
    client: &SuiteClient,
    engine: &Engine,
    hours: u64,
) -> Vec<usize> {
    let mut removed = Vec::new();
    for hour in 1..=hours {
        scene.pass(1);
        client.push_blob(blob_of(1000 + hour, 100)).await;
        let collected =
            GarbageCollector::new(engine).collect(&NoRetention, &|_| true, &|_, _| {}).await;
        removed.push(collected.unwrap().blobs);
    }
    removed
}

async fn start() -> (CollectionFixture, SuiteClient, Engine) {
    let scene = CollectionFixture::new(100).await;
    let engine = scene.engine();
    let registry: Arc<dyn Registry> = Arc::new(engine.clone());
    (scene, SuiteClient::new(&registry, "model"), engine)
}

#[tokio::test]
async fn uploads_keep_earlier_blobs_for_a_day_at_most() {
    let (scene, client, engine) = start().await;
    let first = client.push_blob(blob_of(1, 100)).await;
    let removed = upload_hourly(&scene, &client, &engine, 25).await;
    assert_eq!(removed, [vec![0; 24], vec![1]].concat());
    assert!(!client.has_blob(&first).await);
    scene.pass(1);
    let collected =
        GarbageCollector::new(&engine).collect(&NoRetention, &|_| true, &|_, _| {}).await;
    assert_eq!(collected.unwrap().blobs, 25, "the push was abandoned");
}

#[tokio::test]
async fn uploads_do_not_keep_the_layers_of_a_deleted_image() {
    let (scene, client, engine) = start().await;
    let image = client.push_image(1, &["v1"]).await;
    scene.pass(1);
    client.delete(image.digest).await.unwrap();
    assert_eq!(upload_hourly(&scene, &client, &engine, 1).await, [2]);
}
