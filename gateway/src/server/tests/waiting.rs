//! Clients that make the server wait.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use axum::body::Body;
use http::Request;
use http_body_util::BodyExt as _;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy, duplex, split};
use zot_auth::ClientPeer;
use zot_contract::{Registry, suite::SuiteClient};
use zot_oci::Digest;
use zot_runtime::progress::ProgressIo;
use zot_services::stall::{assert_in_time, missed_deadline, unless_stalled};

use crate::{
    http::{Gateway, GatewayOptions, Health},
    sandbox::{
        FaultyRegistry, GatewaySandbox, RegistryFault, SandboxSettings, opened,
        raw_http_connection::RawHttpConnection,
    },
    server::{ServerOptions, connection::ConnectionHandler},
};

/// Long enough for a busy machine to respond in time, and short enough to wait for.
const SHORT: Duration = Duration::from_millis(500);

fn impatient() -> SandboxSettings {
    SandboxSettings {
        options: GatewayOptions { body_progress: SHORT, ..GatewayOptions::default() },
        server: ServerOptions {
            header_read_timeout: SHORT,
            write_progress: SHORT,
            ..ServerOptions::default()
        },
        ..SandboxSettings::default()
    }
}

/// Reads until `end` has come. If the machine stalls, a short timeout closes the connection first.
async fn read_in_time(wire: &mut RawHttpConnection, end: &str) -> String {
    wire.try_read_until(end).await.unwrap_or_else(|error| missed_deadline(error))
}

#[tokio::test]
async fn a_connection_without_a_request_is_cut() {
    let sandbox = GatewaySandbox::with(impatient()).await;
    for silence in ["", "GE", "GET /v2/ HTTP/1.1\r\nHost: x\r\nX-Slow:"] {
        let mut wire = RawHttpConnection::connect(sandbox.address).await;
        wire.send(silence).await;
        assert!(wire.read_to_end().await.is_empty(), "{silence:?}");
    }
    let mut wire = RawHttpConnection::connect(sandbox.address).await;
    wire.send("PRI * HTTP/2.0\r\n").await;
    wire.read_to_end().await;
}

#[tokio::test]
async fn a_second_request_must_complete_its_head_too() {
    unless_stalled(SHORT / 2, async || {
        let sandbox = GatewaySandbox::with(impatient()).await;
        let mut wire = RawHttpConnection::connect(sandbox.address).await;
        wire.send("GET /livez HTTP/1.1\r\nHost: x\r\n\r\n").await;
        assert!(read_in_time(&mut wire, "ok").await.starts_with("HTTP/1.1 200"));
        wire.send("GET /livez HTTP/1.1\r\n").await;
        assert!(wire.read_to_end().await.is_empty());
    })
    .await;
}

#[tokio::test]
async fn an_idle_connection_is_closed_after_its_time() {
    unless_stalled(SHORT / 2, async || {
        let mut setup = impatient();
        setup.server.keep_alive_timeout = SHORT;
        let sandbox = GatewaySandbox::with(setup).await;
        let mut wire = RawHttpConnection::connect(sandbox.address).await;
        wire.send("GET /livez HTTP/1.1\r\nHost: x\r\n\r\n").await;
        assert!(read_in_time(&mut wire, "ok").await.starts_with("HTTP/1.1 200"));
        assert!(wire.read_to_end().await.is_empty());
    })
    .await;
}

#[tokio::test]
async fn a_body_that_stands_still_is_given_up_and_what_came_is_kept() {
    unless_stalled(SHORT / 2, async || {
        let sandbox = GatewaySandbox::with(impatient()).await;
        let upload = sandbox.open_upload("a").await;
        let mut wire = RawHttpConnection::connect(sandbox.address).await;
        wire.send(format!("PATCH {upload} HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\n01234"))
            .await;
        let answer = String::from_utf8(wire.read_to_end().await).unwrap();
        assert_in_time(!answer.is_empty(), "the connection was closed before the request came");
        assert!(answer.starts_with("HTTP/1.1 408"), "{answer}");
        assert!(answer.to_ascii_lowercase().contains("connection: close"), "{answer}");
        assert_eq!(sandbox.get(&upload).await.header("range"), "0-4");
    })
    .await;
}

#[tokio::test]
async fn a_slow_body_may_take_as_long_as_it_moves() {
    unless_stalled(SHORT / 2, async || {
        let mut setup = SandboxSettings::default();
        setup.options.body_progress = 4 * SHORT;
        let sandbox = GatewaySandbox::with(setup).await;
        let upload = sandbox.open_upload("a").await;
        let mut wire = RawHttpConnection::connect(sandbox.address).await;
        wire.send(format!("PATCH {upload} HTTP/1.1\r\nHost: x\r\nContent-Length: 600\r\n\r\n"))
            .await;
        // Together these take longer than one wait may.
        for _ in 0..6 {
            tokio::time::sleep(SHORT).await;
            wire.send("x".repeat(100)).await;
        }
        let head = wire.read_head().await;
        assert_in_time(!head.starts_with("http/1.1 408"), &head);
        assert!(head.starts_with("http/1.1 202"), "{head}");
    })
    .await;
}

#[tokio::test]
async fn a_body_that_trickles_is_given_up_and_what_came_is_kept() {
    unless_stalled(SHORT / 2, async || {
        let mut setup = SandboxSettings::default();
        setup.options.body_progress = 2 * SHORT;
        let sandbox = GatewaySandbox::with(setup).await;
        let upload = sandbox.open_upload("a").await;
        let mut wire = RawHttpConnection::connect(sandbox.address).await;
        wire.send(format!("PATCH {upload} HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\n"))
            .await;
        let mut sent = 0;
        while !wire.responds_within(SHORT / 5).await {
            wire.send("x").await;
            sent += 1;
        }
        assert_in_time(sent > 2, format!("the body was given up after {sent} bytes"));
        let answer = String::from_utf8(wire.read_to_end().await).unwrap();
        assert!(answer.starts_with("HTTP/1.1 408"), "{answer}");
        // After a stall, the reason is that nothing came at all.
        assert_in_time(answer.contains("at least 100 are expected"), &answer);
        assert_ne!(sandbox.get(&upload).await.header("range"), "0-0");
    })
    .await;
}

/// More bytes than socket buffers hold.
const LARGE_BYTES: usize = 64 << 20;

/// A server with short timeouts. The blob is pushed past the server, so that they do not disturb
/// the push.
async fn with_a_large_blob() -> (GatewaySandbox, Digest) {
    let setup = SandboxSettings { server: impatient().server, ..SandboxSettings::default() };
    let registry: Arc<dyn Registry> = Arc::clone(&setup.registry);
    let digest = SuiteClient::new(&registry, "a").push_blob(vec![b'x'; LARGE_BYTES]).await;
    (GatewaySandbox::with(setup).await, digest)
}

#[tokio::test]
async fn a_response_that_nobody_takes_is_cut() {
    unless_stalled(SHORT / 2, async || {
        let (sandbox, digest) = with_a_large_blob().await;
        let mut wire = RawHttpConnection::connect(sandbox.address).await;
        wire.send(format!("GET /v2/a/blobs/{digest} HTTP/1.1\r\nHost: x\r\n\r\n")).await;
        read_in_time(&mut wire, "\r\n\r\n").await;
        tokio::time::sleep(5 * SHORT).await;
        assert_in_time(wire.read_to_end().await.len() < LARGE_BYTES, "the response was not cut");
    })
    .await;
}

#[tokio::test]
async fn a_slow_response_may_take_as_long_as_the_client_reads() {
    unless_stalled(SHORT / 2, async || {
        let (sandbox, digest) = with_a_large_blob().await;
        let connections =
            ConnectionHandler::new(Arc::clone(&sandbox.gateway), None, &impatient().server);
        // Unlike the buffers of a socket, this one has room again as soon as the client reads
        // anything.
        let (mut client, stream) = duplex(1024);
        let (stream, peer) = (ProgressIo::new(stream, SHORT), ClientPeer::plain(sandbox.address));
        let activity = connections.begin(peer.address);
        tokio::spawn(async move { connections.serve_stream(stream, peer, None, activity).await });
        client
            .write_all(format!("GET /v2/a/blobs/{digest} HTTP/1.1\r\nHost: x\r\n\r\n").as_bytes())
            .await
            .unwrap();
        // At this pace, each piece of the blob takes longer than one wait may.
        let begun = Instant::now();
        while begun.elapsed() < 3 * SHORT {
            tokio::time::sleep(SHORT / 20).await;
            assert_in_time(client.read_exact(&mut [0; 1024]).await.is_ok(), "the response was cut");
        }
    })
    .await;
}

#[tokio::test]
async fn a_stream_of_http2_that_nobody_takes_is_cut_too() {
    unless_stalled(SHORT / 2, async || {
        let (sandbox, digest) = with_a_large_blob().await;
        let sandbox = sandbox.over_http2();
        let request =
            sandbox.request("GET", &format!("/v2/a/blobs/{digest}")).body(Body::empty()).unwrap();
        let response = sandbox.respond(request).await;
        assert_eq!(response.status(), 200);
        tokio::time::sleep(5 * SHORT).await;
        assert_in_time(response.into_body().collect().await.is_err(), "the stream was not cut");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_client_of_http2_answers_a_ping_after_the_bytes_before_it() {
    const BLOB_BYTES: usize = 1 << 20;
    let setup = SandboxSettings::default();
    let digest = SuiteClient::new(&setup.registry, "a").push_blob(vec![b'x'; BLOB_BYTES]).await;
    let gateway = Arc::new(Gateway::new(setup.options, Health::new(), setup.logs));
    gateway.open(opened(setup.registry, setup.access));
    let connections = ConnectionHandler::new(gateway, None, &setup.server);
    let ((client, near), (far, server)) = (duplex(1024), duplex(1024));
    tokio::spawn(async move {
        let peer = "192.0.2.1:5".parse().unwrap();
        connections
            .serve_stream(server, ClientPeer::plain(peer), None, connections.begin(peer))
            .await
    });
    let ((mut from_client, mut to_client), (mut from_server, mut to_server)) =
        (split(near), split(far));
    tokio::spawn(async move { copy(&mut from_client, &mut to_server).await });
    tokio::spawn(async move {
        copy(&mut (&mut from_server).take(100_000), &mut to_client).await?;
        // The first ping is sent after 30 s. It arrives after this pause.
        tokio::time::sleep(Duration::from_secs(70)).await;
        copy(&mut from_server, &mut to_client).await
    });
    let (mut sender, connection) =
        http2::handshake(TokioExecutor::new(), TokioIo::new(client)).await.unwrap();
    tokio::spawn(connection);
    let request =
        Request::get(format!("http://localhost/v2/a/blobs/{digest}")).body(Body::empty()).unwrap();
    let response = sender.send_request(request).await.unwrap();
    assert_eq!(response.into_body().collect().await.unwrap().to_bytes().len(), BLOB_BYTES);
}

#[tokio::test]
async fn a_response_that_takes_long_to_make_is_waited_for() {
    unless_stalled(SHORT / 2, async || {
        let mut setup = impatient();
        setup.registry = Arc::new(FaultyRegistry::new(RegistryFault::StuckBlobs));
        let sandbox = GatewaySandbox::with(setup).await;
        let digest = sandbox.push_blob("a", "content").await;
        let mut wire = RawHttpConnection::connect(sandbox.address).await;
        wire.send(format!("GET /v2/a/blobs/{digest} HTTP/1.1\r\nHost: x\r\n\r\n")).await;
        assert!(read_in_time(&mut wire, "\r\n\r\nx").await.starts_with("HTTP/1.1 200"));
        let cut = tokio::time::timeout(5 * SHORT, wire.read_to_end()).await;
        assert!(cut.is_err(), "the storage is slow, not the client");
    })
    .await;
}
