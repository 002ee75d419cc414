//! The HTTP client of all services: HTTP/1.1 over pooled connections. It limits the time without
//! progress instead of the total time.

mod body;
mod progress;
mod route;
mod tls;

use std::{io, sync::Arc, time::Duration};

use http::{
    HeaderValue, Method, Request, Response, StatusCode,
    header::{CONTENT_LENGTH, PROXY_AUTHORIZATION},
};
use http_body::Body as _;
use hyper_rustls::HttpsConnector;
use hyper_util::{
    client::legacy::{Client, Error, connect::HttpConnector},
    rt::{TokioExecutor, TokioTimer},
};
use tokio::{
    task::JoinError,
    time::{Instant, timeout},
};
use tokio_util::task::AbortOnDropHandle;
use zot_runtime::{
    fairness::{AdaptiveLimit, LimitRange, LoadSignal},
    tasks::spawn,
};

use crate::BoxedBody;
use body::SentBody;
pub use body::{ReceivedBody, read_to_end};
use progress::RequestProgress;
pub use progress::StallError;
use route::{Connector, EnvironmentProxies};
pub use tls::CertificateTrust;

/// How long an idle connection is kept. Services keep it for longer, so requests rarely meet a
/// connection that the service is closing.
const IDLE: Duration = Duration::from_secs(15);

/// The most idle connections.
const IDLE_CONNECTIONS_MAX: usize = 64;

/// The most bytes read at a time. If a reader is slow, up to three such buffers are in memory: the
/// one it has, the next one, and one that the connection has read ahead.
const BUFFER_BYTES_MAX: usize = 128 << 10;

/// The requests that may wait for the beginning of their response.
const REQUESTS: LimitRange =
    LimitRange { calls_min: 32, calls_first: 256, calls_max: 2048, calls_reserved: 16 };

/// An HTTP client. Clones share its connections.
#[derive(Debug, Clone)]
pub struct ServiceHttpClient {
    client: Client<HttpsConnector<Connector>, SentBody>,
    proxies: EnvironmentProxies,
    limit: Arc<AdaptiveLimit>,
}

/// A request got no response.
#[derive(Debug, thiserror::Error)]
pub enum HttpFailure {
    /// Nothing was sent or received for too long.
    #[error(transparent)]
    Stalled(#[from] StallError),
    /// The connection could not be made, or broke.
    #[error(transparent)]
    Broken(#[from] Error),
    /// The request was not sent.
    #[error("too many requests are waiting for the bucket")]
    Crowded,
    /// The process is stopping.
    #[error("the request was interrupted")]
    Interrupted(#[from] JoinError),
}

impl ServiceHttpClient {
    /// Creates a client that gives up connecting after the time `connect`.
    ///
    /// # Errors
    /// The system's certificates cannot be read.
    pub fn new(trust: CertificateTrust, connect: Duration) -> io::Result<Self> {
        let mut tcp = HttpConnector::new();
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(connect));
        tcp.enforce_http(false);
        let (tls, proxies) = (tls::configuration(trust)?, EnvironmentProxies::of_environment());
        let connector = hyper_rustls::HttpsConnectorBuilder::new()
            .with_tls_config(tls)
            .https_or_http()
            .enable_http1()
            .wrap_connector(proxies.clone().connector(tcp));
        let mut builder = Client::builder(TokioExecutor::new());
        builder
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX);
        builder.http1_max_buf_size(BUFFER_BYTES_MAX);
        let limit = Arc::new(AdaptiveLimit::new("bucket", REQUESTS));
        Ok(Self { client: builder.build(connector), proxies, limit })
    }

    /// Sends a request in its turn. It fails after the time `stall` without a byte sent or
    /// received, and so does the body of the response.
    ///
    /// # Errors
    /// There is no response.
    pub async fn send(
        &self,
        request: Request<BoxedBody>,
        stall: Duration,
    ) -> Result<Response<ReceivedBody>, HttpFailure> {
        let client = self.clone();
        // A task, so that a caller that is not polled holds no permit.
        let sending = spawn(async move {
            let Ok(Ok(_permit)) = timeout(stall, client.limit.semaphore().acquire()).await else {
                return Err(HttpFailure::Crowded);
            };
            let begun = Instant::now();
            let response = client.send_now(request, stall).await;
            match response.as_ref().map(Response::status) {
                Ok(StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE)
                | Err(HttpFailure::Stalled(_)) => {
                    client.limit.record(begun, LoadSignal::Overloaded)
                }
                Ok(_) => client.limit.record(begun, LoadSignal::Timely),
                Err(_) => {}
            }
            response
        });
        AbortOnDropHandle::new(sending).await?
    }

    async fn send_now(
        &self,
        mut request: Request<BoxedBody>,
        stall: Duration,
    ) -> Result<Response<ReceivedBody>, HttpFailure> {
        let progress = RequestProgress::new(stall);
        if let Some(login) = self.proxies.login(request.uri()) {
            request.headers_mut().insert(PROXY_AUTHORIZATION, login);
        }
        // hyper sends no length for an empty body, and Google responds to that with 411.
        if matches!(*request.method(), Method::POST | Method::PUT) && request.body().is_end_stream()
        {
            request.headers_mut().entry(CONTENT_LENGTH).or_insert(HeaderValue::from_static("0"));
        }
        let request = request.map(|body| SentBody::new(body, progress.clone()));
        let response = progress.watch(self.client.request(request)).await??;
        Ok(response.map(|body| ReceivedBody::new(body, stall)))
    }
}

#[cfg(test)]
mod tests;
