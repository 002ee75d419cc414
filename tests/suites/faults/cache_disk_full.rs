//! A cache whose disk is full, before a registry that is well.

use serde_json::json;
use zot_tests::{Client, Image, Sandbox, content::bytes, digest_of, wait};

use crate::disk::{Disk, PLAIN};

const DISK_MEBIBYTES: u64 = 64;
/// Room for the beginning of a layer, not for all of it.
const LEFT_BYTES: u64 = 3 << 20;

async fn pull(client: &Client, name: &str, image: &Image) {
    let manifest = client.get_manifest(name, "v1").await.expect(200);
    assert!(manifest.body == image.manifest.bytes, "another manifest of {name}");
    for blob in image.blobs() {
        assert!(
            client.get_blob(name, &digest_of(blob)).await.expect(200).body == blob,
            "another blob of {name}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root"]
async fn a_cache_with_a_full_disk_passes_images_through_and_serves_what_it_has() {
    let disk = Disk::new(DISK_MEBIBYTES, PLAIN);
    let there = Sandbox::start().await;
    let images = [("cached", 1), ("large", 12_000_000), ("small", 1000)]
        .map(|(name, size)| (name, Image::with_layers(1, vec![bytes(2, size)])));
    for (name, image) in &images {
        there.client().push_image(name, "v1", image).await;
    }
    let sync = json!({"registries": [{"urls": [there.url()], "onDemand": true, "listUpstreamTags": false}]});
    let here = disk.sandbox().set("/extensions/sync", sync).start().await;
    let client = here.client();
    pull(&client, "cached", &images[0].1).await;
    wait::until("the image is kept", async || {
        client.get("/v2/cached/tags/list").await.status == 200
            && client.tags("cached").await == ["v1"]
    })
    .await;
    disk.fill(LEFT_BYTES);
    for _ in 0..2 {
        for (name, image) in &images {
            pull(&client, name, image).await;
        }
    }
    wait::until_logged("cannot store upstream images", || here.logs()).await;
    let told = here
        .logs()
        .lines()
        .filter(|line| line.to_string().contains("cannot store upstream images"))
        .count();
    assert_eq!(told, 1, "{}", here.logs());
    drop(there);
    pull(&client, "cached", &images[0].1).await;
}
