//! A node whose disk is too full for its log. The blob cache on the same disk gives room back.
//! Without one, the node ends, but first finishes its running requests, and waits for space when it
//! is restarted.

use std::{fs, io, path::Path};

use bytes::Bytes;
use futures::{SinkExt as _, channel::mpsc, future::join_all};
use serde_json::json;
use tokio::task::JoinHandle;
use zot_tests::{
    Client, Cluster, Reply,
    cluster::{Builder, Services},
    content::bytes,
    digest_of,
    sandbox::OUTAGE,
    wait,
};

use crate::{
    NODE_ENDS,
    disk::{Disk, PLAIN},
};

/// The number of the node with the full disk.
const STRUCK: usize = 0;
const DISK_MEBIBYTES: u64 = 64;
/// The number of concurrent uploads. Each has its own repository, so every node has some.
const UPLOADS: u64 = 9;
/// The number of pieces of a body that are sent first and last. They are more than fits between a
/// client and the node, and more than a gateway can send again.
const PIECES: [usize; 2] = [12, 1];
const PIECE_BYTES: usize = 1 << 20;

/// An upload in one request, most of which has been sent.
struct Upload {
    repository: String,
    location: String,
    content: Bytes,
    more: mpsc::Sender<io::Result<Bytes>>,
    answer: JoinHandle<Reply>,
}

impl Upload {
    async fn begin(client: &Client, number: u64) -> Self {
        let repository = format!("team-{number}/app");
        let location = client.start_upload(&repository).await;
        let (more, body) = mpsc::channel(0);
        let (sender, path) = (client.clone(), location.clone());
        let answer = tokio::spawn(async move {
            sender
                .patch(&path)
                .header("content-type", "application/octet-stream")
                .stream(body)
                .await
        });
        let content = bytes(number, PIECES.iter().sum::<usize>() * PIECE_BYTES).into();
        let mut upload = Self { repository, location, content, more, answer };
        upload.send(0..PIECES[0]).await;
        upload
    }

    async fn send(&mut self, pieces: std::ops::Range<usize>) {
        for piece in pieces {
            let begin = piece * PIECE_BYTES;
            self.more
                .send(Ok(self.content.slice(begin..begin + PIECE_BYTES)))
                .await
                .expect("the upload is read");
        }
    }

    /// Sends the rest of the request, then finishes the upload.
    async fn end(mut self, client: &Client) {
        self.send(PIECES[0]..PIECES[0] + PIECES[1]).await;
        drop(self.more);
        self.answer.await.expect("an answer").expect(202);
        let digest = digest_of(&self.content);
        client.finish_upload(&self.location, &digest, b"").await.expect(201);
        let blob = client.get_blob(&self.repository, &digest).await.expect(200);
        assert!(blob.body == self.content, "other bytes than were pushed");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, Redis and root"]
async fn a_node_that_cannot_write_its_log_finishes_the_requests_under_way_before_it_ends() {
    let endpoints = Services::shared().await.endpoints();
    let disk = Disk::new(DISK_MEBIBYTES, PLAIN);
    let builder =
        Cluster::builder().sized(1, 3).shared(&endpoints).set("/http/limits/drainTimeout", "120s");
    let mut cluster =
        OUTAGE.into_iter().chain(NODE_ENDS).fold(builder, Builder::tolerate_errors).prepare();
    let directory = disk.path().join("cluster");
    cluster.node(STRUCK).set("/cluster/directory", directory.to_str().expect("a readable path"));
    cluster.start().await;
    cluster.all_nodes_up().await;
    let client = cluster.gateway(0).client();
    let uploads = join_all((0..UPLOADS).map(|number| Upload::begin(&client, number))).await;
    let ends = "this process has to exit, finishing in-flight requests";
    wait::until("the node has to end", async || {
        // The log reuses its free pages before it needs a block, and ext4 returns reserved ones.
        disk.fill(0);
        cluster.write_to_logs().await;
        !cluster.node(STRUCK).logs().with_message(ends).is_empty()
    })
    .await;
    join_all(uploads.into_iter().map(|upload| upload.end(&client))).await;
    wait::until("the node ends by itself", async || cluster.node(STRUCK).has_ended()).await;
    // Its supervisor restarts it, but cannot make room.
    cluster.node(STRUCK).spawn();
    wait::until("the node waits", async || {
        cluster.node(STRUCK).logs().text().contains("this node waits until")
    })
    .await;
    disk.free();
    cluster.all_nodes_up().await;
}

/// Blobs that fill most of what the cache may use of the disk.
const CACHED: u64 = 20;
const CACHED_BYTES: usize = 4 << 20;
const DISK_WITH_CACHE_MEBIBYTES: u64 = 160;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, Redis and root"]
async fn a_cache_gives_room_back_when_something_else_fills_the_disk_of_its_node() {
    let endpoints = Services::shared().await.endpoints();
    let disk = Disk::new(DISK_WITH_CACHE_MEBIBYTES, PLAIN);
    let mut cluster = Cluster::builder().sized(1, 1).shared(&endpoints).prepare();
    let below = |name: &str| disk.path().join(name).to_str().expect("a readable path").to_owned();
    cluster.node(0).set("/cluster/directory", below("cluster"));
    cluster
        .node(0)
        .set("/storage/blobCache", json!({"directory": below("cache"), "size": "10GiB"}));
    cluster.start().await;
    let client = cluster.gateway(0).client();
    let mut digests = Vec::new();
    for seed in 0..CACHED {
        digests.push(client.push_blob("app", &bytes(seed, CACHED_BYTES)).await);
    }
    let pull_all = async || {
        for digest in &digests {
            assert_eq!(digest_of(&client.get_blob("app", digest).await.expect(200).body), *digest);
        }
    };
    pull_all().await;
    let cached = || cached_bytes(&disk.path().join("cache/blobs"));
    wait::until("the blobs are cached", async || cached() == CACHED * CACHED_BYTES as u64).await;
    // Whatever fills the disk gets all of it, again and again, while the cluster writes its log.
    while cached() > CACHED * CACHED_BYTES as u64 / 2 {
        disk.fill(0);
        cluster.write_to_logs().await;
    }
    pull_all().await;
    assert!(cluster.node(0).is_running(), "{}", cluster.node(0).logs());
    wait::until_logged("is getting full", || cluster.node(0).logs()).await;
    disk.free();
    wait::until("the cache is used again", async || {
        pull_all().await;
        cached() > 0
    })
    .await;
}

fn cached_bytes(directory: &Path) -> u64 {
    let entries = |path: &Path| fs::read_dir(path).into_iter().flatten().flatten();
    entries(directory)
        .flat_map(|entry| entries(&entry.path()))
        .filter_map(|file| Some(file.metadata().ok()?.len()))
        .sum()
}
