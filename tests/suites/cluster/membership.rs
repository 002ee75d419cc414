//! Nodes that join and leave while clients continue to work.

use std::io;

use bytes::Bytes;
use futures::{SinkExt, StreamExt, channel::mpsc, future::join_all, stream};
use http_body_util::BodyExt;
use hyper::{Response, body::Incoming};
use tokio::task::JoinHandle;
use zot_tests::{
    Client, Front, Image, Reply,
    content::bytes,
    digest_of,
    sandbox::Signal,
    stall::{missed_deadline, unless_stalled},
    wait,
};

use crate::{
    start::{STALL, in_time, print_note, repositories, shared, start_upload},
    worker::Worker,
};

async fn push_to_all(front: &Front) {
    for repository in repositories() {
        front.client().patient().push_image(&repository, "latest", &Image::small(1)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn a_fourth_node_takes_its_share_while_everything_goes_on() {
    unless_stalled(STALL, async || {
        let builder = shared().await;
        let mut cluster = builder.start().await;
        let front = cluster.front().await;
        push_to_all(&front).await;
        let before = cluster.all_nodes_up().await;
        let worker = Worker::start(front.client());
        cluster.add_node();
        let after = cluster.all_nodes_up().await;
        let requests = worker.stop().await;
        assert!(after.view > before.view, "{before:?} {after:?}");
        // The new node owns a quarter of the repositories, which the other nodes have given up.
        assert!((20.0..30.0).contains(&after.shares["node-3"]), "{after:?}");
        assert!(
            before.shares.iter().all(|(node, share)| after.shares[node] < *share),
            "{before:?} {after:?}"
        );
        print_note(&format!("{requests} requests while a node joined, none failed"));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn no_request_fails_while_a_node_is_drained_and_removed() {
    unless_stalled(STALL, async || {
        let builder = shared().await;
        let mut cluster = builder.start().await;
        let front = cluster.front().await;
        push_to_all(&front).await;
        let worker = Worker::start(front.client());
        cluster.drain("node-1").await;
        cluster.node(1).terminate().await;
        cluster.remove("node-1").await;
        let requests = worker.stop().await;
        cluster
            .status_in_which("two nodes are left", |status| {
                status.states.len() == 2 && status.up() == ["node-0", "node-2"]
            })
            .await;
        print_note(&format!(
            "{requests} requests while a node was drained and removed, none failed"
        ));
    })
    .await;
}

/// The size of a blob that does not fit into the buffers of sockets and processes, so that much of
/// it is still to be sent when its reader stops.
const LONG_BYTES: usize = 16 << 20;
/// The number of bytes of an upload that are sent before the node is drained.
const BEGUN_BYTES: usize = 1 << 20;

/// A running pull and a running push.
struct Transfers {
    repository: String,
    blob: Vec<u8>,
    pull: Response<Incoming>,
    pulled: Vec<u8>,
    upload: String,
    more: mpsc::Sender<io::Result<Bytes>>,
    patch: JoinHandle<Reply>,
}

impl Transfers {
    async fn begin(client: &Client, repository: String, seed: u64) -> Self {
        let blob = bytes(seed, LONG_BYTES);
        let digest = client.patient().push_blob(&repository, &blob).await;
        let mut pull = client.get_blob(&repository, &digest).start().await.expect("an answer");
        let pulled = pull
            .body_mut()
            .frame()
            .await
            .expect("a body")
            .expect("its first bytes")
            .into_data()
            .expect("bytes")
            .to_vec();
        let upload = start_upload(client, &repository).await;
        let (mut more, body) = mpsc::channel(0);
        let (sender, path) = (client.clone(), upload.clone());
        let patch = tokio::spawn(async move {
            sender
                .patch(&path)
                .header("content-type", "application/octet-stream")
                .stream(body)
                .await
        });
        more.send(Ok(Bytes::copy_from_slice(&blob[..BEGUN_BYTES])))
            .await
            .expect("the upload is read");
        Self { repository, blob, pull, pulled, upload, more, patch }
    }

    /// Both transfers finish, and their content is complete. The upload becomes another blob, so
    /// that the registry does not have it already.
    async fn end(mut self, client: &Client) {
        self.blob.truncate(LONG_BYTES - 1);
        self.more
            .send(Ok(Bytes::copy_from_slice(&self.blob[BEGUN_BYTES..])))
            .await
            .expect("the upload is read");
        drop(self.more);
        in_time(self.patch.await.expect("an answer")).expect(202);
        in_time(client.finish_upload(&self.upload, &digest_of(&self.blob), b"").await).expect(201);
        // A gateway cuts a download whose node seems dead.
        let rest = self.pull.into_body().collect().await;
        let rest =
            rest.unwrap_or_else(|error| missed_deadline(format!("the pull was cut: {error}")));
        self.pulled.extend(rest.to_bytes());
        assert!(
            self.pulled.len() == LONG_BYTES && self.pulled.starts_with(&self.blob),
            "other bytes than were pushed"
        );
        client.get_blob(&self.repository, &digest_of(&self.blob)).await.expect(200);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn long_transfers_come_to_their_end_while_their_node_is_drained_and_ends() {
    unless_stalled(STALL, async || {
        let builder = shared().await;
        // The transfers take half a minute on a busy machine.
        let mut cluster = builder.set("/http/limits/drainTimeout", "300s").start().await;
        let front = cluster.front().await;
        let client = front.client();
        let begun = repositories()
            .into_iter()
            .zip(0..)
            .map(|(repository, seed)| Transfers::begin(&client, repository, seed));
        let transfers: Vec<Transfers> = stream::iter(begun).buffered(4).collect().await;
        cluster.drain("node-1").await;
        cluster.node(1).signal(Signal::TERM);
        join_all(transfers.into_iter().map(|transfers| transfers.end(&client))).await;
        wait::until("the node ends", async || cluster.node(1).has_ended()).await;
        cluster.remove("node-1").await;
        cluster.status_in_which("two nodes are left", |status| status.states.len() == 2).await;
    })
    .await;
}
