//! The sandbox of this crate's tests: a real server on its own port over a registry in memory, and
//! a small client.

mod faulty_registry;
mod held;
pub(crate) mod raw_http_connection;
mod recording_registry;
mod reply;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use axum::{
    body::Body,
    http::{Method, Request, Response, request::Builder},
};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use zot_admin::{AdminCall, AdminExecutor, AdminStream, start_operation};
use zot_auth::{AuthService, rate::RateLimits};
use zot_config::http::RateLimit;
use zot_contract::{MemoryRegistry, Registry};
use zot_oci::Digest;
use zot_runtime::telemetry::AccessLog;

pub(crate) use self::{
    faulty_registry::{FaultyRegistry, RegistryFault},
    recording_registry::{RecordingRegistry, SimulatedAnswer},
    reply::SandboxResponse,
};
use crate::{
    StorageOverview, StorageOverviewSource,
    http::{Gateway, GatewayOptions, GatewayServices, Health, RequestLogs, SearchExtension},
    pull_rules::PullRuleJudge,
    server::{DrainResult, HttpServer, ServerOptions},
    signature_verifier::ImageSignatureVerifier,
};

/// The longest wait of a test for anything.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// The settings of a sandbox.
pub(crate) struct SandboxSettings {
    pub(crate) registry: Arc<dyn Registry>,
    pub(crate) finder: Option<SearchExtension>,
    pub(crate) signatures: Option<ImageSignatureVerifier>,
    pub(crate) access: AuthService,
    pub(crate) options: GatewayOptions,
    pub(crate) server: ServerOptions,
    pub(crate) logs: RequestLogs,
    pub(crate) rate: Option<RateLimit>,
}

impl Default for SandboxSettings {
    fn default() -> Self {
        Self {
            registry: Arc::new(MemoryRegistry::default()),
            finder: None,
            signatures: None,
            access: AuthService::default(),
            options: GatewayOptions { outage_wait: Duration::ZERO, ..GatewayOptions::default() },
            server: ServerOptions::default(),
            logs: RequestLogs { access: AccessLog::disabled(), audit: None },
            rate: None,
        }
    }
}

/// A server under test, and a client of it.
pub(crate) struct GatewaySandbox {
    pub(crate) address: SocketAddr,
    pub(crate) gateway: Arc<Gateway>,
    client: Client<HttpConnector, Body>,
    stop: CancellationToken,
    served: JoinHandle<DrainResult>,
}

/// A registry without search, signatures and rate limits.
pub(crate) fn opened(registry: Arc<dyn Registry>, access: AuthService) -> GatewayServices {
    let access = ArcSwap::from_pointee(access);
    let storage_overview: StorageOverviewSource =
        Arc::new(|| Box::pin(async { StorageOverview::default() }));
    GatewayServices {
        registry,
        access,
        finder: None,
        signatures: None,
        pull_rules: PullRuleJudge::default(),
        rate: None,
        claims: None,
        storage_overview,
        administration: Arc::new(EchoAdministration),
    }
}

impl GatewaySandbox {
    pub(crate) async fn start() -> Self {
        Self::with(SandboxSettings::default()).await
    }

    pub(crate) async fn over(registry: impl Registry + 'static) -> Self {
        Self::with(SandboxSettings { registry: Arc::new(registry), ..SandboxSettings::default() })
            .await
    }

    pub(crate) async fn with(setup: SandboxSettings) -> Self {
        let sandbox = Self::starting(setup.options, setup.logs, &setup.server).await;
        sandbox.gateway.open(GatewayServices {
            finder: setup.finder,
            signatures: setup.signatures,
            rate: setup.rate.map(|rate| Arc::new(RateLimits::new(&rate, None))),
            ..opened(setup.registry, setup.access)
        });
        sandbox
    }

    /// A server that listens, but is not open yet.
    pub(crate) async fn starting(
        options: GatewayOptions,
        logs: RequestLogs,
        server: &ServerOptions,
    ) -> Self {
        let gateway = Arc::new(Gateway::new(options, Health::new(), logs));
        let server =
            HttpServer::bind("127.0.0.1:0", None, Arc::clone(&gateway), server).await.unwrap();
        let stop = CancellationToken::new();
        Self {
            address: server.address(),
            gateway,
            client: Client::builder(TokioExecutor::new()).build_http(),
            served: tokio::spawn(server.serve(stop.clone())),
            stop,
        }
    }

    /// The same, but its client speaks HTTP/2 from the first byte.
    pub(crate) fn over_http2(mut self) -> Self {
        self.client = Client::builder(TokioExecutor::new()).http2_only(true).build_http();
        self
    }

    pub(crate) fn request(&self, method: &str, path: &str) -> Builder {
        let method: Method = method.parse().unwrap();
        Request::builder().method(method).uri(format!("http://{}{path}", self.address))
    }

    /// Sends a request and leaves the response's body where it is.
    pub(crate) async fn respond(&self, request: Request<Body>) -> Response<Incoming> {
        tokio::time::timeout(PATIENCE, self.client.request(request)).await.unwrap().unwrap()
    }

    pub(crate) async fn send(&self, request: Request<Body>) -> SandboxResponse {
        let (head, body) = self.respond(request).await.into_parts();
        let body = tokio::time::timeout(PATIENCE, body.collect()).await.unwrap().unwrap();
        SandboxResponse::new(head, body.to_bytes())
    }

    pub(crate) async fn call(&self, method: &str, path: &str) -> SandboxResponse {
        self.send(self.request(method, path).body(Body::empty()).unwrap()).await
    }

    pub(crate) async fn get(&self, path: &str) -> SandboxResponse {
        self.call("GET", path).await
    }

    pub(crate) async fn get_with(&self, path: &str, header: &str, value: &str) -> SandboxResponse {
        self.send(self.request("GET", path).header(header, value).body(Body::empty()).unwrap())
            .await
    }

    /// Pushes a blob in one request.
    pub(crate) async fn push_blob(&self, name: &str, content: &'static str) -> Digest {
        let digest = Digest::sha256(content.as_bytes());
        let path = format!("/v2/{name}/blobs/uploads/?digest={digest}");
        let reply = self.send(self.request("POST", &path).body(content.into()).unwrap()).await;
        assert_eq!(reply.status, 201, "{reply:?}");
        digest
    }

    /// Pushes a manifest as an OCI image manifest.
    pub(crate) async fn push_manifest(
        &self,
        name: &str,
        reference: &str,
        content: &str,
    ) -> SandboxResponse {
        let request = self.request("PUT", &format!("/v2/{name}/manifests/{reference}"));
        let request = request.header("content-type", "application/vnd.oci.image.manifest.v1+json");
        self.send(request.body(content.to_owned().into()).unwrap()).await
    }

    /// Pushes a small image under a tag, and returns its manifest.
    pub(crate) async fn push_image(&self, name: &str, tag: &str) -> String {
        let config = self.push_blob(name, "{}").await;
        let manifest = image(&config, "");
        let reply = self.push_manifest(name, tag, &manifest).await;
        assert_eq!(reply.status, 201, "{reply:?}");
        manifest
    }

    /// Opens an upload and returns its location.
    pub(crate) async fn open_upload(&self, name: &str) -> String {
        let reply = self.call("POST", &format!("/v2/{name}/blobs/uploads/")).await;
        assert_eq!(reply.status, 202, "{reply:?}");
        reply.header("location").to_owned()
    }

    /// Signals the server to stop, without waiting.
    pub(crate) fn stop(&self) {
        self.stop.cancel();
    }

    /// Stops the server and returns how it ended.
    pub(crate) async fn stopped(self) -> DrainResult {
        self.stop.cancel();
        drop(self.client);
        tokio::time::timeout(PATIENCE, self.served).await.unwrap().unwrap()
    }
}

/// An image manifest with a config of two bytes, no layers, and more `fields`.
pub(crate) fn image(config: &Digest, fields: &str) -> String {
    format!(
        r#"{{"schemaVersion":2,"mediaType":"application/vnd.oci.image.manifest.v1+json","config":{{"mediaType":"application/vnd.oci.image.config.v1+json","digest":"{config}","size":2}},"layers":[]{fields}}}"#
    )
}

/// Responds to an operation with its call.
struct EchoAdministration;

impl AdminExecutor for EchoAdministration {
    fn execute(&self, call: AdminCall) -> AdminStream {
        start_operation(|responses| Box::pin(async move { responses.item(&call).await }))
    }
}
