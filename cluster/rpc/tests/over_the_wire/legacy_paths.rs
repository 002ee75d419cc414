//! Tests of administration calls between this release and `2919b011`, in both directions.

use std::{convert::Infallible, future, sync::Arc};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tonic::{
    Request, Response, Status,
    body::Body,
    codegen::http::{self, uri::PathAndQuery},
    service::Routes,
    transport::{Endpoint, server::TcpIncoming},
};
use tonic_prost::ProstCodec;
use tower::{ServiceExt as _, service_fn};
use zot_cluster::UntrustedCaller;
use zot_contract::{CallContext, Registry, RegistryCall, RegistryError, RegistryGate, Result};
use zot_oci::{Digest, RepositoryName};
use zot_proto::v1;
use zot_rpc::{NodeDialer, RemoteRegistry, UnreachablePeer};

use crate::wire::Server;

const ANSWER_SITE: &str = "/zot.v1.ManifestService/AnswerSite";
const ACCEPT_IMAGE: &str = "/zot.v1.ManifestService/AcceptImage";

/// A node of this release. It echoes the messages of sites, and cannot read the signed claim of any
/// other call.
#[derive(Debug, Default)]
struct CurrentNode {
    rejected: Mutex<Vec<&'static str>>,
}

impl RegistryGate for CurrentNode {
    fn admit(&self, _: &CallContext, call: RegistryCall<'_>) -> Result<&dyn Registry> {
        self.rejected.lock().push(call.method.name());
        Err(RegistryError::internal(UntrustedCaller::Unreadable))
    }

    async fn answer_site(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        message: Bytes,
    ) -> Result<Option<Bytes>> {
        Ok(Some(message))
    }
}

/// Makes a call at a literal path.
async fn call<Q, A>(
    server: &Server,
    path: &'static str,
    message: Q,
) -> std::result::Result<A, Status>
where
    Q: prost::Message + 'static,
    A: prost::Message + Default + 'static,
{
    let endpoint = Endpoint::from_shared(format!("http://{}", server.address)).unwrap();
    let mut client = tonic::client::Grpc::new(endpoint.connect().await.unwrap());
    client.ready().await.unwrap();
    let (path, codec) = (PathAndQuery::from_static(path), ProstCodec::<Q, A>::default());
    client.unary(Request::new(message), path, codec).await.map(Response::into_inner)
}

/// Responds to one request with the result of `respond`.
async fn unary<Q, A>(request: http::Request<Body>, respond: fn(Q) -> A) -> http::Response<Body>
where
    Q: prost::Message + Default + 'static,
    A: prost::Message + 'static,
{
    let service = service_fn(move |request: Request<Q>| {
        future::ready(Ok::<_, Status>(Response::new(respond(request.into_inner()))))
    });
    tonic::server::Grpc::new(ProstCodec::<A, Q>::default()).unary(service, request).await
}

/// Responds like a node of `2919b011`, whose router has no `AdminService`.
async fn legacy_node(
    request: http::Request<Body>,
) -> std::result::Result<http::Response<Body>, Infallible> {
    let echo = |asked: v1::SiteMessage| v1::SiteAnswer { answer: Some(asked.message) };
    let accept = |_: v1::AcceptImageRequest| v1::AcceptImageResponse {};
    match request.uri().path() {
        ANSWER_SITE => Ok(unary(request, echo).await),
        ACCEPT_IMAGE => Ok(unary(request, accept).await),
        _ => Routes::default().oneshot(request).await,
    }
}

#[tokio::test]
async fn a_node_serves_the_legacy_paths_and_the_current_ones() {
    let node = Arc::new(CurrentNode::default());
    let server = Server::start(node.clone(), 0).await;
    let (context, repository) = (Some(v1::Context::default()), "app".to_owned());
    let message = v1::SiteMessage {
        context: context.clone(),
        repository: repository.clone(),
        message: "hello".into(),
    };
    for path in [ANSWER_SITE, "/zot.v1.AdminService/AnswerSite"] {
        let response: v1::SiteAnswer = call(&server, path, message.clone()).await.unwrap();
        assert_eq!(response.answer.unwrap(), "hello", "{path}");
    }
    let digest = Digest::sha256(b"").to_string();
    let message = v1::AcceptImageRequest { context, repository, digest };
    call::<_, v1::AcceptImageResponse>(&server, ACCEPT_IMAGE, message).await.unwrap_err();
    assert_eq!(*node.rejected.lock(), ["AcceptImage"]);
}

#[tokio::test]
async fn a_client_falls_back_to_the_legacy_paths() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let serving = tonic::transport::Server::builder()
        .serve_with_incoming(service_fn(legacy_node), TcpIncoming::from(listener));
    let node = tokio::spawn(serving);
    let remote: &dyn Registry = &RemoteRegistry::dial(&NodeDialer::plain(), &address).unwrap();
    let (cx, app) = (CallContext::internal(), "app".parse().unwrap());
    // The node rejects the first attempt without reading its body, whatever its size.
    for size in [0, 5, 64 << 10] {
        let message = Bytes::from(vec![7; size]);
        assert_eq!(remote.answer_site(&cx, &app, message.clone()).await.unwrap(), Some(message));
    }
    remote.accept_image(&cx, &app, &Digest::sha256(b"")).await.unwrap();
    node.abort();
}

/// The status for an unreadable claim has the same code as that for an unknown method.
#[tokio::test]
async fn a_rejected_call_is_not_repeated_at_the_legacy_path() {
    let node = Arc::new(CurrentNode::default());
    let server = Server::start(node.clone(), 0).await;
    let remote: &dyn Registry = &server.remote();
    let (cx, app) = (CallContext::internal(), "app".parse().unwrap());
    let error = remote.accept_image(&cx, &app, &Digest::sha256(b"")).await.unwrap_err();
    assert_eq!(UnreachablePeer::disbelief(&error), Some(UntrustedCaller::Unreadable));
    assert_eq!(*node.rejected.lock(), ["AcceptImage"]);
}
