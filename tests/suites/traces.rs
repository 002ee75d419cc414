//! Traces: the spans that a collector gets for a push and a pull, over both protocols.

use std::{
    convert::Infallible,
    fs,
    net::SocketAddr,
    sync::{Arc, Mutex},
};

use bytes::{Buf, Bytes};
use futures::stream;
use http_body_util::{BodyExt, StreamBody};
use hyper::{
    HeaderMap, Request, Response,
    body::{Frame, Incoming},
    header::CONTENT_TYPE,
    service::service_fn,
};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use opentelemetry_proto::tonic::{
    collector::trace::v1::ExportTraceServiceRequest, trace::v1::Span,
};
use prost::Message as _;
use rustls::{
    RootCertStore, ServerConfig, crypto::aws_lc_rs, pki_types::PrivateKeyDer,
    server::WebPkiClientVerifier,
};
use serde_json::json;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpListener,
};
use tokio_rustls::TlsAcceptor;
use zot_tests::{Client, Cluster, Image, Sandbox, cluster::Services, content, digest_of, wait};

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const CLIENT: &str = "00f067aa0ba902b7";
/// The size of a layer that becomes a separate object, in bytes.
const LAYER_BYTES: usize = 300_000;

/// A collector of traces.
#[derive(Clone, Default)]
struct Collector(Arc<Mutex<Vec<Span>>>);

impl Collector {
    /// Starts it, and returns its address.
    async fn start(&self) -> SocketAddr {
        self.start_with(None).await
    }

    async fn start_with(&self, tls: Option<TlsAcceptor>) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, collector) = (listener.local_addr().unwrap(), self.clone());
        tokio::spawn(async move {
            while let Ok((connection, _)) = listener.accept().await {
                let (collector, tls) = (collector.clone(), tls.clone());
                tokio::spawn(async move {
                    match tls {
                        Some(tls) => collector.serve(tls.accept(connection).await.unwrap()).await,
                        None => collector.serve(connection).await,
                    }
                });
            }
        });
        address
    }

    async fn serve(self, connection: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) {
        let service = service_fn(move |request| {
            let collector = self.clone();
            async move { collector.take(request).await }
        });
        auto::Builder::new(TokioExecutor::new())
            .serve_connection(TokioIo::new(connection), service)
            .await
            .ok();
    }

    async fn take(
        &self,
        request: Request<Incoming>,
    ) -> Result<
        Response<impl hyper::body::Body<Data = Bytes, Error = Infallible> + use<>>,
        Infallible,
    > {
        let is_grpc =
            request.uri().path() == "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
        assert!(is_grpc || request.uri().path() == "/v1/traces", "{}", request.uri());
        let mut body = request.into_body().collect().await.unwrap().to_bytes();
        // A message over gRPC begins with its compression and its length.
        body.advance(if is_grpc { 5 } else { 0 });
        let request = ExportTraceServiceRequest::decode(body).unwrap();
        let scopes = request.resource_spans.into_iter().flat_map(|resource| resource.scope_spans);
        self.0.lock().unwrap().extend(scopes.flat_map(|scope| scope.spans));
        let trailers =
            HeaderMap::from_iter([("grpc-status".parse().unwrap(), "0".parse().unwrap())]);
        let frames = if is_grpc {
            vec![Ok(Frame::data(Bytes::from_static(&[0; 5]))), Ok(Frame::trailers(trailers))]
        } else {
            Vec::new()
        };
        let content_type = if is_grpc { "application/grpc" } else { "application/x-protobuf" };
        Ok(Response::builder()
            .header(CONTENT_TYPE, content_type)
            .body(StreamBody::new(stream::iter(frames)))
            .unwrap())
    }

    /// Waits for a chain of spans: each name begins with the given text, and each is a child of the
    /// one before. The first is a child of the client's.
    async fn has(&self, chain: &[&str]) {
        let is_there = || {
            let spans = self.0.lock().unwrap();
            let mut parents = vec![hex(CLIENT)];
            for name in chain {
                let children = spans.iter().filter(|span| {
                    span.name.starts_with(name) && parents.contains(&span.parent_span_id)
                });
                parents = children.map(|span| span.span_id.clone()).collect();
            }
            !parents.is_empty()
        };
        if !wait::within(wait::PATIENCE, async || is_there()).await {
            let names: Vec<String> =
                self.0.lock().unwrap().iter().map(|span| span.name.clone()).collect();
            panic!("no {chain:?} among {names:?}");
        }
        let trace = hex(TRACE);
        assert!(
            self.0.lock().unwrap().iter().all(|span| span.trace_id == trace),
            "only the client's requests are recorded"
        );
    }
}

fn hex(text: &str) -> Vec<u8> {
    (0..text.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap())
        .collect()
}

/// Pushes an image and pulls it, as parts of a trace.
async fn push_and_pull(client: &Client) {
    let parent = format!("00-{TRACE}-{CLIENT}-01");
    let image = Image::with_layers(7, vec![content::bytes(7, LAYER_BYTES)]);
    let layer = image.blobs().last().unwrap().to_vec();
    for blob in image.blobs() {
        let digest = digest_of(blob);
        client
            .post(&format!("/v2/app/blobs/uploads/?digest={digest}"))
            .header("traceparent", &parent)
            .body(blob.to_vec())
            .await
            .expect(201);
    }
    client
        .put_manifest("app", "v1", &image.manifest)
        .header("traceparent", &parent)
        .await
        .expect(201);
    client.get_manifest("app", "v1").header("traceparent", &parent).await.expect(200);
    client.get_blob("app", &digest_of(&layer)).header("traceparent", &parent).await.expect(200);
    // Chance picks no other request.
    client.get_manifest("app", "v1").await.expect(200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn a_push_and_a_pull_are_one_trace_through_gateway_node_and_stores() {
    let collector = Collector::default();
    let settings =
        json!({"endpoint": format!("http://{}", collector.start().await), "sampling": 0});
    let servers = Services::shared().await.endpoints();
    let cluster = Cluster::builder()
        .shared(&servers)
        .sized(1, 2)
        .set("/extensions/traces", settings)
        .start()
        .await;
    push_and_pull(&cluster.gateways()[0].client()).await;
    collector.has(&["PUT manifests", "PutManifest", "dynamodb TransactWriteItems"]).await;
    collector.has(&["POST uploads", "FinishUpload", "s3 "]).await;
    collector.has(&["GET manifests", "GetManifest", "dynamodb "]).await;
    collector.has(&["GET blobs", "", "s3 get"]).await;
    // The log is written in the background.
    wait::until("the log has the trace of each request", async || {
        let requests = cluster.gateways()[0].logs().with_message("HTTP API");
        requests.iter().filter(|line| line["traceId"] == TRACE).count() >= 5
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_process_sends_traces_over_http() {
    let collector = Collector::default();
    let settings = json!({"endpoint": format!("http://{}", collector.start().await), "protocol": "http", "sampling": 0});
    // The configuration counts, and no proxy leads to this machine.
    let variables = [
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"),
        ("HTTP_PROXY", "http://127.0.0.1:9"),
        ("http_proxy", "http://127.0.0.1:9"),
    ];
    let builder = variables
        .into_iter()
        .fold(Sandbox::builder(), |builder, (name, value)| builder.environment(name, value));
    let registry = builder.set("/extensions/traces", settings).start().await;
    push_and_pull(&registry.client()).await;
    collector.has(&["PUT manifests"]).await;
    collector.has(&["GET blobs"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_collector_is_checked_and_sees_a_certificate_by_the_standard_variables() {
    let made = rcgen::generate_simple_self_signed(vec!["127.0.0.1".to_owned()]).unwrap();
    let mut trusted = RootCertStore::empty();
    trusted.add(made.cert.der().clone()).unwrap();
    let provider = Arc::new(aws_lc_rs::default_provider());
    let clients =
        WebPkiClientVerifier::builder_with_provider(Arc::new(trusted), Arc::clone(&provider))
            .build()
            .unwrap();
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap();
    let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
    let mut config = config
        .with_client_cert_verifier(clients)
        .with_single_cert(vec![made.cert.der().clone()], key)
        .unwrap();
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    let tls = TlsAcceptor::from(Arc::new(config));
    for protocol in ["grpc", "http/protobuf"] {
        let collector = Collector::default();
        let address = collector.start_with(Some(tls.clone())).await;
        let builder = Sandbox::builder();
        let file = |name: &str, text: String| {
            let path = builder.directory().join(name);
            fs::write(&path, text).unwrap();
            path.to_str().unwrap().to_owned()
        };
        let (certificate, key) = (
            file("collector.pem", made.cert.pem()),
            file("collector.key", made.signing_key.serialize_pem()),
        );
        let variables = [
            ("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", protocol),
            ("OTEL_EXPORTER_OTLP_ENDPOINT", &format!("https://{address}")),
            ("OTEL_EXPORTER_OTLP_CERTIFICATE", &certificate),
            ("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", &certificate),
            ("OTEL_EXPORTER_OTLP_CLIENT_KEY", &key),
        ];
        let builder = variables
            .into_iter()
            .fold(builder, |builder, (name, value)| builder.environment(name, value));
        let registry = builder.set("/extensions/traces", json!({"sampling": 0})).start().await;
        push_and_pull(&registry.client()).await;
        collector.has(&["PUT manifests"]).await;
    }
}

#[tokio::test]
async fn traces_that_cannot_be_sent_keep_no_registry_from_starting() {
    let builder =
        Sandbox::builder().environment("OTEL_EXPORTER_OTLP_CERTIFICATE", "/nowhere/ca.pem");
    let registry = builder
        .set("/extensions/traces", json!({"endpoint": "https://127.0.0.1:4317"}))
        .start()
        .await;
    registry.client().get("/v2/").await.expect(200);
    let verified = registry.run_with("verify", &["--offline"]);
    assert!(
        verified.code == Some(0) && verified.stdout.contains("/nowhere/ca.pem"),
        "{verified:?}"
    );
}
