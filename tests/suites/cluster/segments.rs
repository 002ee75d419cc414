//! Large blobs come in segments from the blob caches of all nodes.

use std::{
    fs,
    path::PathBuf,
    time::{Duration, Instant},
};

use futures::future::join_all;
use http::Method;
use http_body_util::BodyExt as _;
use serde_json::json;
use zot_services::{Fault, Postgres, Proxy};
use zot_tests::{
    Cluster,
    cluster::{Endpoints, Member},
    content, digest_of,
    stall::unless_stalled,
    wait,
};

use crate::start::{in_time, shared_endpoints};

const SEGMENT: usize = 4 << 20;
const NODES: usize = 3;
/// Enough segments that one node has all of them by chance once in 177,000 runs.
const SEGMENTS: usize = 12;
/// How long a node may be silent before a gateway asks another one for its segments.
const LOST_AFTER: Duration = Duration::from_secs(1);

/// Starts a cluster whose nodes have blob caches. Also returns the proxy in front of its bucket.
async fn cached_cluster(postgresql: Option<String>) -> (Cluster, Proxy) {
    let mut endpoints = Endpoints { postgresql, ..shared_endpoints().await };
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
    (cluster, bucket)
}

/// Returns the files in the blob cache of each node.
fn cached_files(cluster: &Cluster) -> Vec<Vec<PathBuf>> {
    let list = |path: PathBuf| fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
    let of_node =
        |node: &Member| list(node.directory().join("cache/blobs")).flat_map(list).collect();
    cluster.nodes().iter().map(of_node).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn a_large_blob_is_spread_over_the_nodes_and_survives_their_faults() {
    // A gateway that takes a node for lost has another one fetch its segments.
    unless_stalled(Duration::from_millis(400), spread_replicate_and_fail_over).await;
}

async fn spread_replicate_and_fail_over() {
    let (mut cluster, bucket) = cached_cluster(None).await;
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
            assert!(in_time(part).expect(206).body == bytes[first..=last]);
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
#[ignore = "needs S3, DynamoDB and Redis"]
async fn wrong_segments_are_fetched_again_after_a_download_or_repeated_ranges() {
    let (cluster, _bucket) = cached_cluster(None).await;
    // A gateway remembers the check of a blob, so each round needs new ones.
    let mut seed = 0;
    wait::until("wrong segments are read and replaced", async || {
        seed += 4;
        let [whole, ranged] = [seed - 2, seed].map(|seed| content::bytes(seed, SEGMENT + 100_000));
        swap_and_repair(&cluster, &whole, &ranged).await
    })
    .await;
}

/// Swaps the first segments of two new blobs in the caches, and expects their repair. Returns false
/// if a holder was so slow that another node sent the right bytes instead.
async fn swap_and_repair(cluster: &Cluster, whole: &[u8], ranged: &[u8]) -> bool {
    let (client, older) =
        (cluster.gateways()[0].client().patient(), cached_files(cluster).concat());
    let range = async |bytes: &[u8]| {
        let digest = digest_of(bytes);
        client.get_blob("app", &digest).header("range", "bytes=1-").await.expect(206).body
    };
    // One range caches both segments, and leaves the digest unchecked.
    for bytes in [whole, ranged] {
        client.push_blob("app", bytes).await;
        range(bytes).await;
    }
    // Two nodes may have the same segment.
    let mut firsts: Vec<(PathBuf, Vec<u8>)> = Vec::new();
    wait::until("the first segments are cached", async || {
        let new = cached_files(cluster).concat().into_iter().filter(|path| !older.contains(path));
        firsts = new.filter_map(|path| fs::read(&path).ok().map(|bytes| (path, bytes))).collect();
        firsts.retain(|(_, bytes)| bytes.len() > SEGMENT);
        firsts.iter().any(|(_, bytes)| *bytes != firsts[0].1)
    })
    .await;
    // They get each other's bytes, with the checksums that wrong bytes from the bucket would have.
    for (path, own) in &firsts {
        let (_, other) = firsts.iter().find(|(_, other)| other != own).unwrap();
        let (key, other) = (path.file_name().unwrap().as_encoded_bytes(), &other[..SEGMENT]);
        let checksum = content::blake3_of(&[key, other].concat()).replace("blake3:", "");
        fs::write(path, [other, checksum.as_bytes()].concat()).unwrap();
    }

    let is_downloaded = async || {
        let reply = client.get_blob("app", &digest_of(whole)).try_send().await;
        let Ok(reply) = reply else { return false };
        assert!(reply.expect(200).body == whole, "a download ended with wrong bytes");
        true
    };
    let begun = Instant::now();
    if is_downloaded().await {
        return false;
    }
    // A slow node may discard its segment late, or copy a wrong one meanwhile.
    if !is_downloaded().await {
        assert!(begun.elapsed() >= LOST_AFTER, "the second download broke too");
        wait::until("downloads are right again", is_downloaded).await;
    }
    if range(ranged).await == ranged[1..] {
        return false;
    }
    wait::until("ranges are right again", async || range(ranged).await == ranged[1..]).await;
    true
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn a_download_outlives_the_database() {
    let mut database = Postgres::start().await;
    let url = database.url("postgres");
    let (cluster, _bucket) = cached_cluster(Some(url)).await;
    let client = cluster.gateways()[0].client();
    let bytes = content::bytes(3, 8 * SEGMENT);
    let digest = client.patient().push_blob("app", &bytes).await;
    let body = client.get_blob("app", &digest).start().await.unwrap().into_body();
    database.kill();
    assert!(body.collect().await.unwrap().to_bytes() == bytes);
}
