//! The registry with the fallbacks that it uses on systems other than Linux.

use serde_json::json;
use zot_tests::{Client, Cluster, Image, Sandbox, content::bytes, digest_of};

const VARIABLE: &str = "ZOT_PORTABLE_OS";

/// Returns an image with layers that Linux sends from memory, with one call, and with several.
fn image() -> Image {
    Image::with_layers(1, vec![bytes(1, 1000), bytes(2, 100_000), bytes(3, 3_000_001)])
}

async fn expect_image(client: &Client, image: &Image) {
    assert!(client.get_manifest("a", "v1").await.expect(200).body == image.manifest.bytes);
    for blob in image.blobs() {
        let (digest, middle) = (digest_of(blob), blob.len() / 2);
        assert!(client.get_blob("a", &digest).await.expect(200).body == blob);
        let range = format!("bytes={middle}-");
        let part = client.get_blob("a", &digest).header("range", range.as_str()).await;
        assert!(part.expect(206).body == blob[middle..]);
    }
}

#[tokio::test]
async fn one_process_stores_serves_and_takes_commands() {
    // The path of the control socket is too long for a socket address.
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().join("d".repeat(200));
    let mut sandbox = Sandbox::builder()
        .root(&root)
        .set("/storage/commit", false)
        .set("/extensions/metrics", json!({"enable": true}))
        .environment(VARIABLE, "1")
        .start()
        .await;
    let (client, image) = (sandbox.client(), image());
    let metrics = client.get("/metrics").await.expect(200).text();
    assert!(metrics.contains("\nprocess_cpu_seconds_total "));
    assert!(!metrics.contains("process_threads"), "the process does not use the fallbacks");
    client.push_image("a", "v1", &image).await;
    expect_image(&client, &image).await;
    // The running process has locked the store, so the command needs its socket.
    let collected = sandbox.run("gc run");
    assert!(collected.code == Some(0), "{collected:?}");
    assert!(sandbox.terminate().await.success());
    sandbox.restart().await;
    expect_image(&sandbox.client(), &image).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blobs_go_from_a_node_through_a_gateway_without_pipes() {
    let mut cluster = Cluster::builder().sized(1, 1).prepare();
    cluster.gateway(0).set_variable(VARIABLE, "1");
    cluster.node(0).set_variable(VARIABLE, "1");
    cluster.start().await;
    let (client, image) = (cluster.gateway(0).client().patient(), image());
    client.push_image("a", "v1", &image).await;
    expect_image(&client, &image).await;
}
