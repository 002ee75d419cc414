//! Clients that hold connections, or stop reading or sending, take nothing that others wait for.

use std::{net::SocketAddr, time::Duration};

use futures::future::join_all;
use http_body_util::BodyExt as _;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpSocket, TcpStream},
    time::timeout,
};
use zot_tests::{
    Client, Cluster, Registry, Sandbox, cluster::Services, content::bytes, in_both_shapes,
    in_each_shape, print_note, shapes::Shape, transfers, wait,
};

use crate::{
    tls,
    wire::{Wire, status},
};

const MIB: u64 = 1 << 20;
const DOWNLOADS_MAX: u64 = 8;
const STALLED_DOWNLOADS: u64 = 200;
/// The budget of `docs/design/connections-and-buffers.md`, and room for the allocator.
const GROWTH_BYTES_MAX: u64 = DOWNLOADS_MAX * 2 * MIB + STALLED_DOWNLOADS * MIB / 5 + 24 * MIB;
const UPLOADS_MAX: u64 = 4;
const CONNECTIONS_MAX: usize = 40;
/// The header with which a trusted proxy names the tenant that behaves.
const QUIET: (&str, &str) = ("x-forwarded-for", "192.0.2.1");
/// Announces a body of two bytes.
const MANIFEST_HEAD: &str = "PUT /v2/app/manifests/v1 HTTP/1.1\r\nHost: r\r\nContent-Length: 2\r\n\
    Content-Type: application/vnd.oci.image.manifest.v1+json\r\nExpect: 100-continue\r\n\r\n";

fn download_settings() -> Vec<(&'static str, Value)> {
    vec![
        ("/http/limits/downloadsMax", DOWNLOADS_MAX.into()),
        ("/http/limits/outageWait", "20s".into()),
        ("/http/trustedProxies", "127.0.0.1".into()),
    ]
}

/// Stalls downloads, pulls beside them, and then completes some of them.
async fn stall_downloads(connect: impl Fn() -> Client, peak_bytes: impl Fn() -> u64) {
    let (blob, client) = (bytes(1, 9 << 20), connect().patient());
    let digest = client.push_blob("app", &blob).await;
    let pull = async || {
        let reply = client.get_blob("app", &digest).header(QUIET.0, QUIET.1).await;
        assert!(reply.expect(200).body == blob);
    };
    pull().await;
    let (before, mut stalled) = (peak_bytes(), Vec::new());
    // An HTTP/2 connection has at most 128 streams.
    for noisy in [connect(), connect()] {
        for _ in 0..STALLED_DOWNLOADS / 2 {
            let response = noisy.get_blob("app", &digest).start().await.unwrap();
            assert_eq!(response.status(), 200);
            stalled.push(response.into_body());
        }
    }
    pull().await;
    // The first ones hold all slots, and must give them up for the last one.
    let last = stalled.pop().unwrap();
    stalled.truncate(DOWNLOADS_MAX as usize);
    assert!(timeout(wait::PATIENCE, last.collect()).await.unwrap().unwrap().to_bytes() == blob);
    stalled.truncate(2);
    for body in
        join_all(stalled.into_iter().map(|body| timeout(wait::PATIENCE, body.collect()))).await
    {
        assert!(body.unwrap().unwrap().to_bytes() == blob);
    }
    let growth = peak_bytes().saturating_sub(before);
    print_note(&format!("{STALLED_DOWNLOADS} stalled downloads took {} MiB", growth / MIB));
    assert!(growth <= GROWTH_BYTES_MAX);
}

/// Sends many more uploads at once than there are permits.
async fn crowd_uploads(client: Client, is_http2: bool, peak_bytes: impl Fn() -> u64) {
    // The budget of `docs/design/connections-and-buffers.md`.
    let (count, bytes_each) = if is_http2 { (24, 3 * MIB / 2) } else { (40, MIB / 2) };
    let (client, blob) = (client.patient(), bytes::Bytes::from(bytes(1, 3 << 20)));
    client.push_blob("app", &blob).await;
    let before = peak_bytes();
    join_all((0..count).map(async |_| {
        wait::until("the upload is stored", async || {
            let upload = client.start_upload("app").await;
            let body = futures::stream::iter([Ok(blob.clone())]);
            let reply = client.patch(&upload).stream(body).await;
            // A stall of the machine makes a node count as dead, or a client as slow.
            reply.status != 503 && reply.status != 408 && reply.expect(202).status == 202
        })
        .await;
    }))
    .await;
    let growth = peak_bytes().saturating_sub(before);
    print_note(&format!("{count} uploads took {} MiB", growth / MIB));
    assert!(growth <= UPLOADS_MAX * 2 * MIB + count * bytes_each + 24 * MIB);
}

/// Runs a test over HTTP/1.1 and then over HTTP/2. It gets a way to connect, whether that is
/// HTTP/2, and the peak memory of the largest process.
async fn over_tls(
    shape: Shape,
    settings: Vec<(&'static str, Value)>,
    test: impl AsyncFn(&dyn Fn() -> Client, bool, &dyn Fn() -> u64),
) {
    let (authority, directory) = (tls::authority(), tempfile::tempdir().unwrap());
    tls::install(directory.path(), &tls::issue(&authority, "127.0.0.1"));
    let [cert, key] = ["cert.pem", "key.pem"].map(|name| directory.path().join(name));
    let files = ("/http/tls", json!({"cert": cert, "key": key}));
    let (settings, trust) = (settings.into_iter().chain([files]), tls::trust(&authority));
    let in_both_protocols = async |url: String, peak_bytes: &dyn Fn() -> u64| {
        for http2 in [false, true] {
            let connect = || Client::https(&url, &tls::Trust { http2, ..trust.clone() });
            test(&connect, http2, peak_bytes).await;
        }
    };
    if shape == Shape::AllInOne {
        let builder = settings.fold(Sandbox::builder(), |all, (key, value)| all.set(key, value));
        let registry = builder.https(trust.clone()).start().await;
        in_both_protocols(registry.url(), &|| registry.memory_peak_bytes()).await;
    } else {
        let builder = settings.fold(Cluster::builder(), |all, (key, value)| all.set(key, value));
        let cluster = builder.sized(1, 1).https(trust.clone()).start().await;
        in_both_protocols(cluster.gateways()[0].url(), &|| cluster.memory_peak_bytes()).await;
    }
}

async fn crowd_uploads_over_tls(shape: Shape) {
    let settings = vec![("/http/limits/uploadsMax", UPLOADS_MAX.into())];
    over_tls(shape, settings, async |connect, is_http2, peak| {
        crowd_uploads(connect(), is_http2, peak).await
    })
    .await;
}
in_each_shape!(uploads_over_tls_stay_within_the_budget, crowd_uploads_over_tls);

async fn stall_downloads_over_tls(shape: Shape) {
    over_tls(shape, download_settings(), async |connect, _, peak| {
        stall_downloads(connect, peak).await
    })
    .await;
}
in_each_shape!(downloads_over_tls_stay_within_the_budget, stall_downloads_over_tls);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, PostgreSQL and Redis"]
async fn downloads_from_a_bucket_stay_within_the_budget() {
    let builder = Sandbox::builder().shared(&Services::shared_with_postgresql().await);
    let builder =
        download_settings().into_iter().fold(builder, |all, (key, value)| all.set(key, value));
    let registry = builder.start().await;
    stall_downloads(|| registry.client(), || registry.memory_peak_bytes()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, PostgreSQL and Redis"]
async fn downloads_of_segments_stay_within_the_budget() {
    let builder = Cluster::builder().sized(1, 2).shared(&Services::shared_with_postgresql().await);
    let builder =
        download_settings().into_iter().fold(builder, |all, (key, value)| all.set(key, value));
    let mut cluster = builder.prepare();
    for number in 0..2 {
        let node = cluster.node(number);
        node.set("/storage/blobCache", json!({"directory": node.directory().join("cache")}));
    }
    cluster.start().await;
    stall_downloads(|| cluster.gateways()[0].client(), || cluster.memory_peak_bytes()).await;
}

/// Opens a connection that sends `text`, and reads nothing.
async fn hold(address: SocketAddr, text: &str) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4096).unwrap();
    let mut stream = socket.connect(address).await.unwrap();
    stream.write_all(text.as_bytes()).await.unwrap();
    stream
}

async fn evict_connections(registry: Registry) {
    let address = registry.process_address();
    let digest = transfers::push(&registry.client(), "app", 1, 8).await;
    let download = format!("GET /v2/app/blobs/{digest} HTTP/1.1\r\nHost: r\r\n\r\n");
    for text in ["", "GET /v2/ HTTP/1.1\r\nHost: r\r\n\r\n", &download] {
        // All have the proxy's address. After a long stall of the machine, a small tenant loses an
        // idle connection too.
        wait::until("a probe gets in, and the quiet tenant keeps its connection", async || {
            let ping =
                format!("GET /livez HTTP/1.1\r\nHost: r\r\n{}: {}\r\n\r\n", QUIET.0, QUIET.1);
            let is_served = async |stream: &mut TcpStream| {
                let mut response = [0; 4096];
                stream.write_all(ping.as_bytes()).await.is_ok()
                    && timeout(wait::PATIENCE, stream.read(&mut response)).await.unwrap().is_ok()
                    && response.starts_with(b"HTTP/1.1 200")
            };
            let mut quiet = hold(address, "").await;
            let was_served = is_served(&mut quiet).await;
            let noisy = join_all((0..CONNECTIONS_MAX + 8).map(|_| hold(address, text))).await;
            // The last downloads begin only when earlier ones are evicted.
            for stream in noisy.iter().filter(|_| !text.is_empty()) {
                timeout(wait::PATIENCE, stream.readable()).await.unwrap().unwrap();
            }
            was_served
                && is_served(&mut hold(address, "").await).await
                && is_served(&mut quiet).await
        })
        .await;
    }
}

in_both_shapes!(
    silent_idle_and_stalled_connections_of_the_largest_tenant_keep_nobody_out,
    |settings| settings
        .set("/http/limits/connectionsMax", CONNECTIONS_MAX)
        .set("/http/limits/headerReadTimeout", "1h")
        .set("/http/limits/keepAliveTimeout", "1h")
        .set("/http/trustedProxies", "127.0.0.1"),
    evict_connections
);

async fn crowd_connections(registry: Registry) {
    let mut noisy = Vec::new();
    for number in 0..2 * CONNECTIONS_MAX {
        let mut wire = Wire::open(&registry).await;
        wire.send(MANIFEST_HEAD).await;
        if number < CONNECTIONS_MAX {
            assert_eq!(status(&wire.read_until("\r\n\r\n").await), 100);
        }
        noisy.push(wire);
    }
    let connect = || Client::new(&format!("http://{}", registry.process_address())).patient();
    connect().get("/livez").await.expect(200);
    connect().get("/v2/_catalog").header(QUIET.0, QUIET.1).await.expect(200);
    join_all(noisy.into_iter().enumerate().map(async |(number, mut wire)| {
        if number >= CONNECTIONS_MAX {
            assert_eq!(status(&wire.read_until("\r\n\r\n").await), 100);
        }
        wire.send("{}").await;
        // The manifest is invalid, unless a stall of the machine makes a node count as dead.
        let ended = status(&wire.read_until("\r\n\r\n").await);
        assert!(ended == 400 || ended == 503 && registry.shape() == Shape::Cluster, "{ended}");
    }))
    .await;
}

in_both_shapes!(
    a_tenant_with_too_many_busy_connections_loses_no_request_and_delays_nobody,
    |settings| settings
        .set("/http/limits/connectionsMax", CONNECTIONS_MAX)
        .set("/http/readTimeout", "1h")
        .set("/http/trustedProxies", "127.0.0.1"),
    crowd_connections
);

async fn evict_stalled_bodies(registry: Registry) {
    let address = registry.process_address();
    let noisy = join_all((0..CONNECTIONS_MAX + 8).map(|_| hold(address, MANIFEST_HEAD))).await;
    // The last ones get their `100 Continue` only when earlier ones are evicted.
    for stream in &noisy {
        timeout(wait::PATIENCE, stream.readable()).await.unwrap().unwrap();
    }
}

in_both_shapes!(
    connections_that_send_no_body_are_evicted,
    |settings| settings
        .set("/http/limits/connectionsMax", CONNECTIONS_MAX)
        .set("/http/readTimeout", "1h"),
    evict_stalled_bodies
);

in_both_shapes!(
    an_upload_that_stalls_gives_its_slot_to_the_next_one,
    |settings| settings.set("/http/limits/uploadsMax", 1).set("/http/readTimeout", "1h"),
    |registry| async move {
        let client = Client::new(&format!("http://{}", registry.process_address())).patient();
        let (upload, mut stalled) = (client.start_upload("app").await, Wire::open(&registry).await);
        let headers = "Host: r\r\nContent-Length: 9\r\nExpect: 100-continue";
        stalled.send(&format!("PATCH {upload} HTTP/1.1\r\n{headers}\r\n\r\n")).await;
        let continued = status(&stalled.read_until("\r\n\r\n").await);
        client.push_blob("app", b"waits for the slot").await;
        let ended = if continued == 100 {
            status(&stalled.read_until("\r\n\r\n").await)
        } else {
            continued
        };
        // A stall of the machine makes a node count as dead.
        assert!(ended == 408 || ended == 503 && registry.shape() == Shape::Cluster, "{ended}");
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, PostgreSQL and Redis"]
async fn uploads_that_stall_give_up_the_memory_for_parts() {
    let builder = Sandbox::builder().shared(&Services::shared_with_postgresql().await);
    let registry = builder.set("/http/readTimeout", "1h").start().await;
    let (client, mut stalled) = (registry.client().patient(), Vec::new());
    // 32 whole parts are the budget.
    let part = vec![0; 8 << 20];
    for _ in 0..32 {
        let upload = client.start_upload("app").await;
        let head =
            format!("PATCH {upload} HTTP/1.1\r\nHost: r\r\nContent-Length: 99999999\r\n\r\n");
        let mut stream = hold(registry.address(), &head).await;
        stream.write_all(&part).await.unwrap();
        stalled.push(stream);
    }
    timeout(Duration::from_secs(180), transfers::push(&client, "app", 1, 17)).await.unwrap();
    // Otherwise it would save all parts when their clients leave.
    drop(registry);
}
