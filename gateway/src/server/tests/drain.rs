//! Draining, and the end of a server.

use std::{sync::Arc, time::Duration};

use tokio::{net::TcpStream, sync::Notify};

use crate::{
    http::HealthStage,
    sandbox::{
        FaultyRegistry, GatewaySandbox, RegistryFault, SandboxSettings,
        raw_http_connection::RawHttpConnection,
    },
    server::{DrainResult, ServerOptions},
};

/// A server whose requests for manifests wait until the test lets them go on.
async fn held(drain_timeout: Duration) -> (GatewaySandbox, Arc<Notify>, Arc<Notify>) {
    let registry = FaultyRegistry::new(RegistryFault::Held);
    let (entered, released) = (Arc::clone(&registry.entered), Arc::clone(&registry.released));
    let setup = SandboxSettings {
        registry: Arc::new(registry),
        server: ServerOptions { drain_timeout, ..ServerOptions::default() },
        ..SandboxSettings::default()
    };
    (GatewaySandbox::with(setup).await, entered, released)
}

async fn start_request(sandbox: &GatewaySandbox) -> RawHttpConnection {
    let mut wire = RawHttpConnection::connect(sandbox.address).await;
    wire.send("GET /v2/a/manifests/v1 HTTP/1.1\r\nHost: x\r\n\r\n").await;
    wire
}

#[tokio::test]
async fn requests_under_way_are_finished() {
    let (sandbox, entered, released) = held(Duration::from_secs(20)).await;
    let mut wire = start_request(&sandbox).await;
    entered.notified().await;
    sandbox.stop();
    while sandbox.gateway.health().stage() != HealthStage::Draining
        || TcpStream::connect(sandbox.address).await.is_ok()
    {
        tokio::task::yield_now().await;
    }
    released.notify_one();
    let answer = String::from_utf8(wire.read_to_end().await).unwrap();
    assert!(answer.starts_with("HTTP/1.1 404"), "{answer}");
    assert_eq!(sandbox.stopped().await, DrainResult { cut: 0 });
}

#[tokio::test]
async fn requests_under_way_are_finished_over_http2_too() {
    let (sandbox, entered, released) = held(Duration::from_secs(20)).await;
    let sandbox = sandbox.over_http2();
    let (reply, ()) = tokio::join!(sandbox.get("/v2/a/manifests/v1"), async {
        entered.notified().await;
        sandbox.stop();
        while sandbox.gateway.health().stage() != HealthStage::Draining {
            tokio::task::yield_now().await;
        }
        released.notify_one();
    });
    assert_eq!(reply.status, 404);
    assert_eq!(sandbox.stopped().await, DrainResult { cut: 0 });
}

#[tokio::test]
async fn requests_that_take_too_long_are_cut() {
    let (sandbox, entered, _released) = held(Duration::from_millis(50)).await;
    let mut wire = start_request(&sandbox).await;
    entered.notified().await;
    sandbox.stop();
    assert!(wire.read_to_end().await.is_empty());
    assert_eq!(sandbox.stopped().await, DrainResult { cut: 1 });
}

#[tokio::test]
async fn idle_connections_do_not_hold_the_server() {
    let sandbox = GatewaySandbox::start().await;
    let mut idle = RawHttpConnection::connect(sandbox.address).await;
    idle.send("GET /livez HTTP/1.1\r\nHost: x\r\n\r\n").await;
    idle.read_until("ok").await;
    let mut silent = RawHttpConnection::connect(sandbox.address).await;
    sandbox.stop();
    assert!(idle.read_to_end().await.is_empty());
    assert!(silent.read_to_end().await.is_empty());
    assert_eq!(sandbox.stopped().await, DrainResult { cut: 0 });
}

#[tokio::test]
async fn an_address_in_use_is_named() {
    let sandbox = GatewaySandbox::start().await;
    let address = sandbox.address.to_string();
    let again = crate::server::HttpServer::bind(
        &address,
        None,
        Arc::clone(&sandbox.gateway),
        &ServerOptions::default(),
    )
    .await;
    assert_eq!(again.unwrap_err().to_string(), format!("listen on {address}"));
}
