//! Serves the metrics of a process on a dedicated port (`extensions.metrics.prometheus.listen`),
//! without TLS or authentication. Without such a port, the gateway serves them to clients who may
//! read them.

use std::{convert::Infallible, sync::Arc, time::Duration};

use anyhow::Context as _;
use http_body_util::Full;
use hyper::{
    Method, Request, Response, StatusCode, body::Bytes, header::CONTENT_TYPE, server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    time::sleep,
};
use zot_config::{Config, ServerProgram};
use zot_metrics::Gauges;
use zot_runtime::{
    listening::{BACKLOG, bind},
    tasks::{BackgroundTasks, spawn},
    version::{self, VERSION},
};

use crate::maintenance::MaintenanceMode;

/// The maximum number of connections. Each server of Prometheus has one.
const CONNECTIONS_MAX: usize = 32;

/// How long a client may take to send a request.
const REQUEST_WITHIN: Duration = Duration::from_secs(10);

/// The pause after a connection could not be accepted, for example because too many files are open.
const PAUSE: Duration = Duration::from_millis(100);

/// The health endpoint of Distribution's debug port. Its body lists the failed checks.
const DEBUG_HEALTH: &str = "/debug/health";

/// zot has these labels too.
static INFO: Gauges<4> = Gauges::new(
    "zot_info",
    "Version and commit of this binary. The value is always 1.",
    ["binaryType", "version", "commit", "goVersion"],
);

/// What the port serves.
struct MetricsPort {
    /// The path of the metrics, if they are enabled.
    path: Option<String>,
    maintenance: MaintenanceMode,
}

/// Serves the metrics among `tasks`, if the configuration has a port for them.
pub(crate) async fn serve(
    part: ServerProgram,
    config: &Config,
    maintenance: &MaintenanceMode,
    tasks: &BackgroundTasks,
) -> anyhow::Result<()> {
    // Probes use Distribution's debug port, which is open without metrics too.
    let metrics = config.extensions.metrics.as_ref();
    let metrics = metrics.filter(|metrics| metrics.enable || config.http.imitates_distribution());
    let Some(metrics) = metrics else { return Ok(()) };
    INFO.set([part.name(), VERSION, version::commit(), "none"], 1.0);
    let Some(address) = &metrics.prometheus.listen else {
        if part == ServerProgram::Node {
            tracing::warn!(
                "this node has no metrics port: set `extensions.metrics.prometheus.listen`"
            );
        }
        return Ok(());
    };
    let listener = bind(address).await.and_then(|socket| socket.listen(BACKLOG));
    let listener = listener
        .with_context(|| format!("listen on {address} (`extensions.metrics.prometheus.listen`)"))?;
    let path = metrics.enable.then(|| metrics.prometheus.path.clone());
    if let Some(path) = &path {
        tracing::info!("serving metrics at http://{}{path}", listener.local_addr()?);
    }
    let port = Arc::new(MetricsPort { path, maintenance: maintenance.clone() });
    let stop = tasks.stop();
    tasks.spawn("serve-metrics", async move {
        stop.run_until_cancelled(accept(listener, port)).await;
    });
    Ok(())
}

async fn accept(listener: TcpListener, port: Arc<MetricsPort>) {
    let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(place) = Arc::clone(&places).acquire_owned().await {
        match listener.accept().await {
            Ok((connection, _)) => {
                let port = Arc::clone(&port);
                spawn(async move {
                    serve_scrapes(connection, &port).await;
                    drop(place);
                });
            }
            Err(error) => {
                tracing::debug!(%error, "could not accept a metrics connection");
                sleep(PAUSE).await;
            }
        }
    }
}

/// Serves the requests of a connection.
async fn serve_scrapes(connection: TcpStream, port: &MetricsPort) {
    let service =
        service_fn(async |request: Request<_>| Ok::<_, Infallible>(respond(&request, port)));
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(REQUEST_WITHIN);
    if let Err(error) = builder.serve_connection(TokioIo::new(connection), service).await {
        tracing::debug!(%error, "a metrics connection failed");
    }
}

fn respond<B>(request: &Request<B>, port: &MetricsPort) -> Response<Full<Bytes>> {
    let is_metrics = port.path.as_deref() == Some(request.uri().path());
    let is_health = !is_metrics && request.uri().path() == DEBUG_HEALTH;
    let (status, text) = match request.method() {
        &Method::GET | &Method::HEAD if is_health && port.maintenance.is_on() => {
            (StatusCode::SERVICE_UNAVAILABLE, r#"{"maintenance":"file exists"}"#.to_owned())
        }
        &Method::GET | &Method::HEAD if is_health => (StatusCode::OK, "{}".to_owned()),
        _ if !is_metrics => {
            let hint = port.path.as_ref().map(|path| format!("the metrics are at {path}\n"));
            (StatusCode::NOT_FOUND, hint.unwrap_or_default())
        }
        &Method::GET | &Method::HEAD => (StatusCode::OK, zot_metrics::text()),
        _ => (StatusCode::METHOD_NOT_ALLOWED, String::new()),
    };
    let mut response = Response::new(Full::from(text));
    *response.status_mut() = status;
    let media_type = if is_health { "application/json" } else { zot_metrics::MEDIA_TYPE };
    response
        .headers_mut()
        .insert(CONTENT_TYPE, hyper::header::HeaderValue::from_static(media_type));
    response
}
