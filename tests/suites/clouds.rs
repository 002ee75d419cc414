//! Images in Google Cloud Storage and in Azure, in one process and in a cluster.

use std::fs;

use serde_json::{Value, json};
use zot_services::{
    Azurite, GoogleStorage,
    azurite::{ACCOUNT, ACCOUNT_KEY},
};
use zot_tests::{
    Client, Cluster, Image, Sandbox, cluster::Services, content, digest_of, repository,
};

/// The name of the bucket and of the container.
const BUCKET: &str = "images";

/// Runs an example in one process, with these keys of `storageDriver` replaced.
async fn serves_example(name: &str, keys: Value) {
    let file = repository().join("examples").join(name);
    let mut config: Value = serde_json::from_str(&fs::read_to_string(file).unwrap()).unwrap();
    let driver = config["storage"]["storageDriver"].as_object_mut().unwrap();
    driver.extend(keys.as_object().unwrap().clone());
    let builder = Sandbox::builder().with(config);
    let root = builder.directory().join("root");
    let mut sandbox = builder.root(&root).start().await;
    let image = image();
    push(&sandbox.client(), &image).await;
    pull(&sandbox.client(), &image, 307).await;
    assert!(sandbox.terminate().await.success());
    // Without the metadata on the disk, the image comes from the layouts in the bucket.
    fs::remove_dir_all(&root).unwrap();
    sandbox.spawn();
    sandbox.ready().await;
    pull(&sandbox.client(), &image, 307).await;
    let verified = sandbox.run("verify");
    assert_eq!(verified.code, Some(0), "{verified:?}");
}

/// Runs a cluster with one gateway and two nodes.
async fn serves_in_a_cluster(driver: Value) {
    let builder = Cluster::builder().shared(&Services::shared().await.endpoints()).sized(1, 2);
    let cluster = builder.set("/storage/storageDriver", driver).start().await;
    let (client, image) = (cluster.gateways()[0].client().patient(), image());
    push(&client, &image).await;
    pull(&client, &image, 200).await;
}

/// An image with a layer of several parts.
fn image() -> Image {
    Image::with_layers(1, vec![content::bytes(1, 300_000), content::bytes(2, 9_000_000)])
}

async fn push(client: &Client, image: &Image) {
    client.push_image("app", "v1", image).await;
}

/// Pulls an image, whose layers come with this status.
async fn pull(client: &Client, image: &Image, status: u16) {
    let manifest = client.get_manifest("app", "v1").await.expect(200);
    assert!(manifest.body == image.manifest.bytes);
    for blob in image.blobs().filter(|blob| blob.len() > 100_000) {
        let mut reply = client.get_blob("app", &digest_of(blob)).await.expect(status);
        if status == 307 {
            reply = client.get(&reply.location()).await.expect(200);
        }
        assert!(reply.body == *blob, "{} bytes came back different", blob.len());
    }
}

/// Starts an emulator of Azure.
async fn azure() -> (Azurite, Value) {
    let server = Azurite::start().await;
    server.create_container(BUCKET);
    let keys = json!({
        "name": "azure", "accountname": ACCOUNT, "accountkey": ACCOUNT_KEY, "container": BUCKET, "serviceurl": server.endpoint(),
        "credentials": {"type": "shared_key"},
    });
    (server, keys)
}

fn google() -> (GoogleStorage, Value) {
    let server = GoogleStorage::start(BUCKET);
    let keys = json!({
        "name": "gcs", "bucket": BUCKET, "credentialsFile": server.key_file(), "serviceurl": server.endpoint(),
    });
    (server, keys)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Azurite"]
async fn one_process_keeps_images_in_azure() {
    let (_server, keys) = azure().await;
    serves_example("config-azure.json", keys).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_process_keeps_images_in_google_cloud() {
    let (_server, keys) = google();
    serves_example("config-gcs.json", keys).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Azurite, S3, DynamoDB and Redis"]
async fn a_cluster_keeps_images_in_azure() {
    let (_server, keys) = azure().await;
    serves_in_a_cluster(keys).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn a_cluster_keeps_images_in_google_cloud() {
    let (_server, keys) = google();
    serves_in_a_cluster(keys).await;
}
