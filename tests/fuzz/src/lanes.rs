//! Both ends of a lane, the connection between gateways and nodes.

use std::{
    io,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{TryStreamExt as _, future::join3, stream};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex, split},
    runtime::{Builder, Runtime},
};
use tokio_util::sync::CancellationToken;
use zot_contract::{
    BlobRequest, Blobs as _, CallContext, FetchedBlob, Manifests as _, MemoryRegistry, Registry,
    suite::{SuiteClient, content::CONFIG, content::ManifestBuilder, content::describe},
};
use zot_macros::boxed;
use zot_oci::{Digest, ManifestReference};
use zot_rpc::{
    NodeDialer, PlaneConnection, PlaneNetwork, PlaneServices, RemoteRegistry, serve_connections,
};

/// The first bytes of both ends.
const MAGIC: &[u8] = b"zotlane2";
/// How many bytes a connection buffers in each direction.
const WINDOW_BYTES: usize = 64 * 1024;
/// The blob and the tag of the served repository, `app`.
const BLOB: &[u8] = b"blob";
const TAG: &str = "latest";

static RUNTIME: LazyLock<Option<Runtime>> =
    LazyLock::new(|| Builder::new_current_thread().enable_all().build().ok());

/// A node with an image.
static SERVED: LazyLock<Arc<dyn Registry>> = LazyLock::new(|| {
    let registry: Arc<dyn Registry> = Arc::new(MemoryRegistry::default());
    let client = SuiteClient::new(&registry, "app");
    if let Some(runtime) = &*RUNTIME {
        runtime.block_on(async {
            client.push_blob(BLOB).await;
            let image = ManifestBuilder::image(&describe(CONFIG, BLOB), &[]).push(&[TAG]);
            let pushed = registry.put_manifest(&client.cx, &client.repository, image).await;
            assert!(pushed.is_ok(), "{pushed:?}");
        });
    }
    registry
});

/// Requests to a node.
pub(crate) fn requests(input: &[u8]) {
    let (Some(runtime), registry) = (&*RUNTIME, Arc::clone(&SERVED)) else { return };
    let (near, far) = duplex(WINDOW_BYTES);
    let services = PlaneServices { registry, cluster: None };
    let connections = stream::iter([Ok(PlaneConnection::new(far))]);
    let serving =
        serve_connections(connections, services, || Duration::ZERO, CancellationToken::new());
    let talking = talk(near, input);
    let answers = runtime.block_on(async { futures::join!(serving, talking).1 });
    assert!(answers.starts_with(MAGIC), "the node does not take this for a lane");
}

/// Sends the first bytes of a lane and the input, and returns everything that the other end sends.
async fn talk(connection: DuplexStream, input: &[u8]) -> Vec<u8> {
    let (mut inbound, mut outbound) = split(connection);
    let mut received = Vec::new();
    // The other end may close the connection at any time.
    let sending = async {
        let _ = outbound.write_all(&[MAGIC, input].concat()).await;
        let _ = outbound.shutdown().await;
    };
    let receiving = async { _ = inbound.read_to_end(&mut received).await };
    futures::join!(sending, receiving);
    received
}

/// A node that answers each connection with the same bytes.
#[derive(Debug)]
struct AnsweringNode {
    answer: Vec<u8>,
    has_answered: AtomicBool,
}

#[boxed]
impl PlaneNetwork for AnsweringNode {
    async fn connect(&self, _: &str) -> io::Result<PlaneConnection> {
        if self.has_answered.swap(true, Ordering::Relaxed) {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let (near, far) = duplex(WINDOW_BYTES);
        let answer = self.answer.clone();
        tokio::spawn(async move { talk(far, &answer).await });
        Ok(PlaneConnection::new(near))
    }
}

/// Answers of a node: to a request for a blob, to one for a manifest, and to one for its digest.
pub(crate) fn answers(input: &[u8]) {
    let Some(runtime) = &*RUNTIME else { return };
    let dial = || {
        let node = AnsweringNode { answer: input.to_vec(), has_answered: AtomicBool::new(false) };
        RemoteRegistry::dial(&NodeDialer::over(Arc::new(node)), "node:1")
    };
    let (cx, digest) = (CallContext::internal(), Digest::sha256(BLOB));
    runtime.block_on(async {
        let (Ok(first), Ok(second), Ok(third)) = (dial(), dial(), dial()) else { return };
        let (Ok(app), Ok(tag)) = ("app".parse(), TAG.parse::<ManifestReference>()) else { return };
        let blob = async {
            let Ok(FetchedBlob::Here(body)) =
                first.fetch_blob(&cx, &app, &digest, &BlobRequest::full_blob()).await
            else {
                return;
            };
            let size = body.size;
            if let Ok(pieces) = body.in_memory().try_collect::<Vec<_>>().await {
                let received: usize = pieces.iter().map(|piece| piece.len()).sum();
                assert_eq!(received as u64, size, "a part of a blob is taken for a whole one");
            }
        };
        let _ =
            join3(blob, second.get_manifest(&cx, &app, &tag), third.stat_manifest(&cx, &app, &tag))
                .await;
    });
}
