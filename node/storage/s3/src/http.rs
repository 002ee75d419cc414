//! The HTTP client below the SDK. It counts every request, signs it again if the clock of this
//! machine is wrong, and authenticates to Google if the bucket is there.
//!
//! The SDK's own client always checks certificates, and cannot tell a slow upload from a stalled
//! one.

use std::{sync::Arc, time::Duration};

use aws_smithy_runtime_api::{
    client::{
        connection::{CaptureSmithyConnection, ConnectionMetadata},
        http::{
            HttpClient, HttpConnector as Connector, HttpConnectorFuture, HttpConnectorSettings,
            SharedHttpConnector,
        },
        orchestrator::{HttpRequest, HttpResponse},
        result::ConnectorError,
        runtime_components::RuntimeComponents,
    },
    http::Request,
};
use aws_smithy_types::body::SdkBody;
use http::{
    HeaderMap, HeaderValue, Method, StatusCode,
    header::{AUTHORIZATION, DATE, USER_AGENT},
};
use hyper_util::client::legacy::connect::{CaptureConnection, capture_connection};
use zot_bucket::{
    BoxedBody, RequestCounters, RequestKind, SLOW_REQUEST_FACTOR,
    http::{CertificateTrust, HttpFailure, ServiceHttpClient},
};
use zot_http_client::SigningClock;
use zot_metrics::{MeasuredStore, StoreCall};

use crate::google::GoogleLogin;

/// The timeouts of the client.
#[derive(Debug, Clone, Copy)]
pub(crate) struct S3Timeouts {
    /// The longest time for connecting.
    pub(crate) connect: Duration,
    /// The longest time without a byte sent or received.
    pub(crate) stall: Duration,
}

/// An HTTP client. Clones share its connections.
#[derive(Debug, Clone)]
pub(crate) struct S3HttpClient {
    pub(crate) client: ServiceHttpClient,
    stall: Duration,
    user_agent: Option<HeaderValue>,
    counters: Arc<RequestCounters>,
    google: Option<Arc<GoogleLogin>>,
    /// The clock that signs requests.
    pub(crate) clock: SigningClock,
}

impl S3HttpClient {
    pub(crate) fn new(
        trust: CertificateTrust,
        timeouts: S3Timeouts,
        user_agent: Option<HeaderValue>,
        counters: Arc<RequestCounters>,
    ) -> std::io::Result<Self> {
        Ok(Self {
            client: ServiceHttpClient::new(trust, timeouts.connect)?,
            stall: timeouts.stall,
            user_agent,
            counters,
            google: None,
            clock: SigningClock::of("S3"),
        })
    }

    /// Makes it a client of Google, if there is a login.
    pub(crate) fn with_google(self, google: Option<Arc<GoogleLogin>>) -> Self {
        let clock = if google.is_some() { SigningClock::of("Google") } else { self.clock };
        Self { google, clock, ..self }
    }

    fn measured(&self) -> MeasuredStore {
        if self.google.is_some() { MeasuredStore::Gcs } else { MeasuredStore::S3 }
    }

    /// Replaces the signature by an access token. Google refuses Amazon headers beside it.
    async fn log_in(&self, request: &mut http::Request<BoxedBody>) -> Result<(), ConnectorError> {
        let Some(google) = &self.google else { return Ok(()) };
        let token = google.credentials().header(&self.client).await.map_err(|error| {
            let is_temporary = error.is_temporary;
            if is_temporary {
                ConnectorError::io(error.into())
            } else {
                ConnectorError::user(error.into())
            }
        })?;
        let amazons: Vec<_> = request
            .headers()
            .keys()
            .filter(|name| name.as_str().starts_with("x-amz-") || name.as_str().starts_with("amz-"))
            .cloned()
            .collect();
        for name in amazons {
            request.headers_mut().remove(name);
        }
        request.headers_mut().insert(AUTHORIZATION, token);
        Ok(())
    }

    /// Prepares a request, and begins to measure it.
    fn prepare(
        &self,
        request: HttpRequest,
    ) -> Result<(http::Request<BoxedBody>, StoreCall), ConnectorError> {
        let request: Request<SdkBody> = request;
        let mut request =
            request.try_into_http1x().map_err(|error| ConnectorError::user(error.into()))?;
        let call = self.measured().call(self.counters.count(kind(&request)));
        if is_retry(request.headers()) {
            self.measured().retries();
        }
        if let Some(name) = &self.user_agent {
            request.headers_mut().insert(USER_AGENT, name.clone());
        }
        Ok((request.map(|body| Box::pin(body) as BoxedBody), call))
    }

    async fn exchange(self, request: HttpRequest) -> Result<HttpResponse, ConnectorError> {
        let signed = self.clock.ahead_seconds();
        let stall = if is_slow(&request) { self.stall * SLOW_REQUEST_FACTOR } else { self.stall };
        let (mut request, call) = self.prepare(request)?;
        self.log_in(&mut request).await?;
        let token =
            self.google.as_ref().and_then(|_| request.headers().get(AUTHORIZATION).cloned());
        let capture = capture_connection(&mut request);
        if let Some(connection) = request.extensions().get::<CaptureSmithyConnection>() {
            // With this, the SDK does not reuse a connection after an error.
            connection.set_connection_retriever(move || Some(metadata(&capture)));
        }
        let answered = self.client.send(request, stall).await;
        call.ended(!matches!(&answered, Ok(response) if !response.status().is_server_error()));
        let response = answered.map_err(|failure| match failure {
            HttpFailure::Stalled(stalled) => ConnectorError::timeout(stalled.into()),
            // A failure below HTTP may not happen on another connection, so the SDK may retry.
            HttpFailure::Broken(error) => ConnectorError::io(error.into()),
            HttpFailure::Crowded | HttpFailure::Interrupted(_) => {
                ConnectorError::timeout(failure.into())
            }
        })?;
        if response.status() == StatusCode::FORBIDDEN
            && self.clock.correct(date(response.headers()), signed)
        {
            return Err(ConnectorError::io(
                "the clock of this machine differs from that of S3: the request is signed again with the time of S3".into(),
            ));
        }
        if response.status() == StatusCode::UNAUTHORIZED
            && let Some((google, token)) = self.google.as_ref().zip(token)
            && google.reject(&token).await
        {
            return Err(ConnectorError::io(
                "Google rejected the access token: the request is sent again with a new one".into(),
            ));
        }
        HttpResponse::try_from(response.map(SdkBody::from_body_1_x))
            .map_err(|error| ConnectorError::other(error.into(), None))
    }
}

/// Whether the request completes a multipart upload, or lists objects or multipart uploads.
fn is_slow(request: &HttpRequest) -> bool {
    let names: &[&str] =
        if request.method() == "POST" { &["uploadId"] } else { &["list-type", "uploads"] };
    let query = request.uri().split_once('?').map_or("", |(_, query)| query);
    query.split('&').any(|pair| names.contains(&pair.split('=').next().unwrap_or_default()))
}

/// Whether the SDK has sent the request before: it numbers the attempts, as in `attempt=2; max=3`.
fn is_retry(headers: &HeaderMap) -> bool {
    let attempt = headers.get("amz-sdk-request").and_then(|value| value.to_str().ok());
    attempt.is_some_and(|attempt| {
        attempt.starts_with("attempt=") && !attempt.starts_with("attempt=1;")
    })
}

/// Returns the kind of a request. The SDK's own requests have one too.
fn kind<B>(request: &http::Request<B>) -> RequestKind {
    let query = request.uri().query().unwrap_or_default();
    let asks = |name: &str| query.split('&').any(|pair| pair.split('=').next() == Some(name));
    match *request.method() {
        Method::PUT if request.headers().contains_key("x-amz-copy-source") => RequestKind::Copy,
        Method::PUT if asks("partNumber") => RequestKind::UploadPart,
        Method::PUT => RequestKind::Put,
        Method::HEAD => RequestKind::Head,
        Method::GET if asks("list-type") || asks("uploads") || asks("uploadId") => {
            RequestKind::List
        }
        Method::GET => RequestKind::Get,
        Method::DELETE if asks("uploadId") => RequestKind::AbortMultipart,
        Method::DELETE => RequestKind::Delete,
        Method::POST if asks("uploads") => RequestKind::CreateMultipart,
        Method::POST if asks("uploadId") => RequestKind::CompleteMultipart,
        _ => RequestKind::Other,
    }
}

fn date(headers: &HeaderMap) -> &str {
    headers.get(DATE).and_then(|date| date.to_str().ok()).unwrap_or_default()
}

fn metadata(capture: &CaptureConnection) -> ConnectionMetadata {
    let capture = capture.clone();
    let poison = move || {
        if let Some(connection) = &*capture.connection_metadata() {
            connection.poison();
        }
    };
    ConnectionMetadata::builder().proxied(false).poison_fn(poison).build()
}

impl Connector for S3HttpClient {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        HttpConnectorFuture::new(self.clone().exchange(request))
    }
}

impl HttpClient for S3HttpClient {
    fn http_connector(
        &self,
        _: &HttpConnectorSettings,
        _: &RuntimeComponents,
    ) -> SharedHttpConnector {
        SharedHttpConnector::new(self.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_classified_by_method_and_query() {
        for (method, uri, expected) in [
            (Method::PUT, "/b/k?x-id=PutObject", RequestKind::Put),
            (Method::PUT, "/b/k?x-id=UploadPart&partNumber=3&uploadId=u", RequestKind::UploadPart),
            (Method::GET, "/b/k?x-id=GetObject", RequestKind::Get),
            (Method::GET, "/b?list-type=2&prefix=uploads", RequestKind::List),
            (Method::GET, "/b?uploads", RequestKind::List),
            (Method::POST, "/b/k?uploads", RequestKind::CreateMultipart),
            (Method::POST, "/b/k?uploadId=u", RequestKind::CompleteMultipart),
            (Method::DELETE, "/b/k?uploadId=u", RequestKind::AbortMultipart),
            (Method::DELETE, "/b/k", RequestKind::Delete),
            (Method::HEAD, "/b/k", RequestKind::Head),
        ] {
            let request =
                http::Request::builder().method(method).uri(format!("http://s3{uri}")).body(());
            assert_eq!(kind(&request.unwrap()), expected, "{uri}");
        }
    }
}
