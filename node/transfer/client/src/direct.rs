//! Sends requests with any method to one registry, without mirrors, redirects or retries. Its
//! callers repeat whole operations.

use std::{path::Path, time::Duration};

use bytes::Bytes;
use http::{Method, StatusCode, header::AUTHORIZATION};
use reqwest::{RequestBuilder, Response};
use serde_json::Value;
use url::Url;
use zot_config::extensions::SyncRegistry;
use zot_runtime::telemetry::chain;

use crate::{
    connection::{HttpClients, InvalidRegistry, api_url, host_and_port, parse_url, read_body},
    error::{PeerError, UNREACHABLE_PAUSE},
    host_failure::HostFailure,
    login::{CredentialHelperClient, RegistryAuthorization, RegistryCredentials, RegistryLogins},
};

/// The pause after a registry refused the credentials or limited the requests. Services lock
/// accounts after a few attempts.
const REFUSED_PAUSE: Duration = Duration::from_secs(10);
/// The most bytes of a refusal that are read, and the most characters of it that are shown.
const REFUSAL_BYTES_MAX: usize = 64 << 10;
const REFUSAL_SHOWN_MAX: usize = 300;

/// Sends requests with any method to one registry.
#[derive(Debug)]
pub(crate) struct DirectRequests {
    url: Url,
    pub(crate) client: HttpClients,
    pub(crate) logins: RegistryLogins,
}

impl DirectRequests {
    /// Prepares requests to the first URL of `config`, with tokens for these `actions`.
    pub(crate) fn new(
        config: &SyncRegistry,
        credentials: Option<&Path>,
        actions: &'static str,
    ) -> Result<Self, InvalidRegistry> {
        let named = config.urls.first().cloned().unwrap_or_else(|| zot_config::Secret::new(""));
        let named = parse_url((0, &named))?;
        let credentials = CredentialHelperClient::new(config, &named)?.map_or_else(
            || RegistryCredentials::new(credentials.map(Path::to_owned), host_and_port(&named)),
            RegistryCredentials::Issued,
        );
        let url = api_url(&named);
        Ok(Self {
            client: HttpClients::new(config, &url)?,
            logins: RegistryLogins::new(
                &url,
                credentials,
                config.trusted_token_hosts.clone(),
                actions,
            ),
            url,
        })
    }

    /// Returns the URL of a path below a repository.
    pub(crate) fn url(&self, repository: &str, path: &str) -> Result<Url, PeerError> {
        self.url.join(&format!("/v2/{repository}/{path}")).map_err(PeerError::failed)
    }

    /// Sends a request that `describe` completes, and again if it needs a login.
    pub(crate) async fn send(
        &self,
        (method, url): (Method, &Url),
        repository: &str,
        describe: impl Fn(RequestBuilder) -> RequestBuilder + Send + Sync,
    ) -> Result<Response, PeerError> {
        let login = self.logins.at(url);
        let authorization = self.authorization(url, repository).await?;
        let request = describe(self.request(method.clone(), url, authorization.as_ref()).await?);
        let response = self.send_once(request).await?;
        if !login.may_renew(response.status(), authorization.as_ref()) {
            return Ok(response);
        }
        let renewed =
            login.renew(&self.client, response.headers(), repository, authorization.as_ref()).await;
        match renewed.map_err(|failure| self.without_login(failure, repository))? {
            Some(renewed) => {
                self.send_once(describe(self.request(method, url, Some(&renewed)).await?)).await
            }
            None => Ok(response),
        }
    }

    /// Returns the credentials for a request, if the host has required any.
    pub(crate) async fn authorization(
        &self,
        url: &Url,
        repository: &str,
    ) -> Result<Option<RegistryAuthorization>, PeerError> {
        let authorization = self.logins.at(url).authorization(&self.client, repository).await;
        authorization.map_err(|failure| self.without_login(failure, repository))
    }

    pub(crate) async fn request(
        &self,
        method: Method,
        url: &Url,
        authorization: Option<&RegistryAuthorization>,
    ) -> Result<RequestBuilder, PeerError> {
        let request = self.client.towards(url).await?.request(method, url.clone());
        Ok(match authorization {
            Some(authorization) => request.header(AUTHORIZATION, &authorization.header),
            None => request,
        })
    }

    pub(crate) async fn send_once(&self, request: RequestBuilder) -> Result<Response, PeerError> {
        request.send().await.map_err(|error| {
            let cause = chain(&error.without_url()).to_string();
            PeerError::unreachable(format!("{} does not respond: {cause}", self.host()))
        })
    }

    /// Returns a successful response, and the error for any other.
    pub(crate) async fn succeeded(
        &self,
        response: Response,
        repository: &str,
    ) -> Result<Response, PeerError> {
        let status = response.status();
        let host = self.host();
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
            _ => PeerError::failed(reason),
        })
    }

    /// The error for a token service or a helper that gives no credentials.
    fn without_login(&self, failure: HostFailure, repository: &str) -> PeerError {
        match failure.failure {
            error @ PeerError::Failed { .. } => {
                let pause = failure.pause.unwrap_or(UNREACHABLE_PAUSE).min(REFUSED_PAUSE);
                PeerError::Unreachable { reason: error.to_string(), pause }
            }
            _ => PeerError::Denied(format!(
                "{} gives this site no token for {repository}",
                self.host()
            )),
        }
    }

    pub(crate) fn host(&self) -> String {
        host_and_port(&self.url)
    }
}

/// Returns the words of a refusal in the format of the distribution specification, after a colon.
fn explanation(body: &Bytes) -> String {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let error = &body["errors"][0];
    let text = error["detail"]["reason"].as_str().or(error["message"].as_str()).unwrap_or_default();
    let text: String = text.chars().filter(|c| !c.is_control()).take(REFUSAL_SHOWN_MAX).collect();
    if text.is_empty() { text } else { format!(": {text}") }
}
