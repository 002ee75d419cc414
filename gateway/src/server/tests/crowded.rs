//! More connections than slots, and more HTTP/2 uploads than permits.

use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures::{
    StreamExt as _,
    future::join_all,
    stream::{self, FuturesUnordered},
};
use http_body_util::BodyExt as _;
use hyper_util::{client::legacy::Client, rt::TokioExecutor};
use tokio::time::timeout;

use crate::sandbox::{
    GatewaySandbox, PATIENCE, SandboxSettings, raw_http_connection::RawHttpConnection,
};

/// The requests that one tenant gets served with one slot: it also gets half of the spare ones.
const SERVED: usize = 5;
const PING: &str = "GET /v2/ HTTP/1.1\r\nHost: x\r\n\r\n";

fn one_slot() -> SandboxSettings {
    let mut setup = SandboxSettings::default();
    setup.server.connections_max = 1;
    setup.server.header_read_timeout = 10 * PATIENCE;
    setup
}

async fn send(sandbox: &GatewaySandbox, text: &str) -> RawHttpConnection {
    let mut wire = RawHttpConnection::connect(sandbox.address).await;
    wire.send(text).await;
    wire
}

/// Starts requests that are served, and wait for a body of two bytes.
async fn occupy(sandbox: &GatewaySandbox) -> Vec<RawHttpConnection> {
    let head = "PUT /v2/a/manifests/v1 HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\
        Content-Type: application/vnd.oci.image.manifest.v1+json\r\nExpect: 100-continue\r\n\r\n";
    join_all([(); SERVED].map(async |()| {
        let mut wire = send(sandbox, head).await;
        assert!(wire.read_head().await.contains("100 continue"));
        wire
    }))
    .await
}

#[tokio::test]
async fn connections_beyond_the_limit_wait_but_health_checks_do_not() {
    let mut setup = one_slot();
    setup.server.waiting_connections_max = 3;
    let sandbox = GatewaySandbox::with(setup).await;
    let busy = occupy(&sandbox).await;
    let ping = async |_| send(&sandbox, PING).await.read_head().await;
    let mut waiting: FuturesUnordered<_> = (0..4).map(ping).collect();
    let rejected = waiting.next().await.unwrap();
    assert!(rejected.starts_with("http/1.1 503") && rejected.contains("connection: close"));
    for path in ["/livez", "/readyz", "/zot/api/v1/admin/doctor"] {
        let head = send(&sandbox, &PING.replace("/v2/", path)).await.read_head().await;
        // Nobody is an administrator here.
        let status = if path.ends_with('z') { "http/1.1 200" } else { "http/1.1 403" };
        assert!(head.starts_with(status), "{head}");
    }
    let scraped = send(&sandbox, &PING.replace("/v2/", "/metrics")).await.read_head().await;
    assert!(!scraped.starts_with("http/1.1 503"), "{scraped}");
    assert!(timeout(Duration::from_millis(100), waiting.next()).await.is_err());
    drop(busy);
    assert!(waiting.all(async |head| head.starts_with("http/1.1 200")).await);
}

#[tokio::test]
async fn the_streams_of_a_connection_wait_in_one_place() {
    let mut setup = one_slot();
    setup.server.waiting_connections_max = 1;
    let sandbox = GatewaySandbox::with(setup).await.over_http2();
    let busy = occupy(&sandbox).await;
    let mut waiting: FuturesUnordered<_> = (0..8).map(|_| sandbox.get("/v2/")).collect();
    assert!(timeout(Duration::from_millis(200), waiting.next()).await.is_err());
    drop(busy);
    assert!(waiting.all(async |reply| reply.status == 200).await);
}

#[tokio::test]
async fn a_connection_gives_up_its_slot_with_a_response_that_says_so() {
    let sandbox = GatewaySandbox::with(one_slot()).await;
    let retired = async {
        loop {
            let mut busy = occupy(&sandbox).await;
            tokio::time::sleep(Duration::from_millis(200)).await;
            busy[0].send("{}").await;
            if busy[0].read_head().await.contains("connection: close") {
                return busy[0].read_to_end().await;
            }
        }
    };
    assert!(!timeout(PATIENCE, retired).await.unwrap().is_empty());
}

#[tokio::test]
async fn only_some_connections_stay_open_with_the_buffer_of_a_large_body() {
    let mut setup = SandboxSettings::default();
    setup.server.connections_max = 64;
    let (sandbox, mut open) = (GatewaySandbox::with(setup).await, Vec::new());
    // One of the eight buffers is reserved.
    for (bytes, stays_open) in [(40_000, true); 7].into_iter().chain([(40_000, false), (2, true)]) {
        let head = format!(
            "PUT /v2/a/manifests/v1 HTTP/1.1\r\nHost: x\r\nContent-Length: {bytes}\r\n\
            Content-Type: application/vnd.oci.image.manifest.v1+json\r\n\r\n"
        );
        let mut wire = send(&sandbox, &(head + &" ".repeat(bytes))).await;
        assert_eq!(!wire.read_head().await.contains("connection: close"), stays_open);
        open.push(wire);
    }
    // A client that sends all of a refused body first must still get the response.
    let head = "PUT /v2/a/manifests/v1 HTTP/1.1\r\nHost: x\r\nContent-Length: 7000000\r\n\r\n";
    let mut refused = send(&sandbox, &(head.to_owned() + &" ".repeat(7_000_000))).await;
    let head = refused.read_head().await;
    assert!(head.starts_with("http/1.1 4") && head.contains("connection: close"), "{head}");
    refused.read_to_end().await;
}

#[tokio::test]
async fn a_silent_or_idle_connection_is_closed_to_make_room() {
    join_all(["", PING].map(async |text| {
        let mut setup = one_slot();
        setup.server.extra_connections_max = 1;
        let sandbox = GatewaySandbox::with(setup).await;
        let (mut first, mut second) = (send(&sandbox, text).await, send(&sandbox, text).await);
        tokio::select! {
            _ = first.read_to_end() => {}
            _ = second.read_to_end() => {}
        }
        assert_eq!(sandbox.get("/livez").await.status, 200);
    }))
    .await;
}

#[tokio::test]
async fn uploads_that_wait_leave_the_window_of_their_connection_open() {
    let mut setup = SandboxSettings::default();
    setup.options.uploads_max = 1;
    let sandbox = GatewaySandbox::with(setup).await.over_http2();
    let content = Bytes::from(vec![7; 2 << 20]);
    join_all((0..16).map(async |_| {
        let request = sandbox.request("PATCH", &sandbox.open_upload("a").await);
        assert_eq!(sandbox.send(request.body(content.clone().into()).unwrap()).await.status, 202);
    }))
    .await;
}

#[tokio::test]
async fn unread_bodies_are_limited_before_their_sender_is_known() {
    let mut setup = SandboxSettings::default();
    (setup.options.uploads_max, setup.options.early_requests_wait) = (1, 10 * PATIENCE);
    let sandbox = GatewaySandbox::starting(setup.options, setup.logs, &setup.server).await;
    let mut uploads = FuturesUnordered::new();
    for _ in 0..2 {
        let client = Client::builder(TokioExecutor::new()).http2_only(true).build_http();
        uploads.extend((0..65).map(|_| {
            let body = Body::from_stream(stream::pending::<std::io::Result<Bytes>>());
            client.request(sandbox.request("POST", "/v2/a/blobs/uploads/").body(body).unwrap())
        }));
    }
    let response = timeout(PATIENCE, uploads.next()).await.unwrap().unwrap().unwrap();
    assert_eq!(response.status(), 503);
    let body = response.into_body().collect().await.unwrap().to_bytes();
    assert!(String::from_utf8_lossy(&body).contains("upload_windows"));
}
