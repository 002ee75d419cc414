//! Exports request traces to a collector (`extensions.traces`).

use std::{
    fs,
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use anyhow::Context as _;
use async_trait::async_trait;
use hyper::body::Bytes;
use opentelemetry_http::{HttpClient, HttpError, Request, Response};
use opentelemetry_otlp::{
    Protocol, SpanExporter, WithExportConfig as _, WithHttpConfig as _, WithTonicConfig as _,
    tonic_types::transport::{Certificate, ClientTlsConfig, Identity},
};
use opentelemetry_sdk::{
    Resource,
    error::OTelSdkResult,
    trace::{Sampler, SdkTracerProvider, SpanData},
};
use reqwest::Url;
use tokio::runtime::Handle;
use zot_config::{
    Config, ConfigWarning, KeyPath, ServerProgram,
    extensions::{TraceCollector, TracesProtocol},
};
use zot_http_client::{ProxyUse, client_builder};
use zot_runtime::{
    telemetry::chain,
    tls::{TrustedCertificates, with_certificate},
};

/// How long the process waits at its end until the last spans are sent.
const FLUSH_WITHIN: Duration = Duration::from_secs(2);

/// The name that a service has if nobody named it.
const UNNAMED: &str = "unknown_service";

/// Sends spans until it is dropped, and then the last ones. It needs the runtime.
pub(crate) struct TraceExporter(SdkTracerProvider);

impl TraceExporter {
    /// Records spans from now on, if the configuration asks for it. If that is not possible, the
    /// registry runs without them.
    pub(crate) fn start(part: ServerProgram, config: &Config) -> Option<Self> {
        let settings = config.extensions.traces.as_ref()?;
        let exporter = match exporter(&settings.collector()?) {
            Ok(exporter) => LoggingExporter { exporter, is_failing: AtomicBool::new(false) },
            Err(error) => {
                tracing::warn!(error = %chain(error.as_ref()), "tracing is disabled until this is fixed and the registry restarts");
                return None;
            }
        };
        let mut builder = SdkTracerProvider::builder()
            .with_batch_exporter(exporter)
            .with_resource(resource(part));
        if settings.sampling.is_some() {
            // The share is chosen before a trace begins.
            builder = builder.with_sampler(Sampler::ParentBased(Box::new(Sampler::AlwaysOn)));
        }
        let provider = builder.build();
        opentelemetry::global::set_tracer_provider(provider.clone());
        zot_traces::record(settings.sampling);
        Some(Self(provider))
    }
}

impl Drop for TraceExporter {
    fn drop(&mut self) {
        if let Err(error) = self.0.shutdown_with_timeout(FLUSH_WITHIN) {
            tracing::debug!(%error, "could not export the last traces");
        }
    }
}

/// Attributes of this process for the collector. `OTEL_SERVICE_NAME` and `OTEL_RESOURCE_ATTRIBUTES`
/// come first.
fn resource(part: ServerProgram) -> Resource {
    let found = Resource::builder().build();
    let named =
        found.get(&"service.name".into()).is_some_and(|name| !name.as_str().starts_with(UNNAMED));
    if named {
        found
    } else {
        Resource::builder().with_service_name(format!("zot-{}", part.name())).build()
    }
}

/// Warns if no traces can be sent. It needs the runtime.
pub(crate) fn check(config: &Config) -> Option<ConfigWarning> {
    let error = exporter(&config.extensions.traces.as_ref()?.collector()?).err()?;
    Some(ConfigWarning {
        path: KeyPath::of("extensions.traces"),
        message: format!("no traces are sent: {}", chain(error.as_ref())),
    })
}

/// Prepares to send traces. The collector need not be reachable yet.
fn exporter(collector: &TraceCollector) -> anyhow::Result<SpanExporter> {
    match collector.protocol {
        TracesProtocol::Grpc => {
            let mut builder = SpanExporter::builder().with_tonic().with_timeout(collector.timeout);
            if let Some(endpoint) = &collector.endpoint {
                builder = builder.with_endpoint(endpoint);
                // Without TLS, a system without CAs is no fault.
                if !endpoint.starts_with("http://") {
                    builder = builder.with_tls_config(grpc_tls(collector)?);
                }
            }
            Ok(builder.build()?)
        }
        TracesProtocol::Http => {
            // The library reads a variable too, which may name the other protocol.
            let mut builder = SpanExporter::builder()
                .with_http()
                .with_protocol(Protocol::HttpBinary)
                .with_timeout(collector.timeout);
            if let Some(endpoint) = &collector.endpoint {
                builder = builder.with_endpoint(endpoint);
            }
            Ok(builder.with_http_client(TraceHttpClient::new(collector)?).build()?)
        }
    }
}

fn grpc_tls(collector: &TraceCollector) -> anyhow::Result<ClientTlsConfig> {
    let read = |path: &Path| fs::read(path).with_context(|| format!("read `{}`", path.display()));
    let mut tls = ClientTlsConfig::new();
    tls = match &collector.ca_cert_file {
        Some(file) => tls.ca_certificate(Certificate::from_pem(read(file)?)),
        None => tls.with_native_roots(),
    };
    if let Some((certificate, key)) = &collector.identity {
        tls = tls.identity(Identity::from_pem(read(certificate)?, read(key)?));
    }
    Ok(tls)
}

/// Sends requests on the threads of the process: the exporter has a thread without a runtime.
#[derive(Debug)]
struct TraceHttpClient {
    client: reqwest::Client,
    runtime: Handle,
}

impl TraceHttpClient {
    fn new(collector: &TraceCollector) -> anyhow::Result<Self> {
        let trusted = collector
            .ca_cert_file
            .as_deref()
            .map_or_else(|| Ok(TrustedCertificates::of_system()), TrustedCertificates::read);
        let tls = match (trusted?.client()?, &collector.identity) {
            (builder, Some((certificate, key))) => with_certificate(builder, certificate, key)?,
            (builder, None) => builder.with_no_client_auth(),
        };
        let url = collector
            .endpoint
            .as_deref()
            .map(Url::parse)
            .transpose()
            .context("use the collector URL")?;
        if let Some(url) = &url {
            anyhow::ensure!(
                ["http", "https"].contains(&url.scheme()),
                "the collector URL must begin with http:// or https://"
            );
        }
        // The default collector is on this machine.
        let proxy = url.as_ref().map_or(ProxyUse::Direct, ProxyUse::towards);
        let builder = client_builder(tls, proxy).timeout(collector.timeout);
        Ok(Self { client: builder.build()?, runtime: Handle::current() })
    }
}

#[async_trait]
impl HttpClient for TraceHttpClient {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let request: reqwest::Request = request.try_into()?;
        let client = self.client.clone();
        let status =
            self.runtime.spawn(async move { client.execute(request).await }).await??.status();
        let mut response = Response::new(Bytes::new());
        *response.status_mut() = status;
        Ok(response)
    }
}

/// An exporter that logs when the collector stops responding, and when it recovers.
#[derive(Debug)]
struct LoggingExporter {
    exporter: SpanExporter,
    is_failing: AtomicBool,
}

impl opentelemetry_sdk::trace::SpanExporter for LoggingExporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let sent = self.exporter.export(batch).await;
        let was_failing = self.is_failing.swap(sent.is_err(), Ordering::Relaxed);
        match &sent {
            Err(error) if !was_failing => {
                tracing::warn!(%error, "cannot export traces to the collector: they are dropped until it recovers")
            }
            Ok(()) if was_failing => tracing::info!("exporting traces to the collector again"),
            _ => {}
        }
        sent
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.exporter.set_resource(resource);
    }
}
