//! OAuth 2.0 access tokens, with which a process authenticates to a service.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Request, StatusCode, Uri};
use serde_json::Value;
use tokio::{sync::Mutex, time::Instant};

use crate::{
    BoxError, BoxedBody, ResendableBody,
    http::{ServiceHttpClient, read_to_end},
};

/// The longest wait for the next bytes of a response.
const STALL: Duration = Duration::from_secs(10);

/// The largest response, in bytes.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// How long before its end a token is replaced. A short-lived token is replaced after half its
/// time.
const RENEW_BEFORE: Duration = Duration::from_secs(5 * 60);

/// The least time for which a token counts as valid by its `expires_on`. If this machine's clock is
/// ahead, each request would otherwise fetch a token.
const VALID_SECONDS_MIN: u64 = 60;

/// How often a token is dropped at most because the service rejected it.
const REJECTION_PAUSE: Duration = Duration::from_secs(10);

/// A login failed.
#[derive(Debug, thiserror::Error)]
#[error("log in at {place}")]
pub struct LoginError {
    /// The URL or the file that gives the credentials.
    pub place: String,
    /// Whether another attempt may succeed.
    pub is_temporary: bool,
    /// Why.
    #[source]
    pub source: BoxError,
}

/// A token service responded with an error.
#[derive(Debug, thiserror::Error)]
#[error("status {status}: {text}")]
struct LoginRefusal {
    status: StatusCode,
    text: String,
}

impl LoginError {
    /// Returns the status with which the token service refused, if it did.
    #[must_use]
    pub fn status(&self) -> Option<StatusCode> {
        self.source.downcast_ref::<LoginRefusal>().map(|refusal| refusal.status)
    }
}

/// A token, as the value of the header `Authorization`.
#[derive(Debug, Clone)]
pub struct AccessToken {
    header: HeaderValue,
    renewed_at: Instant,
    ends_at: Instant,
}

impl AccessToken {
    /// Creates a token that is valid for a time from now on. Returns `None` if a header cannot have
    /// it.
    #[must_use]
    pub fn new(token: &str, valid_for: Duration) -> Option<Self> {
        let mut header = HeaderValue::try_from(format!("Bearer {token}")).ok()?;
        header.set_sensitive(true);
        let ends_at = Instant::now() + valid_for;
        Some(Self { header, renewed_at: ends_at - RENEW_BEFORE.min(valid_for / 2), ends_at })
    }

    /// Returns the value of the header `Authorization`.
    #[must_use]
    pub fn header(&self) -> HeaderValue {
        self.header.clone()
    }

    /// Reads the response of a token service. Some write numbers as text, and some give the end of
    /// the token as a Unix time. The earlier end counts: Azure's identity endpoint caches tokens,
    /// and its `expires_in` counts from the time of issue.
    fn from_response(response: &Value) -> Option<Self> {
        let seconds = |key: &str| {
            let value = response.get(key)?;
            value.as_u64().or_else(|| value.as_str()?.parse().ok())
        };
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).ok()?;
        let until_end = seconds("expires_on")
            .map(|end| end.saturating_sub(now.as_secs()).max(VALID_SECONDS_MIN));
        let left = seconds("expires_in").into_iter().chain(until_end).min()?;
        Self::new(response.get("access_token")?.as_str()?, Duration::from_secs(left))
    }
}

/// The current token of a login. It is replaced before it ends.
#[derive(Debug, Default)]
pub struct AccessTokenCache(Mutex<CachedToken>);

#[derive(Debug, Default)]
struct CachedToken {
    token: Option<AccessToken>,
    rejected_at: Option<Instant>,
}

impl AccessTokenCache {
    /// Returns the value of the header `Authorization`. Requests a token with `fetch` only if the
    /// current one is about to end.
    ///
    /// # Errors
    /// `fetch` failed, and there is no valid token.
    pub async fn header(
        &self,
        fetch: impl Future<Output = Result<AccessToken, LoginError>> + Send,
    ) -> Result<HeaderValue, LoginError> {
        let mut cached = self.0.lock().await;
        let current = &mut cached.token;
        if current.as_ref().is_none_or(|token| token.renewed_at <= Instant::now()) {
            match (fetch.await, &*current) {
                (Ok(token), _) => *current = Some(token),
                (Err(error), Some(token)) if token.ends_at > Instant::now() => {
                    tracing::warn!(
                        error = &error as &dyn std::error::Error,
                        "could not renew an access token, trying again while it is valid"
                    );
                }
                (Err(error), _) => return Err(error),
            }
        }
        Ok(current
            .as_ref()
            .map(|token| token.header.clone())
            .unwrap_or(HeaderValue::from_static("")))
    }

    /// Drops a token that the service rejected with 401. Returns whether the next request gets
    /// another one.
    pub async fn reject(&self, header: &HeaderValue) -> bool {
        let mut cached = self.0.lock().await;
        if cached.token.as_ref().is_none_or(|token| token.header != *header) {
            return true;
        }
        if cached.rejected_at.is_some_and(|at| at.elapsed() < REJECTION_PAUSE) {
            return false;
        }
        *cached = CachedToken { token: None, rejected_at: Some(Instant::now()) };
        true
    }
}

/// Requests a token.
///
/// # Errors
/// The service refuses, or gives no token.
pub async fn request_token(
    client: &ServiceHttpClient,
    request: Request<ResendableBody>,
) -> Result<AccessToken, LoginError> {
    let place = place(request.uri());
    let response = request_json(client, request).await?;
    AccessToken::from_response(&response).ok_or_else(|| LoginError {
        place,
        is_temporary: false,
        source: "the response has no access token".into(),
    })
}

/// Sends a request whose response is JSON to a service for logins.
///
/// # Errors
/// The service refuses, or responds with something else.
pub async fn request_json(
    client: &ServiceHttpClient,
    request: Request<ResendableBody>,
) -> Result<Value, LoginError> {
    let place = place(request.uri());
    let response = request_bytes(client, request).await?;
    serde_json::from_slice(&response).map_err(|error| LoginError {
        place,
        is_temporary: false,
        source: error.into(),
    })
}

/// Returns the address of a request without its query, which may have secrets.
fn place(uri: &Uri) -> String {
    format!(
        "{}://{}{}",
        uri.scheme_str().unwrap_or_default(),
        uri.authority().map(ToString::to_string).unwrap_or_default(),
        uri.path()
    )
}

/// Sends a request to a service for logins, and returns the body of its response.
///
/// # Errors
/// The service refuses, or does not respond.
pub async fn request_bytes(
    client: &ServiceHttpClient,
    request: Request<ResendableBody>,
) -> Result<Bytes, LoginError> {
    let place = place(request.uri());
    let failed =
        |source: BoxError, is_temporary| LoginError { place: place.clone(), is_temporary, source };
    let request = request.map(|body| Box::pin(body.frames()) as BoxedBody);
    let response = client.send(request, STALL).await.map_err(|error| failed(error.into(), true))?;
    let status = response.status();
    let body = read_to_end(response.into_body(), RESPONSE_BYTES_MAX)
        .await
        .map_err(|error| failed(error, true))?;
    if !status.is_success() {
        let is_temporary = status.is_server_error() || status.as_u16() == 429;
        let text: String = String::from_utf8_lossy(&body).chars().take(500).collect();
        return Err(failed(LoginRefusal { status, text }.into(), is_temporary));
    }
    Ok(body)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn tokens_are_read_as_each_service_writes_them() {
        let in_an_hour = std::time::SystemTime::now() + Duration::from_secs(3600);
        let unix = in_an_hour.duration_since(std::time::UNIX_EPOCH).unwrap().as_secs().to_string();
        for response in [
            json!({"access_token": "t", "expires_in": 3600}),
            json!({"access_token": "t", "expires_in": "3600"}),
            json!({"access_token": "t", "expires_on": unix}),
            // A cached token, issued 23 hours ago.
            json!({"access_token": "t", "expires_in": "86400", "expires_on": unix}),
        ] {
            let token = AccessToken::from_response(&response).unwrap();
            let left = token.ends_at - Instant::now();
            assert!((3590..=3600).contains(&left.as_secs()), "{response}: {left:?}");
            assert_eq!(token.header, "Bearer t");
        }
        assert!(AccessToken::from_response(&json!({"error": "x"})).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_token_is_renewed_before_it_ends_and_used_while_that_fails() {
        let (tokens, fetched) = (AccessTokenCache::default(), std::cell::Cell::new(0));
        let fetch = |text: &'static str| {
            fetched.set(fetched.get() + 1);
            std::future::ready(Ok(AccessToken::new(text, Duration::from_secs(600)).unwrap()))
        };
        let refuse = || {
            let source = "no".into();
            std::future::ready(Err(LoginError { place: "x".into(), is_temporary: true, source }))
        };
        assert_eq!(tokens.header(fetch("one")).await.unwrap(), "Bearer one");
        assert_eq!(tokens.header(refuse()).await.unwrap(), "Bearer one");
        tokio::time::advance(Duration::from_secs(400)).await;
        assert_eq!(tokens.header(refuse()).await.unwrap(), "Bearer one");
        assert_eq!(tokens.header(fetch("two")).await.unwrap(), "Bearer two");
        tokio::time::advance(Duration::from_secs(700)).await;
        assert!(tokens.header(refuse()).await.is_err());
    }
}
