//! Clients for the registries of `extensions.replication`: other sites, and targets. They log in and
//! connect as the client for upstream registries does.

mod site;
mod source;
mod target_client;

use std::{path::Path, time::Duration};

use bytes::Bytes;
use http::{Method, StatusCode, header::AUTHORIZATION};
use reqwest::{RequestBuilder, Response};
use serde_json::Value;
use url::Url;
use zot_config::extensions::SyncRegistry;
use zot_graph::GraphError;
use zot_runtime::telemetry::chain;

pub use self::{
    site::{SiteClient, SiteDownloads, SiteLink},
    source::{SourceBlob, SourceClient, SourceManifest},
    target_client::{OutgoingBlob, TargetClient, TargetState},
};
use super::{
    InvalidUpstreamRegistry,
    client::{UpstreamClient, host_and_port, read_body},
    host_failure::HostFailure,
    login::{UpstreamAuthorization, UpstreamCredentialHelper, UpstreamCredentials, UpstreamLogins},
};
use crate::failure::UpstreamFailure;

/// The pause after a registry could not be reached.
const UNREACHABLE_PAUSE: Duration = Duration::from_millis(500);
/// The pause after it refused the credentials or limited the requests. Services lock accounts after
/// a few attempts.
const REFUSED_PAUSE: Duration = Duration::from_secs(10);
/// The most bytes of a refusal that are read, and the most characters of it that are shown.
const REFUSAL_BYTES_MAX: usize = 64 << 10;
const REFUSAL_SHOWN_MAX: usize = 300;

/// Why another site or a target did not do something.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// It does not have the content.
    #[error("the site or target does not have it")]
    Absent,
    /// The account of this site may not use the repository.
    #[error("{0}")]
    Denied(String),
    /// Every request to it would fail at the moment.
    #[error("{reason}")]
    Unreachable {
        /// The cause.
        reason: String,
        /// The time until the next attempt.
        pause: Duration,
    },
    /// This request failed; others may work.
    #[error("{0}")]
    Failed(String),
}

impl PeerError {
    /// Creates the error for a registry that does not respond.
    pub fn unreachable(reason: impl Into<String>) -> Self {
        Self::Unreachable { reason: reason.into(), pause: UNREACHABLE_PAUSE }
    }

    /// Creates a failure from an error with its causes.
    pub fn failed(error: impl std::error::Error + 'static) -> Self {
        Self::Failed(chain(&error).to_string())
    }
}

impl From<GraphError> for PeerError {
    fn from(error: GraphError) -> Self {
        Self::failed(error)
    }
}

impl From<UpstreamFailure> for PeerError {
    fn from(failure: UpstreamFailure) -> Self {
        match failure {
            UpstreamFailure::Absent | UpstreamFailure::TooNew { .. } => Self::Absent,
            UpstreamFailure::Unavailable { source, .. } => Self::Failed(chain(&source).to_string()),
        }
    }
}

impl From<zot_contract::RegistryError> for PeerError {
    fn from(error: zot_contract::RegistryError) -> Self {
        Self::failed(error)
    }
}

/// Sends requests with any method to one registry.
#[derive(Debug)]
struct PeerRequests {
    url: Url,
    client: UpstreamClient,
    logins: UpstreamLogins,
}

impl PeerRequests {
    /// Prepares requests to the first URL of `config`, with tokens for these `actions`.
    fn new(
        config: &SyncRegistry,
        credentials: Option<&Path>,
        actions: &'static str,
    ) -> Result<Self, InvalidUpstreamRegistry> {
        let named = config.urls.first().cloned().unwrap_or_else(|| zot_config::Secret::new(""));
        let named = super::parse((0, &named))?;
        let credentials = UpstreamCredentialHelper::new(config, &named)?.map_or_else(
            || UpstreamCredentials::new(credentials.map(Path::to_owned), host_and_port(&named)),
            UpstreamCredentials::Issued,
        );
        let url = super::connected(&named);
        Ok(Self {
            client: UpstreamClient::new(config, &url)?,
            logins: UpstreamLogins::new(
                &url,
                credentials,
                config.trusted_token_hosts.clone(),
                actions,
            ),
            url,
        })
    }

    /// Returns the URL of a path below a repository.
    fn url(&self, repository: &str, path: &str) -> Result<Url, PeerError> {
        self.url.join(&format!("/v2/{repository}/{path}")).map_err(PeerError::failed)
    }

    /// Sends a request that `describe` completes, and again if it needs a login.
    async fn send(
        &self,
        (method, url): (Method, &Url),
        repository: &str,
        describe: impl Fn(RequestBuilder) -> RequestBuilder + Send + Sync,
    ) -> Result<Response, PeerError> {
        let (login, shown) = (self.logins.at(url), self.authorization(url, repository).await?);
        let request = describe(self.request(method.clone(), url, shown.as_ref()).await?);
        let response = self.send_once(request).await?;
        if !login.may_renew(response.status(), shown.as_ref()) {
            return Ok(response);
        }
        let renewed =
            login.renew(&self.client, response.headers(), repository, shown.as_ref()).await;
        match renewed.map_err(|trouble| self.without_login(trouble, repository))? {
            Some(renewed) => {
                self.send_once(describe(self.request(method, url, Some(&renewed)).await?)).await
            }
            None => Ok(response),
        }
    }

    /// Returns the credentials for a request, if the host has required any.
    async fn authorization(
        &self,
        url: &Url,
        repository: &str,
    ) -> Result<Option<UpstreamAuthorization>, PeerError> {
        let shown = self.logins.at(url).show(&self.client, repository).await;
        shown.map_err(|trouble| self.without_login(trouble, repository))
    }

    async fn request(
        &self,
        method: Method,
        url: &Url,
        shown: Option<&UpstreamAuthorization>,
    ) -> Result<RequestBuilder, PeerError> {
        let request = self.client.towards(url).await?.request(method, url.clone());
        Ok(match shown {
            Some(shown) => request.header(AUTHORIZATION, &shown.header),
            None => request,
        })
    }

    async fn send_once(&self, request: RequestBuilder) -> Result<Response, PeerError> {
        request.send().await.map_err(|error| {
            let cause = chain(&error.without_url()).to_string();
            PeerError::unreachable(format!("{} does not respond: {cause}", self.host()))
        })
    }

    /// Returns a successful response, and the error for any other.
    async fn succeeded(&self, response: Response, repository: &str) -> Result<Response, PeerError> {
        let (status, host) = (response.status(), self.host());
        if status.is_success() {
            return Ok(response);
        }
        let body = read_body(response, REFUSAL_BYTES_MAX).await.unwrap_or_default();
        let reason = format!("{host} responds with {status}{}", explanation(&body));
        Err(match status {
            StatusCode::FORBIDDEN => PeerError::Denied(format!(
                "{reason}; give this site's account permissions for {repository}"
            )),
            StatusCode::UNAUTHORIZED => PeerError::Denied(format!(
                "{reason}; check the entry `{host}` in `credentialsFile`, and its permissions for {repository}"
            )),
            StatusCode::TOO_MANY_REQUESTS => {
                PeerError::Unreachable { reason, pause: REFUSED_PAUSE }
            }
            StatusCode::BAD_GATEWAY
            | StatusCode::SERVICE_UNAVAILABLE
            | StatusCode::GATEWAY_TIMEOUT => PeerError::unreachable(reason),
            _ => PeerError::Failed(reason),
        })
    }

    /// The error for a token service or a helper that gives no credentials.
    fn without_login(&self, trouble: HostFailure, repository: &str) -> PeerError {
        match trouble.failure.into() {
            PeerError::Failed(reason) => {
                let pause = trouble.pause.unwrap_or(UNREACHABLE_PAUSE).min(REFUSED_PAUSE);
                PeerError::Unreachable { reason, pause }
            }
            _ => PeerError::Denied(format!(
                "{} gives this site no token for {repository}",
                self.host()
            )),
        }
    }

    fn host(&self) -> String {
        host_and_port(&self.url)
    }
}

/// Returns the words of a refusal in the format of the distribution specification, after a colon.
fn explanation(body: &Bytes) -> String {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let error = &body["errors"][0];
    let text = error["detail"]["reason"].as_str().or(error["message"].as_str()).unwrap_or_default();
    let shown: String = text.chars().filter(|c| !c.is_control()).take(REFUSAL_SHOWN_MAX).collect();
    if shown.is_empty() { shown } else { format!(": {shown}") }
}
