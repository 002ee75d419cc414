//! Metadata that are older than the bucket: an operator restores a backup of the database, or Redis
//! restarts from an old snapshot. No image is lost.

use std::fs;

use serde_json::json;
use zot_services::{Redis, wait};
use zot_tests::{
    Client, Cluster, Image, Sandbox, cluster::Services, content, digest_of, sandbox::OUTAGE,
};

use crate::rebuild::rebuild;

/// An image whose layer is an object of its own.
fn image(seed: u64) -> Image {
    Image::with_layers(seed, vec![content::bytes(seed, 100_000)])
}

async fn pulls(client: &Client, repository: &str, tag: &str, image: &Image) {
    let found = client.get_manifest(repository, tag).await.expect(200);
    assert_eq!(found.header("docker-content-digest"), image.digest(), "{repository}:{tag}");
    for blob in image.blobs() {
        assert!(client.get_blob(repository, &digest_of(blob)).await.expect(200).body == blob);
    }
}

/// Pushes what the backup has.
async fn push_older(client: &Client) {
    client.push_image("app", "a", &image(1)).await;
    client.push_image("app", "latest", &image(1)).await;
}

/// Pushes what only the bucket has later.
async fn push_newer(client: &Client) {
    client.push_image("app", "b", &image(2)).await;
    client.push_image("app", "latest", &image(2)).await;
    client.push_image("new/app", "v1", &image(3)).await;
}

/// Checks that everything is there, and that it still is after the next push.
async fn has_everything(client: &Client) {
    pulls(client, "app", "latest", &image(2)).await;
    client.push_image("app", "c", &image(4)).await;
    assert_eq!(client.tags("app").await, ["a", "b", "c", "latest"]);
    for (repository, tag, seed) in
        [("app", "a", 1), ("app", "b", 2), ("app", "c", 4), ("new/app", "v1", 3)]
    {
        pulls(client, repository, tag, &image(seed)).await;
    }
}

/// Waits until the log says that the metadata were older.
async fn says_so(sandbox: &Sandbox) {
    let said = "the metadata is older than the bucket: adopted 2 images of 2 repositories";
    wait::until("the log says what the metadata lacked", async || {
        sandbox.logs().text().contains(said)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn a_restored_backup_of_dynamodb_loses_no_newer_image() {
    let services = Services::shared().await;
    let mut sandbox = Sandbox::builder().shared(&services.endpoints()).start().await;
    let prefix = sandbox
        .setting("/storage/cacheDriver/versionTablename")
        .trim_end_matches("version")
        .to_owned();
    push_older(&sandbox.client()).await;
    let backup = services.dynamodb.lock().await.back_up(&prefix);
    push_newer(&sandbox.client()).await;
    assert!(sandbox.terminate().await.success());

    services.dynamodb.lock().await.restore(&backup);
    sandbox.restart().await;
    has_everything(&sandbox.client()).await;
    says_so(&sandbox).await;
    assert!(sandbox.terminate().await.success());

    // The bucket alone has everything too.
    let dynamodb = services.dynamodb.lock().await;
    dynamodb.delete_tables(dynamodb.tables(&prefix).iter().map(String::as_str));
    drop(dynamodb);
    rebuild(&sandbox);
    sandbox.restart().await;
    has_everything(&sandbox.client()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn a_restored_copy_of_the_metadata_file_beside_a_bucket_loses_no_newer_image() {
    let services = Services::shared().await;
    let driver = services.endpoints().storage_driver();
    let mut sandbox = Sandbox::builder()
        .set("/storage/storageDriver", driver)
        .set("/storage/remoteCache", false)
        .start()
        .await;
    push_older(&sandbox.client()).await;
    assert!(sandbox.terminate().await.success());
    let (file, backup) = (sandbox.root().join("metadata.redb"), sandbox.root().join("backup"));
    fs::copy(&file, &backup).unwrap();
    sandbox.restart().await;
    push_newer(&sandbox.client()).await;
    assert!(sandbox.terminate().await.success());

    fs::rename(&backup, &file).unwrap();
    fs::remove_file(sandbox.root().join("metadata.redb.journal")).ok();
    sandbox.restart().await;
    has_everything(&sandbox.client()).await;
    says_so(&sandbox).await;
}

/// The processes of a cluster notice it without a restart.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn redis_that_restarts_from_an_old_snapshot_loses_no_image_of_the_bucket() {
    let services = Services::shared().await;
    let mut redis = Redis::start().await;
    let database = json!({"name": "redis", "url": redis.url()});
    let mut cluster = Cluster::builder()
        .shared(&services.endpoints())
        .set("/storage/cacheDriver", database)
        .sized(1, 2)
        .start()
        .await;
    let client = cluster.gateways()[0].client();
    push_older(&client).await;
    assert_eq!(redis.query(&["SAVE"]).trim(), "OK");
    push_newer(&client).await;
    // Rows of this kind mark what image layouts do not show yet.
    let marks = "local marks = 0 for _, key in ipairs(redis.call('KEYS', 'zot:order:*')) do \
                 marks = marks + redis.call('ZLEXCOUNT', key, '[\\8', '(\\9') end return marks";
    wait::until("the bucket has all images", async || {
        redis.query(&["EVAL", marks, "0"]).trim() == "0"
    })
    .await;
    // Jobs fail while Redis is down, and requests until the nodes have reconnected.
    OUTAGE.iter().for_each(|error| cluster.tolerate_errors(error));
    redis.restart().await;
    has_everything(&client.patient()).await;
}
