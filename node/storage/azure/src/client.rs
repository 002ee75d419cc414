//! Sends requests to Azure: signs them, and retries after transient failures.

use std::time::{Duration, SystemTime};

use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode,
    header::{AUTHORIZATION, CONTENT_LENGTH, DATE, RETRY_AFTER},
};
use percent_encoding::utf8_percent_encode;
use zot_bucket::{
    BoxError, BoxedBody, BucketLimits, RequestCounters, RequestKind, ResendableBody,
    SLOW_REQUEST_FACTOR, ServiceRefusal,
    http::{ReceivedBody, ServiceHttpClient, read_to_end},
    no_response_error,
};
use zot_http_client::SigningClock;
use zot_metrics::MeasuredStore;
use zot_ports::Error;
use zot_timing::ExponentialBackoff;

use crate::{
    escaping::{ESCAPED, ESCAPED_IN_PATHS},
    login::AzureLogin,
    responses::error_message,
    signature::signed_text,
};

/// The result of a request.
pub(crate) type AzureResult<T> = Result<T, AzureFailure>;

/// The version of the service that requests ask for.
const VERSION: &str = "2021-12-02";

/// The pauses before a request is sent again. Azure may ask for a longer one.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_millis(200), Duration::from_secs(3));
const ASKED_PAUSE_MAX: Duration = Duration::from_secs(30);

/// The largest response that is read into memory, in bytes. A list of 5,000 blobs is smaller.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The largest text of an error that is read, in bytes.
const ERROR_BYTES_MAX: usize = 64 << 10;

/// A client of one storage account.
#[derive(Debug)]
pub(crate) struct AzureClient {
    pub(crate) http: ServiceHttpClient,
    pub(crate) login: AzureLogin,
    pub(crate) account: String,
    /// The URL of the service, without a slash at its end.
    pub(crate) endpoint: String,
    pub(crate) limits: BucketLimits,
    pub(crate) counters: RequestCounters,
    /// The clock that signs requests and presigned URLs.
    pub(crate) clock: SigningClock,
}

/// A request for a container or a blob.
#[derive(Debug)]
pub(crate) struct AzureRequest {
    kind: RequestKind,
    method: Method,
    /// The path below the endpoint, not escaped.
    path: String,
    query: Vec<(&'static str, String)>,
    headers: HeaderMap,
    body: ResendableBody,
}

/// Why a request failed after all attempts.
#[derive(Debug)]
pub(crate) enum AzureFailure {
    /// Azure responded with an error.
    Refused { status: StatusCode, code: String, message: String },
    /// There was no response.
    Unanswered { source: BoxError, is_temporary: bool },
}

impl AzureRequest {
    pub(crate) fn new(kind: RequestKind, method: Method, path: String) -> Self {
        let (query, headers, body) = (Vec::new(), HeaderMap::new(), bytes::Bytes::new().into());
        Self { kind, method, path, query, headers, body }
    }

    pub(crate) fn query(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.query.push((name, value.into()));
        self
    }

    /// Adds a header. One with characters that headers cannot have is left out.
    pub(crate) fn header(mut self, name: &'static str, value: &str) -> Self {
        if let Ok(value) = HeaderValue::from_str(value) {
            self.headers.insert(HeaderName::from_static(name), value);
        }
        self
    }

    pub(crate) fn body(self, body: impl Into<ResendableBody>) -> Self {
        Self { body: body.into(), ..self }
    }
}

impl AzureFailure {
    pub(crate) fn is(&self, expected: &str) -> bool {
        matches!(self, Self::Refused { code, .. } if code == expected)
    }

    pub(crate) fn is_temporary(&self) -> bool {
        match self {
            Self::Refused { status, .. } => is_temporary(*status),
            Self::Unanswered { is_temporary, .. } => *is_temporary,
        }
    }

    /// Returns the error of the port. `act` names the failed action and its object.
    pub(crate) fn into_error(self, act: String) -> Error {
        let passes = self.is_temporary();
        match self {
            Self::Refused { status, code, message } => {
                let status = status.as_u16();
                ServiceRefusal { act, status, code, message, is_upload_gone: false }
                    .into_error(passes)
            }
            Self::Unanswered { source, .. } => no_response_error(act, source, passes),
        }
    }
}

fn is_temporary(status: StatusCode) -> bool {
    matches!(status.as_u16(), 408 | 429 | 500 | 502 | 503 | 504)
}

impl AzureClient {
    pub(crate) fn now(&self) -> SystemTime {
        self.clock.now()
    }

    /// Sends a request, several times if it fails for a temporary reason.
    pub(crate) async fn send(
        &self,
        request: &AzureRequest,
    ) -> Result<Response<ReceivedBody>, AzureFailure> {
        let (mut attempt, mut pause, mut has_new_token) = (1, BACKOFF.pause(0), false);
        loop {
            let signed = self.clock.ahead_seconds();
            let failure = match self.exchange(request).await {
                Ok((response, _)) if response.status().is_success() => return Ok(response),
                Ok((response, token)) => {
                    if response.status() == StatusCode::UNAUTHORIZED
                        && !has_new_token
                        && self.login.reject(token).await
                    {
                        has_new_token = true;
                        continue;
                    }
                    let text =
                        |name| response.headers().get(name).and_then(|text| text.to_str().ok());
                    if response.status() == StatusCode::FORBIDDEN
                        && self.clock.correct(text(DATE).unwrap_or_default(), signed)
                    {
                        continue;
                    }
                    let asked = text(RETRY_AFTER).and_then(|seconds| seconds.parse().ok());
                    pause = asked.map_or(pause, |seconds| {
                        Duration::from_secs(seconds).clamp(pause, ASKED_PAUSE_MAX)
                    });
                    refusal(response).await
                }
                Err(failure) => failure,
            };
            if !failure.is_temporary() || attempt >= self.limits.attempts_max {
                return Err(failure);
            }
            tokio::time::sleep(pause).await;
            attempt += 1;
            pause = BACKOFF.after(pause);
            MeasuredStore::Azure.retries();
        }
    }

    /// Sends a request, and reads the response into memory.
    pub(crate) async fn read(&self, request: &AzureRequest) -> Result<bytes::Bytes, AzureFailure> {
        let response = self.send(request).await?;
        let read = read_to_end(response.into_body(), RESPONSE_BYTES_MAX).await;
        read.map_err(|source| AzureFailure::Unanswered { source, is_temporary: true })
    }

    /// Sends a request once. Returns the response, and the access token that was sent.
    async fn exchange(
        &self,
        request: &AzureRequest,
    ) -> Result<(Response<ReceivedBody>, Option<HeaderValue>), AzureFailure> {
        let wrong = |source: BoxError| AzureFailure::Unanswered { source, is_temporary: false };
        let token = self.login.header(&self.http).await.map_err(|error| {
            let is_temporary = error.is_temporary;
            AzureFailure::Unanswered { source: error.into(), is_temporary }
        })?;
        let sent = self.signed(request, token.clone()).map_err(|error| wrong(error.into()))?;
        let call = MeasuredStore::Azure.call(self.counters.count(request.kind));
        let is_slow = matches!(request.kind, RequestKind::List | RequestKind::CompleteMultipart);
        let stall = self.limits.stall * if is_slow { SLOW_REQUEST_FACTOR } else { 1 };
        let answered = self.http.send(sent, stall).await;
        call.ended(!matches!(&answered, Ok(response) if !response.status().is_server_error()));
        answered
            .map(|response| (response, token))
            .map_err(|error| AzureFailure::Unanswered { source: error.into(), is_temporary: true })
    }

    fn signed(
        &self,
        request: &AzureRequest,
        token: Option<HeaderValue>,
    ) -> http::Result<Request<BoxedBody>> {
        let base =
            self.endpoint.splitn(4, '/').nth(3).map_or(String::new(), |path| format!("/{path}"));
        let path = utf8_percent_encode(&request.path, ESCAPED_IN_PATHS).to_string();
        let mut query: Vec<String> = request
            .query
            .iter()
            .map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, ESCAPED)))
            .collect();
        let mut headers = request.headers.clone();
        headers.insert("x-ms-date", httpdate::fmt_http_date(self.now()).parse()?);
        headers.entry("x-ms-version").or_insert(HeaderValue::from_static(VERSION));
        headers.insert(CONTENT_LENGTH, request.body.len().into());
        match &self.login {
            AzureLogin::Key(key) => {
                let (path, query) = (format!("{base}{path}"), &request.query);
                let text = signed_text(&self.account, &request.method, &path, query, &headers);
                let signature = format!("SharedKey {}:{}", self.account, key.sign(&text));
                headers.insert(AUTHORIZATION, signature.parse()?);
            }
            AzureLogin::Signature(signature) => query.push(signature.clone()),
            AzureLogin::Token(..) => headers.extend(token.map(|token| (AUTHORIZATION, token))),
        }
        let query = if query.is_empty() { String::new() } else { format!("?{}", query.join("&")) };
        let mut built = Request::builder()
            .method(request.method.clone())
            .uri(format!("{}{path}{query}", self.endpoint))
            .body(Box::pin(request.body.frames()) as BoxedBody)?;
        *built.headers_mut() = headers;
        Ok(built)
    }
}

/// Reads why Azure refused. Responses to `HEAD` have a code and no text.
async fn refusal(response: Response<ReceivedBody>) -> AzureFailure {
    let status = response.status();
    let code = response.headers().get("x-ms-error-code").and_then(|code| code.to_str().ok());
    let code = code.unwrap_or("no code").to_owned();
    let body = read_to_end(response.into_body(), ERROR_BYTES_MAX).await.unwrap_or_default();
    let message = error_message(&body).unwrap_or_else(|| "no text".to_owned());
    AzureFailure::Refused { status, code, message }
}
