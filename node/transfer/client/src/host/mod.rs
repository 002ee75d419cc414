//! One host of a registry. After a failure it gets no requests for a while.

mod admission;
pub(crate) mod backoff;
pub(crate) mod budget;
mod head_support;
mod rate_limiter;

use std::{sync::Arc, time::Duration};

use http::{
    HeaderMap, HeaderName, StatusCode,
    header::{AUTHORIZATION, CONTENT_TYPE, LOCATION},
};
use reqwest::Response;
use tokio::time::timeout_at;
use url::Url;
use zot_config::extensions::SyncRegistry;
use zot_runtime::{fairness::FairSemaphore, telemetry::chain};
use zot_traces::RequestSpan;

pub use self::budget::RequestAllowance;
use self::{
    backoff::{BackoffScope, HostBackoff},
    budget::HostRequestBudget,
    head_support::HeadSupport,
    rate_limiter::HostRateLimiter,
};
use crate::{
    cache_chain::HostMark,
    connection::{ClientError, HttpClients, host_and_port},
    deadlines::RequestDeadlines,
    error::PeerError,
    host_failure::{HostFailure, HostFailureScope},
    login::{RegistryAuthorization, RegistryCredentials, RegistryLogins},
    metrics,
    request::{RegistryRequest, RequestKind},
    traffic::UpstreamTraffic,
};

/// The most redirects that a request follows.
const REDIRECTIONS_MAX: usize = 5;
/// How long a mirror that sent a damaged blob gets no requests for blobs of the same repository.
/// Clients try again within this time.
const DAMAGED_PAUSE: Duration = Duration::from_secs(600);
pub(crate) const DIGEST: HeaderName = HeaderName::from_static("docker-content-digest");

/// One host of a registry.
#[derive(Debug)]
pub(crate) struct RegistryHost {
    url: Url,
    mark: HostMark,
    /// The registry that this host mirrors.
    mirrored: Option<String>,
    client: HttpClients,
    logins: RegistryLogins,
    backoff: HostBackoff,
    heads: HeadSupport,
    budget: HostRequestBudget,
    rate_limiter: Option<HostRateLimiter>,
    requests: FairSemaphore,
    traffic: Arc<UpstreamTraffic>,
    /// Its name in metrics.
    label: String,
}

impl RegistryHost {
    /// The host at `url`; a mirror if `mirrored` names a registry.
    pub(crate) fn new(
        config: &SyncRegistry,
        url: &Url,
        mirrored: Option<String>,
        credentials: RegistryCredentials,
    ) -> Result<Self, ClientError> {
        Ok(Self {
            client: HttpClients::new(config, url)?,
            logins: RegistryLogins::new(
                url,
                credentials,
                config.trusted_token_hosts.clone(),
                "pull",
            ),
            backoff: HostBackoff::new(config.retry_delay, config.max_retry_delay),
            heads: HeadSupport::default(),
            budget: HostRequestBudget::default(),
            rate_limiter: config.requests_per_second.and_then(HostRateLimiter::new),
            requests: admission::request_limit(),
            traffic: UpstreamTraffic::for_entry(config),
            label: config.wildcard().map_or_else(|| host_and_port(url), str::to_owned),
            url: url.clone(),
            mark: HostMark::new(),
            mirrored,
        })
    }

    /// Whether the host is this process: several replicas may have the same configuration.
    pub(crate) fn is_this_process(&self) -> bool {
        self.mark.is_this_process()
    }

    /// Whether the host mirrors a registry.
    pub(crate) fn is_mirror(&self) -> bool {
        self.mirrored.is_some()
    }

    /// Returns the rest of the host's pause, if it has one.
    pub(crate) fn remaining_pause(&self) -> Option<Duration> {
        self.backoff.left_of_host()
    }

    /// Whether the host could not be reached the last time.
    pub(crate) fn was_unreachable(&self) -> bool {
        self.backoff.has_host_failed()
    }

    /// The requests that the host allows, as far as it says so.
    pub(crate) fn allowance(&self) -> Option<RequestAllowance> {
        self.budget.last()
    }

    /// Sends a request and returns the successful response.
    pub(crate) async fn request(
        &self,
        request: &RegistryRequest<'_>,
    ) -> Result<Response, PeerError> {
        if request.kind == RequestKind::Digest && self.heads.are_refused() {
            return Err(PeerError::Absent);
        }
        self.expect_unpaused(request)?;
        let _turn = self.admit(request).await?;
        // The host may have asked for a pause meanwhile.
        self.expect_unpaused(request)?;
        let admitted;
        let request =
            match self.rate_limiter.as_ref().filter(|_| request.cache_chain.is_for_copies()) {
                Some(rate_limiter) => {
                    // No client waits for a copy, so its turn may come late, and its time begins then.
                    rate_limiter.admit_copy().await;
                    admitted = RegistryRequest {
                        deadlines: RequestDeadlines::scheduled(),
                        ..request.clone()
                    };
                    &admitted
                }
                None => request,
            };
        let late = || Err(PeerError::failed("timed out waiting for a response").into());
        let response = timeout_at(request.deadlines.until, self.follow(request))
            .await
            .unwrap_or_else(|_| late());
        self.count(response.as_ref().ok());
        if let Ok(response) = &response {
            self.learn(request, response);
        }
        match response.and_then(|response| self.judge(request, response)) {
            Err(HostFailure { failure, .. }) if failure.is_absent_or_denied() => {
                self.end_backoff(request);
                Err(failure)
            }
            // The host works, and still serves its public content. Some refuse HEAD and the referrers
            // API even for that, so the request that replaces them decides.
            Err(HostFailure { failure, .. }) if failure.is_of_untrusted_service() => {
                self.end_backoff(request);
                Err(match request.kind {
                    RequestKind::Digest | RequestKind::Referrers => PeerError::Absent,
                    _ => failure,
                })
            }
            Err(failure) => Err(self.failed(request, failure)),
            Ok(response) => {
                self.end_backoff(request);
                Ok(response)
            }
        }
    }

    fn expect_unpaused(&self, request: &RegistryRequest<'_>) -> Result<(), PeerError> {
        let Some(left) = self.backoff.left(request) else { return Ok(()) };
        Err(PeerError::after(left, format!("{} failed a moment ago", self.name())))
    }

    /// Counts a request by its response, if it got one.
    pub(crate) fn count(&self, response: Option<&Response>) {
        self.traffic.count_upstream_request();
        metrics::count_response(&self.label, response.map(Response::status));
    }

    /// Starts the pause that `failure` calls for. Logs only the first failure in a row.
    pub(crate) fn failed(&self, request: &RegistryRequest<'_>, failure: HostFailure) -> PeerError {
        // One client's rate limit or revoked password must not hold up the others.
        if request.cache_chain.login().is_some()
            && (failure.extent == HostFailureScope::Kind || failure.is_refusal())
        {
            return failure.for_one_client();
        }
        let PeerError::Failed { cause, .. } = failure.failure else {
            return failure.failure;
        };
        let host = self.name();
        let part = BackoffScope::new(request, failure.extent);
        let what = part.to_string();
        let pause = self.backoff.begin(part, failure.pause);
        if pause.is_first {
            let error = chain(&cause);
            let next = pause.length;
            tracing::warn!(host, %error, pause_ms = next.as_millis(), "{host} {what}, next try in {next:?}; cached images are still served");
        }
        PeerError::Failed { cause, retry_after: pause.length }
    }

    /// Notes that this host sent nothing of a blob, or bytes with another digest. If this is a
    /// mirror, the next attempt goes to another host.
    pub(crate) fn sent_damaged(&self, request: &RegistryRequest<'_>, failure: PeerError) {
        if self.mirrored.is_some() {
            self.failed(
                request,
                HostFailure {
                    extent: HostFailureScope::Repository,
                    pause: Some(DAMAGED_PAUSE),
                    failure,
                },
            );
        }
    }

    /// Ends the pause for the repository that a request is about.
    pub(crate) fn end_repository_pause(&self, request: &RegistryRequest<'_>) {
        self.backoff.end_repository_pause(request);
    }

    fn end_backoff(&self, request: &RegistryRequest<'_>) {
        if self.backoff.end(request) {
            let host = self.name();
            let what = request.kind.describe(request.repository);
            tracing::info!(host, "{host} serves requests for {what} again");
        }
    }

    /// Learns from a response how many requests are left, and whether the host supports HEAD for
    /// manifests.
    fn learn(&self, request: &RegistryRequest<'_>, response: &Response) {
        let status = response.status();
        let counted = status.is_success()
            && matches!(request.kind, RequestKind::Digest | RequestKind::Manifest);
        if let Some(allowance) = self.budget.learn(response.headers(), counted) {
            metrics::set_allowance(&self.label, allowance.left, allowance.limit);
        }
        match request.kind {
            // A proxy whose server is away fails HEAD like any other request.
            RequestKind::Digest if is_temporary(status) => {}
            RequestKind::Digest => self.heads.record_head(
                request,
                status.is_success() && response.headers().contains_key(DIGEST),
            ),
            RequestKind::Manifest => self.heads.record_get(request, status.is_success()),
            RequestKind::Blob
            | RequestKind::Referrers
            | RequestKind::Tags
            | RequestKind::Repositories => {}
        }
    }

    /// Classifies a response as success, as absent, as denied or as a temporary error.
    fn judge(
        &self,
        request: &RegistryRequest<'_>,
        response: Response,
    ) -> Result<Response, HostFailure> {
        let status = response.status();
        let headers = response.headers();
        let is_elsewhere = response.url().origin() != self.url.origin();
        let unavailable = |extent| {
            HostFailure::from_response(extent, headers, format!("the response is {status}"))
        };
        match (request.kind, status) {
            // ghcr.io has no list of referrers, and sends such requests on to a page for people.
            (RequestKind::Referrers, _)
                if (is_elsewhere || status.is_success()) && !is_json(headers) =>
            {
                Err(PeerError::Absent.into())
            }
            // If a store of blobs limits requests, the registry itself may still respond.
            (_, StatusCode::TOO_MANY_REQUESTS) => Err(unavailable(if is_elsewhere {
                HostFailureScope::Repository
            } else {
                HostFailureScope::Kind
            })),
            // A failed HEAD proves nothing: GET finds out whether the manifest exists.
            (RequestKind::Digest, _) if !status.is_success() || !headers.contains_key(DIGEST) => {
                Err(PeerError::Absent.into())
            }
            _ if status.is_success() => Ok(response),
            // The registry has the blob, but the store that it names refuses it: the link has
            // expired, or something on the way blocks the store.
            (RequestKind::Blob, StatusCode::FORBIDDEN) if is_elsewhere => {
                Err(unavailable(HostFailureScope::Repository))
            }
            (_, StatusCode::NOT_FOUND) => Err(PeerError::Absent.into()),
            _ if status.is_client_error() && status != StatusCode::REQUEST_TIMEOUT => {
                let RegistryRequest { repository, what, .. } = request;
                Err(PeerError::Denied(format!(
                    "{} does not serve {repository}/{what} ({status})",
                    self.name()
                ))
                .into())
            }
            _ => Err(unavailable(HostFailureScope::Repository)),
        }
    }

    /// Follows redirects and returns the final response. Registries redirect requests for blobs to
    /// a store, and all requests if they have moved.
    pub(crate) async fn follow(
        &self,
        request: &RegistryRequest<'_>,
    ) -> Result<Response, HostFailure> {
        let mut url = request.url(&self.url, self.mirrored.as_deref())?;
        for _ in 0..=REDIRECTIONS_MAX {
            let response = self.log_in_and_send(request, &url).await?;
            if !response.status().is_redirection() {
                return Ok(response);
            }
            url = redirect_target(&url, response.headers())?;
        }
        Err(PeerError::failed(format!("there are more than {REDIRECTIONS_MAX} redirects")).into())
    }

    /// Sends a request to the host at `url`, and logs in as it requires. No other host gets the
    /// same credentials.
    async fn log_in_and_send(
        &self,
        request: &RegistryRequest<'_>,
        url: &Url,
    ) -> Result<Response, HostFailure> {
        // A mirror never gets a client's credentials.
        let client = request.cache_chain.login().filter(|_| !self.is_mirror());
        let login = self.logins.for_client(url, client);
        let repository = repository_at(url).unwrap_or(request.repository);
        let mut authorization = login.authorization(&self.client, repository).await?;
        let mut response = self.send(request, url, authorization.as_ref()).await?;
        if login.may_renew(response.status(), authorization.as_ref())
            && let Some(renewed) = login
                .renew(&self.client, response.headers(), repository, authorization.as_ref())
                .await?
        {
            response = self.send(request, url, Some(&renewed)).await?;
            authorization = Some(renewed);
        }
        login.judge(response.status(), repository, authorization.as_ref())?;
        Ok(response)
    }

    async fn send(
        &self,
        request: &RegistryRequest<'_>,
        url: &Url,
        authorization: Option<&RegistryAuthorization>,
    ) -> Result<Response, HostFailure> {
        let builder = self.client.towards(url).await?.request(request.method(), url.clone());
        let mut builder = request.describe(builder, &self.mark);
        if let Some(authorization) = authorization {
            builder = builder.header(AUTHORIZATION, &authorization.header);
        }
        let span = RequestSpan::call(|| format!("{} {}", request.method(), host_and_port(url)));
        if let Some(parent) = span.traceparent() {
            builder = builder.header("traceparent", parent);
        }
        let sent = match timeout_at(request.deadlines.until, builder.send()).await {
            Ok(sent) => sent.map_err(|error| PeerError::failed(error.without_url())),
            Err(_) => Err(PeerError::failed(format!("{} does not respond", host_and_port(url)))),
        };
        if let Err(failure) = &sent {
            span.fail(|| format!("{failure:?}"));
        }
        let is_registry = url.origin() == self.url.origin();
        sent.map_err(
            |failure| if is_registry { HostFailure::unreachable(failure) } else { failure.into() },
        )
    }

    pub(crate) fn name(&self) -> String {
        host_and_port(&self.url)
    }
}

/// Returns whether a status comes from a proxy whose server is away for the moment.
pub(crate) fn is_temporary(status: StatusCode) -> bool {
    matches!(
        status,
        StatusCode::BAD_GATEWAY | StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT
    )
}

fn is_json(headers: &HeaderMap) -> bool {
    headers
        .get(CONTENT_TYPE)
        .and_then(|media_type| media_type.to_str().ok())
        .is_some_and(|media_type| media_type.contains("json"))
}

/// Returns the repository in a registry's URL. After a redirect it may have another name.
pub(crate) fn repository_at(url: &Url) -> Option<&str> {
    let path = url.path().strip_prefix("/v2/")?;
    if let Some(repository) = path.strip_suffix("/tags/list") {
        return Some(repository);
    }
    ["/manifests/", "/blobs/", "/referrers/"]
        .into_iter()
        .find_map(|part| path.rsplit_once(part))
        .map(|(repository, _)| repository)
}

/// Returns the target of a redirect.
pub(crate) fn redirect_target(from: &Url, headers: &HeaderMap) -> Result<Url, PeerError> {
    let location = headers.get(LOCATION).and_then(|location| location.to_str().ok());
    let to = location.and_then(|location| from.join(location).ok());
    let to = to.ok_or_else(|| PeerError::failed("a redirect has no usable Location"))?;
    let is_as_safe = to.scheme() == "https" || to.scheme() == from.scheme();
    if is_as_safe {
        Ok(to)
    } else {
        Err(PeerError::failed("a redirect leads from https to http, which is not followed"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_repository_is_parsed_from_a_url() {
        let repository = |url: &str| repository_at(&url.parse().unwrap()).map(str::to_owned);
        assert_eq!(
            repository("https://ghcr.io/v2/linkerd/proxy/manifests/v1").as_deref(),
            Some("linkerd/proxy")
        );
        assert_eq!(
            repository("https://ghcr.io/v2/manifests/blobs/sha256:00").as_deref(),
            Some("manifests")
        );
        assert_eq!(
            repository("https://ghcr.io/v2/a/blobs/b/tags/list?n=1").as_deref(),
            Some("a/blobs/b")
        );
        assert_eq!(repository("https://ghcr.io/v2/_catalog"), None);
        assert_eq!(repository("https://bucket.example/object?signature=x"), None);
    }
}
