//! Uploads that continue after the process that received their first bytes has died.

use bytes::Bytes;
use futures::{Stream, StreamExt as _, future::join_all, stream};
use tokio::{sync::oneshot, task::JoinHandle};
use zot_tests::{
    Client, Cluster, Reply,
    cluster::{Builder, Services},
    content, digest_of,
    sandbox::OUTAGE,
    stall::unless_stalled,
    wait,
};

use crate::start::{STALL, in_time, print_note, repositories, shared, spread, start_upload};

/// An unfinished upload.
struct Upload {
    repository: String,
    location: String,
    content: Vec<u8>,
    acknowledged: usize,
}

impl Upload {
    /// Starts an upload and sends its first part, which ends within a block of the hash.
    async fn begin(client: &Client, repository: &str, length: usize) -> Self {
        let content = content::bytes(length as u64, length);
        let acknowledged = length / 2 + 1;
        let location = start_upload(client, repository).await;
        let location = in_time(client.append(&location, 0, &content[..acknowledged]).await)
            .expect(202)
            .location();
        Self { repository: repository.to_owned(), location, content, acknowledged }
    }

    /// Continues from the acknowledged offset, and reads the finished blob.
    async fn finish(self, client: &Client) -> std::time::Duration {
        let status = client.retry(|client| client.get(&self.location)).await;
        let range = status.reply.expect(204).header("range").to_owned();
        assert_eq!(range, format!("0-{}", self.acknowledged - 1), "{}", self.repository);
        let (next, digest) = (
            self.acknowledged + (self.content.len() - self.acknowledged) / 2,
            digest_of(&self.content),
        );
        let chunk = &self.content[self.acknowledged..next];
        let appended = client.append(&self.location, self.acknowledged, chunk).await;
        let location = in_time(appended).expect(202).location();
        in_time(client.finish_upload(&location, &digest, &self.content[next..]).await).expect(201);
        assert!(client.get_blob(&self.repository, &digest).await.expect(200).body == self.content);
        status.took
    }
}

/// Sizes on both sides of every threshold: rows and objects, single objects and parts.
const LENGTHS: [usize; 4] = [3_000, 40_000, 1_500_000, 13_000_000];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn an_upload_goes_on_where_it_was_acknowledged_after_its_gateway_and_its_node_died() {
    unless_stalled(STALL, async || {
        let builder = shared().await;
        let mut cluster = builder.start().await;
        let first = cluster.gateway(0).client();
        let begun = repositories().into_iter().zip(LENGTHS.into_iter().cycle());
        let uploads = join_all(begun.map(|(repository, length)| {
            let first = first.clone();
            async move { Upload::begin(&first, &repository, length).await }
        }))
        .await;
        // Every node owns some of the repositories, so each has some of the uploads.
        cluster.gateway(0).kill9();
        cluster.node(0).kill9();
        let second = cluster.gateway(1).client();
        let gaps = join_all(uploads.into_iter().map(|upload| upload.finish(&second))).await;
        print_note(&format!(
            "uploads answered again after the death of their gateway and node: {}",
            spread(gaps)
        ));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn every_request_of_an_upload_may_meet_another_gateway() {
    unless_stalled(STALL, async || {
        let builder = shared().await;
        let cluster = builder.start().await;
        let front = cluster.front().await;
        for (repository, length) in repositories().into_iter().zip(LENGTHS.into_iter().cycle()) {
            Upload::begin(&front.client(), &repository, length).await.finish(&front.client()).await;
        }
    })
    .await;
}

/// Returns a body with `half` twice. The second half is sent when `released` allows it.
fn twice(
    half: Bytes,
    released: oneshot::Receiver<()>,
) -> impl Stream<Item = std::io::Result<Bytes>> + Send + 'static {
    let second = half.clone();
    let second = async move {
        released.await.ok();
        Ok(second)
    };
    stream::iter([Ok(half)]).chain(stream::once(second))
}

/// Sends a chunk with `half` twice. The second half is sent when `released` allows it.
async fn append_slowly(
    client: Client,
    upload: String,
    half: Bytes,
    released: oneshot::Receiver<()>,
) -> Reply {
    client
        .patch(&upload)
        .header("content-type", "application/octet-stream")
        .stream(twice(half, released))
        .await
}

/// Waits until a node has started to read the body of `request` to an empty upload. Returns whether
/// it has. This check may itself get in the way of the request.
async fn is_under_way(client: &Client, upload: &str, request: &JoinHandle<Reply>) -> bool {
    // While one request writes to an upload, others get 409.
    let is_busy =
        async || request.is_finished() || client.append(upload, 7, b"x").await.status == 409;
    wait::until("the upload is being written to", is_busy).await;
    !request.is_finished()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn a_small_chunk_that_is_being_sent_when_its_node_dies_goes_to_another_node() {
    let builder = shared().await;
    let mut cluster = builder.start().await;
    let client = cluster.gateway(0).client();
    let half = Bytes::from(content::bytes(3, 10_000));
    let (content, mut sending) = ([half.clone(), half.clone()].concat(), Vec::new());
    for repository in repositories() {
        sending.push(loop {
            let upload = client.start_upload(&repository).await;
            let (release, released) = oneshot::channel();
            let request =
                tokio::spawn(append_slowly(client.clone(), upload.clone(), half.clone(), released));
            if is_under_way(&client, &upload, &request).await {
                break (repository, release, request);
            }
        });
    }
    // Every node owns some of the repositories.
    cluster.node(0).kill9();
    for (repository, release, request) in sending {
        release.send(()).expect("the body waits");
        let location = request.await.expect("the request ends").expect(202).location();
        let digest = digest_of(&content);
        client.finish_upload(&location, &digest, b"").await.expect(201);
        assert!(client.get_blob(&repository, &digest).await.expect(200).body == content);
    }
}

/// Uses its own servers, because other tests have unfinished uploads in the shared ones.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn an_upload_that_redis_forgot_is_unknown_whenever_it_forgot_it() {
    let services = Services::start().await;
    let builder = Cluster::builder().sized(1, 1).shared(&services.endpoints());
    let cluster = OUTAGE.into_iter().fold(builder, Builder::tolerate_errors).start().await;
    let client = cluster.gateways()[0].client();

    // Redis loses the upload between two requests.
    let upload = client.start_upload("app").await;
    services.redis.lock().await.restart().await;
    client.append(&upload, 0, b"abc").await.expect_error(404, "BLOB_UPLOAD_UNKNOWN");

    // Redis loses the upload during a request.
    let half = Bytes::from(content::bytes(1, 100_000));
    let upload = client.start_upload("app").await;
    let (append, release) = loop {
        let (release, released) = oneshot::channel();
        let append =
            tokio::spawn(append_slowly(client.clone(), upload.clone(), half.clone(), released));
        if is_under_way(&client, &upload, &append).await {
            break (append, release);
        }
    };
    services.redis.lock().await.restart().await;
    release.send(()).expect("the body waits");
    append.await.expect("the request ends").expect_error(404, "BLOB_UPLOAD_UNKNOWN");
    client.get(&upload).await.expect_error(404, "BLOB_UPLOAD_UNKNOWN");

    // Redis loses the upload during a request of a client that has no upload location yet. The
    // client must send the same bytes again.
    let (digest, (release, released)) =
        (digest_of(&[half.clone(), half.clone()].concat()), oneshot::channel());
    let push = tokio::spawn({
        let (client, path) = (client.clone(), format!("/v2/app/blobs/uploads/?digest={digest}"));
        async move {
            client
                .post(&path)
                .header("content-type", "application/octet-stream")
                .stream(twice(half, released))
                .await
        }
    });
    // The gateway notes the cluster's members there too, in the background.
    let has_session = async || {
        let keys = services.redis.lock().await.keys();
        keys.iter().filter(|key| !key.contains("members")).count() == 1
    };
    wait::until("the upload has a session", has_session).await;
    services.redis.lock().await.restart().await;
    release.send(()).expect("the body waits");
    let refused = push.await.expect("the request ends");
    assert_eq!(refused.header("retry-after"), "1");
    refused.expect_error(503, "UNAVAILABLE");

    // If Redis is only out of reach, the node continues the upload from its memory.
    let upload = client.start_upload("app").await;
    services.redis.lock().await.kill();
    let upload = client.append(&upload, 0, b"abc").await.expect(202).location();
    services.redis.lock().await.restart().await;
    client.finish_upload(&upload, &digest_of(b"abcd"), b"d").await.expect(201);

    // A client that starts again succeeds.
    let bytes = content::bytes(2, 40_000);
    let digest = client.push_blob("app", &bytes).await;
    assert_eq!(client.get_blob("app", &digest).await.expect(200).body, bytes);
}
