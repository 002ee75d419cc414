//! Large blobs come in segments from the blob caches of all nodes.

use std::{fs, os::unix::fs::FileExt as _, path::PathBuf, time::Duration};

use futures::future::join_all;
use http::Method;
use http_body_util::BodyExt as _;
use serde_json::json;
use zot_services::{Fault, Postgres, Proxy};
use zot_tests::{
    Cluster,
    cluster::{Endpoints, Member},
    content,
    skip::skip,
    stall::unless_stalled,
    wait,
};

use crate::start::shared_endpoints;

const SEGMENT: usize = 4 << 20;
const NODES: usize = 3;
/// Enough segments that one node has all of them by chance once in 177,000 runs.
const SEGMENTS: usize = 12;

/// Starts a cluster whose nodes have blob caches. Also returns the proxy in front of its bucket.
async fn cached_cluster(postgresql: Option<String>) -> Option<(Cluster, Proxy)> {
    let mut endpoints = Endpoints { postgresql, ..shared_endpoints().await? };
    let bucket = Proxy::before(&mut endpoints.s3).await;
    let builder = Cluster::builder().shared(&endpoints).sized(1, NODES);
    let mut cluster = builder
        .tolerate_errors("do not match its digest")
        .tolerate_errors("metadata is not available")
        .prepare();
    for number in 0..NODES {
        let node = cluster.node(number);
        node.set("/storage/blobCache", json!({"directory": node.directory().join("cache")}));
    }
    cluster.start().await;
    cluster.all_nodes_up().await;
    Some((cluster, bucket))
}

/// Returns the files in the blob cache of each node.
fn cached_files(cluster: &Cluster) -> Vec<Vec<PathBuf>> {
    let list = |path: PathBuf| fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
    let of_node =
        |node: &Member| list(node.directory().join("cache/blobs")).flat_map(list).collect();
    cluster.nodes().iter().map(of_node).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_blob_is_spread_over_the_nodes_and_survives_their_faults() {
    // A gateway that takes a node for lost has another one fetch its segments.
    unless_stalled(Duration::from_millis(400), spread_replicate_and_fail_over).await;
}

async fn spread_replicate_and_fail_over() {
    let Some((mut cluster, bucket)) = cached_cluster(None).await else { return };
    let client = cluster.gateways()[0].client();
    let bytes = content::bytes(1, SEGMENTS * SEGMENT - 1000);
    let digest = client.patient().push_blob("app", &bytes).await;
    let path = format!("/v2/app/blobs/{digest}");

    // One client: each segment is cached once, and not all on one node.
    assert!(client.get(&path).await.expect(200).body == bytes);
    let copies = |cluster: &Cluster| cached_files(cluster).concat().len();
    wait::until("all segments are cached", async || copies(&cluster) == SEGMENTS).await;
    assert!(cached_files(&cluster).iter().all(|files| files.len() < SEGMENTS));

    // Many clients at once: the segments are replicated, without the bucket.
    bucket.set(Fault::Reset);
    let (first, last) = (SEGMENT - 5, 3 * SEGMENT + 5);
    let range = format!("bytes={first}-{last}");
    wait::until("hot segments are replicated", async || {
        let parts = (0..6).map(async |_| client.get(&path).header("range", &range).await);
        for part in join_all(parts).await {
            assert!(part.expect(206).body == bytes[first..=last]);
        }
        copies(&cluster) > SEGMENTS
    })
    .await;
    bucket.heal();
    client.get_blob("other", &digest).await.expect(404);

    // The node with the most segments dies in the middle of a download.
    let mut body = client.request(Method::GET, &path).start().await.unwrap().into_body();
    let beginning = body.frame().await.unwrap().unwrap().into_data().unwrap();
    let files = cached_files(&cluster);
    cluster.node((0..NODES).max_by_key(|node| files[*node].len()).unwrap()).kill9();
    assert!([beginning, body.collect().await.unwrap().to_bytes()].concat() == bytes);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrupt_segment_aborts_the_download_and_is_fetched_again() {
    let Some((cluster, _bucket)) = cached_cluster(None).await else { return };
    let client = cluster.gateways()[0].client();
    let bytes = content::bytes(2, SEGMENT + 100_000);
    let digest = client.patient().push_blob("app", &bytes).await;
    // A range caches both segments, and leaves the digest unchecked.
    client.get_blob("app", &digest).header("range", "bytes=1-").await.expect(206);
    wait::until("both segments are cached", async || cached_files(&cluster).concat().len() == 2)
        .await;
    // A node notices a file that was written to.
    let corrupt = |is_silent: bool| {
        for path in cached_files(&cluster).concat() {
            let file = fs::File::options().write(true).open(path).unwrap();
            let modified = file.metadata().unwrap().modified().unwrap();
            file.write_all_at(b"rot", 7).unwrap();
            file.set_modified(modified + Duration::from_secs(u64::from(!is_silent))).unwrap();
        }
    };
    corrupt(false);
    let part = client.get_blob("app", &digest).header("range", "bytes=1-").await.expect(206);
    assert!(part.body == bytes[1..]);
    let is_idle = |node: &Member| {
        fs::read_dir(node.directory().join("cache/fetching")).unwrap().next().is_none()
    };
    wait::until("both are cached again", async || cluster.nodes().iter().all(is_idle)).await;
    corrupt(true);
    assert!(client.get_blob("app", &digest).try_send().await.is_err());
    assert!(client.get_blob("app", &digest).await.expect(200).body == bytes);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_download_outlives_the_database() {
    if let Err(reason) = Postgres::available() {
        return skip("segments::a_download_outlives_the_database", &reason);
    }
    let mut database = Postgres::start().await;
    let url = database.url("postgres");
    let Some((cluster, _bucket)) = cached_cluster(Some(url)).await else { return };
    let client = cluster.gateways()[0].client();
    let bytes = content::bytes(3, 8 * SEGMENT);
    let digest = client.patient().push_blob("app", &bytes).await;
    let body = client.get_blob("app", &digest).start().await.unwrap().into_body();
    database.kill();
    assert!(body.collect().await.unwrap().to_bytes() == bytes);
}
