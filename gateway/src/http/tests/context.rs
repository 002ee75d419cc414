//! The context of calls to the registry. Headers of a client change its request ID and trace, and
//! nothing else.

use std::sync::Arc;

use axum::body::Body;
use zot_contract::{CallContext, CallSubject, MemoryRegistry, Registry};

use crate::{
    http::GatewayOptions,
    sandbox::{GatewaySandbox, RecordingRegistry, SandboxSettings, SimulatedAnswer},
};

const TRACE: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

/// The context that the registry gets for a request with these headers.
async fn context_with(headers: &[(&str, &str)]) -> CallContext {
    context_of("GET", "/v2/a/tags/list", false, headers).await
}

async fn context_of(
    method: &str,
    path: &str,
    has_events: bool,
    headers: &[(&str, &str)],
) -> CallContext {
    let recording = Arc::new(RecordingRegistry::new(
        Arc::new(MemoryRegistry::default()),
        SimulatedAnswer::Given,
    ));
    let registry: Arc<dyn Registry> = Arc::<RecordingRegistry>::clone(&recording);
    let sandbox = GatewaySandbox::with(SandboxSettings {
        registry,
        options: GatewayOptions { has_events, ..GatewayOptions::default() },
        ..SandboxSettings::default()
    })
    .await;
    let request = headers.iter().fold(sandbox.request(method, path), |request, (name, value)| {
        request.header(*name, *value)
    });
    sandbox.send(request.body(Body::empty()).unwrap()).await;
    let calls = std::mem::take(&mut *recording.calls.lock());
    calls.into_iter().next().unwrap()
}

#[tokio::test]
async fn what_only_the_cluster_may_say_is_not_taken_from_clients() {
    let hostile = [
        ("x-zot-view", "1"),
        ("x-zot-failover", "true"),
        ("x-zot-cluster-hop-count", "1"),
        ("x-forwarded-user", "admin"),
        ("x-remote-user", "admin"),
        ("zot-user", "admin"),
        ("user", "admin"),
        ("routed", "1"),
        ("grpc-metadata-user", "admin"),
        ("context-bin", "CgVhZG1pbg=="),
        ("grpc-timeout", "1n"),
    ];
    let cx = context_with(&hostile).await;
    assert_eq!((cx.subject, cx.routed, cx.trace), (CallSubject::Anonymous, None, None));
    assert!(!hostile.iter().any(|(_, value)| cx.request.to_string() == *value));
}

#[tokio::test]
async fn the_names_of_a_request_and_of_its_trace_are_passed_on() {
    let cx = context_with(&[("x-request-id", "r-1"), ("traceparent", TRACE)]).await;
    assert_eq!((cx.request.to_string(), cx.trace.unwrap().as_str()), ("r-1".to_owned(), TRACE));
    for nonsense in ["", "00-0-0-00", "ff-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"] {
        assert_eq!(context_with(&[("traceparent", nonsense)]).await.trace, None);
    }
}

#[tokio::test]
async fn events_name_the_client_of_a_change() {
    let delete = |has_events, agent| async move {
        context_of("DELETE", "/v2/a/manifests/v1", has_events, &[("user-agent", agent)])
            .await
            .client
    };
    let client = delete(true, "oras/1.2").await.unwrap();
    assert!(client.address.starts_with("127.0.0.1"), "{client:?}");
    assert_eq!((client.method.as_str(), client.user_agent.as_str()), ("DELETE", "oras/1.2"));
    let long = "x".repeat(1000);
    assert_eq!(delete(true, &long).await.unwrap().user_agent.len(), 256);
    assert_eq!(delete(false, "oras/1.2").await, None);
    assert_eq!(context_of("GET", "/v2/a/tags/list", true, &[]).await.client, None);
}
