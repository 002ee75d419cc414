//! containerd pulls while another tenant floods the cluster. `ZOT_TEST_FULL=1` runs the floods at
//! full size against the default limits. Otherwise both are a twentieth of that.

use std::{env, future::pending, net::SocketAddr, time::Duration};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::json;
use tokio::{io::AsyncWriteExt as _, net::TcpSocket, sync::mpsc, task::JoinSet, time::timeout};
use zot_services::{
    Postgres,
    proxy::{Fault, Proxy},
};
use zot_tests::{
    Client, Cluster, PASSWORDS,
    cluster::{Endpoints, Services},
    print_note, transfers, wait,
};

use crate::{
    containerd::Containerd,
    layout::{Layout, Packing},
    program::Program,
};

/// `bob:secret`.
const NOISY_LOGIN: &str = "Basic Ym9iOnNlY3JldA==";

#[derive(Debug, Clone, Copy)]
enum FloodKind {
    Crawler,
    StalledDownloads,
    IdleConnections,
    StartedUploads,
}

/// The floods, with their connections at full size.
const FLOODS: [(FloodKind, usize); 4] = [
    (FloodKind::Crawler, 2000),
    (FloodKind::StalledDownloads, 1000),
    (FloodKind::IdleConnections, 9000),
    (FloodKind::StartedUploads, 1000),
];

impl FloodKind {
    /// Returns when all connections have begun. The flood ends when the result is dropped.
    async fn start(self, connections: usize, address: SocketAddr, blob: &str) -> JoinSet<()> {
        let (mut tasks, (begun, mut all_begun)) = (JoinSet::new(), mpsc::unbounded_channel());
        for number in 0..connections {
            let begun = begun.clone();
            match self {
                Self::StalledDownloads => {
                    tasks.spawn(hold(address, format!("/v2/noisy/blobs/{blob}"), begun))
                }
                Self::IdleConnections => tasks.spawn(hold(address, "/v2/".to_owned(), begun)),
                Self::Crawler | Self::StartedUploads => {
                    tasks.spawn(self.repeat(address, number, begun))
                }
            };
            timeout(wait::PATIENCE, all_begun.recv()).await.expect("the flood connects");
        }
        tasks
    }

    async fn repeat(self, address: SocketAddr, number: usize, begun: mpsc::UnboundedSender<()>) {
        let client = Client::new(&format!("http://{address}"));
        begun.send(()).ok();
        for round in 0..u64::MAX {
            let call = match self {
                Self::Crawler => client.get_manifest("noisy", &format!("absent-{number}-{round}")),
                _ => client.post("/v2/noisy/blobs/uploads/"),
            };
            call.header("authorization", NOISY_LOGIN).try_send().await.ok();
        }
    }
}

/// Sends one request, and reads nothing.
async fn hold(address: SocketAddr, path: String, begun: mpsc::UnboundedSender<()>) {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_recv_buffer_size(4096).expect("a small buffer");
    socket.bind(([127, 0, 0, 2], 0).into()).expect("another loopback address");
    let mut stream = socket.connect(address).await.expect("a connection");
    let request = format!("GET {path} HTTP/1.1\r\nHost: r\r\nAuthorization: {NOISY_LOGIN}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.ok();
    begun.send(()).ok();
    pending::<()>().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs crane, containerd, zstd, S3, DynamoDB, PostgreSQL, Redis and root"]
async fn containerd_pulls_without_a_failure_during_each_flood() {
    let is_full = env::var("ZOT_TEST_FULL").as_deref() == Ok("1");
    let (divisor, pulls) = if is_full { (1, 5) } else { (20, 1) };
    let files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files }).expect("more files");
    let (containerd, crane) = (Containerd::start().await, Program::find("crane"));
    let database = Postgres::start().await;
    let distance = Proxy::start(database.port()).await;
    let [near, far] = [database.port(), distance.port()].map(|port| format!(":{port}/"));
    let postgresql = Some(database.url("postgres").replace(&near, &far));
    assert!(postgresql.as_ref().is_some_and(|url| url.contains(&far)));
    let policy =
        json!({"anonymousPolicy": ["read", "create"], "defaultPolicy": ["read", "create"]});
    let mut cluster = Cluster::builder()
        .sized(1, 2)
        .shared(&Endpoints { postgresql, ..Services::shared().await.endpoints() })
        .set("/http/auth/htpasswd/path", PASSWORDS)
        .set("/http/accessControl", json!({"repositories": {"**": policy}}))
        .set(
            "/http/limits",
            json!({"connectionsMax": 8192 / divisor, "downloadsMax": 256 / divisor}),
        )
        .prepare();
    for number in 0..2 {
        let node = cluster.node(number);
        node.set("/storage/blobCache", json!({"directory": node.directory().join("cache")}));
    }
    cluster.start().await;
    let address = cluster.gateway(0).address();
    let blob = transfers::push(&cluster.gateway(0).client().patient(), "noisy", 1, 16).await;
    let mut images = Vec::new();
    for seed in 0..FLOODS.len() * pulls {
        let mut layout = Layout::create(crane.home().join(seed.to_string()));
        let image = layout.image(seed as u64, "amd64", Packing::Gzip);
        layout.tag("v1", &image);
        let name = format!("{address}/quiet/app{seed}:v1");
        crane.run(&format!("push --insecure {} {name}", layout.path().display())).await;
        images.push((name, layout.digest("v1").to_owned()));
    }

    // The database is the limit, and not the CPU.
    distance.set(Fault::Latency(Duration::from_millis(10)));
    for ((kind, connections), images) in FLOODS.into_iter().zip(images.chunks(pulls)) {
        let mut flood = kind.start(connections / divisor, address, &blob).await;
        for (name, digest) in images {
            let pulled =
                containerd.images(&format!("pull --plain-http --snapshotter native {name}")).await;
            assert!(pulled.contains(digest), "{kind:?}: {pulled}");
        }
        flood.shutdown().await;
    }
    print_note(&format!(
        "floods: the largest process took {} MiB",
        cluster.memory_peak_bytes() >> 20
    ));
}
