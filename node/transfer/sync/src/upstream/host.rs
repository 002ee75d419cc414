//! One host of an upstream. After a failure it gets no requests for a while.

use std::{sync::Arc, time::Duration};

use http::{
    HeaderMap, HeaderName, StatusCode,
    header::{AUTHORIZATION, CONTENT_TYPE, LOCATION},
};
use reqwest::Response;
use tokio::time::timeout_at;
use url::Url;
use zot_config::extensions::SyncRegistry;
use zot_runtime::telemetry::chain;
use zot_traces::RequestSpan;

use super::{
    UpstreamDeadlines,
    backoff::{BackoffScope, HostBackoff},
    budget::{HostRequestBudget, RequestAllowance},
    cache_chain::HostMark,
    client::{ClientError, UpstreamClient, host_and_port},
    head_support::HeadSupport,
    host_failure::{HostFailure, HostFailureScope},
    login::{UpstreamAuthorization, UpstreamCredentials, UpstreamLogins},
    rate_limiter::HostRateLimiter,
    request::{UpstreamRequest, UpstreamRequestKind},
};
use crate::{failure::UpstreamFailure, metrics, traffic::UpstreamTraffic};

/// The most redirects that a request follows.
const REDIRECTIONS_MAX: usize = 5;
/// How long a mirror that sent a damaged blob gets no requests for blobs of the same repository.
/// Clients try again within this time.
const DAMAGED_PAUSE: Duration = Duration::from_secs(600);
pub(super) const DIGEST: HeaderName = HeaderName::from_static("docker-content-digest");

/// One host of a registry.
#[derive(Debug)]
pub(super) struct UpstreamHost {
    url: Url,
    mark: HostMark,
    /// The registry that this host mirrors.
    mirrored: Option<String>,
    client: UpstreamClient,
    logins: UpstreamLogins,
    rests: HostBackoff,
    heads: HeadSupport,
    budget: HostRequestBudget,
    pace: Option<HostRateLimiter>,
    traffic: Arc<UpstreamTraffic>,
    /// Its name in metrics.
    label: String,
}

impl UpstreamHost {
    /// The host at `url`; a mirror if `mirrored` names a registry.
    pub(super) fn new(
        config: &SyncRegistry,
        url: &Url,
        mirrored: Option<String>,
        credentials: UpstreamCredentials,
    ) -> Result<Self, ClientError> {
        Ok(Self {
            client: UpstreamClient::new(config, url)?,
            logins: UpstreamLogins::new(
                url,
                credentials,
                config.trusted_token_hosts.clone(),
                "pull",
            ),
            rests: HostBackoff::new(config.retry_delay, config.max_retry_delay),
            heads: HeadSupport::default(),
            budget: HostRequestBudget::default(),
            pace: config.requests_per_second.and_then(HostRateLimiter::new),
            traffic: UpstreamTraffic::of(config),
            label: config.wildcard().map_or_else(|| host_and_port(url), str::to_owned),
            url: url.clone(),
            mark: HostMark::new(),
            mirrored,
        })
    }

    /// Whether the host is this process: several replicas may have the same configuration.
    pub(super) fn is_this_process(&self) -> bool {
        self.mark.is_this_process()
    }

    /// Whether the host mirrors a registry.
    pub(super) fn is_mirror(&self) -> bool {
        self.mirrored.is_some()
    }

    /// Returns the rest of the host's pause, if it has one.
    pub(super) fn rests(&self) -> Option<Duration> {
        self.rests.left_of_host()
    }

    /// Whether the host could not be reached the last time.
    pub(super) fn is_doubtful(&self) -> bool {
        self.rests.has_host_failed()
    }

    /// The requests that the host allows, as far as it says so.
    pub(super) fn allowance(&self) -> Option<RequestAllowance> {
        self.budget.last()
    }

    /// Sends a request and returns the successful response.
    pub(super) async fn request(
        &self,
        question: &UpstreamRequest<'_>,
    ) -> Result<Response, UpstreamFailure> {
        if question.kind == UpstreamRequestKind::Digest && self.heads.are_refused() {
            return Err(UpstreamFailure::Absent);
        }
        if let Some(left) = self.rests.left(question) {
            return Err(UpstreamFailure::after(
                left,
                format!("{} failed a moment ago", self.name()),
            ));
        }
        let admitted;
        let question = match self.pace.as_ref().filter(|_| question.trail.is_for_copies()) {
            Some(pace) => {
                // No client waits for a copy, so its turn may come late, and its time begins then.
                pace.admit_copy().await;
                admitted = UpstreamRequest {
                    patience: UpstreamDeadlines::scheduled(),
                    ..question.clone()
                };
                &admitted
            }
            None => question,
        };
        let late = || Err(UpstreamFailure::unavailable("timed out waiting for a response").into());
        let response = timeout_at(question.patience.until, self.follow(question))
            .await
            .unwrap_or_else(|_| late());
        self.count(response.as_ref().ok());
        if let Ok(response) = &response {
            self.learn(question, response);
        }
        match response.and_then(|response| self.judge(question, response)) {
            Err(HostFailure { failure: UpstreamFailure::Absent, .. }) => {
                self.end_backoff(question);
                Err(UpstreamFailure::Absent)
            }
            // The host works, and still serves its public content. Some refuse HEAD and the referrers
            // API even for that, so the request that replaces them decides.
            Err(HostFailure { failure, .. }) if failure.untrusted_service().is_some() => {
                self.end_backoff(question);
                Err(match question.kind {
                    UpstreamRequestKind::Digest | UpstreamRequestKind::Referrers => {
                        UpstreamFailure::Absent
                    }
                    _ => failure,
                })
            }
            Err(trouble) => Err(self.failed(question, trouble)),
            Ok(response) => {
                self.end_backoff(question);
                Ok(response)
            }
        }
    }

    /// Counts a request by its response, if it got one.
    pub(super) fn count(&self, response: Option<&Response>) {
        self.traffic.count_upstream_request();
        metrics::count_response(&self.label, response.map(Response::status));
    }

    /// Starts the pause that `trouble` calls for. Logs only the first failure in a row.
    pub(super) fn failed(
        &self,
        question: &UpstreamRequest<'_>,
        trouble: HostFailure,
    ) -> UpstreamFailure {
        // One client's rate limit or revoked password must not hold up the others.
        if question.trail.login().is_some()
            && (trouble.extent == HostFailureScope::Kind || trouble.is_refusal())
        {
            return trouble.for_one_client();
        }
        let UpstreamFailure::Unavailable { source, .. } = trouble.failure else {
            return trouble.failure;
        };
        let (host, part) = (self.name(), BackoffScope::of(question, trouble.extent));
        let what = part.to_string();
        let pause = self.rests.begin(part, trouble.pause);
        if pause.is_first {
            let (error, next) = (chain(&source), pause.length);
            tracing::warn!(host, %error, pause_ms = next.as_millis(), "{host} {what}, next try in {next:?}; cached images are still served");
        }
        UpstreamFailure::Unavailable { retry_after: pause.length, source }
    }

    /// Notes that this host sent nothing of a blob, or bytes with another digest. If this is a
    /// mirror, the next attempt goes to another host.
    pub(super) fn sent_damaged(&self, question: &UpstreamRequest<'_>, failure: UpstreamFailure) {
        if self.mirrored.is_some() {
            self.failed(
                question,
                HostFailure {
                    extent: HostFailureScope::Repository,
                    pause: Some(DAMAGED_PAUSE),
                    failure,
                },
            );
        }
    }

    /// Ends the pause for the repository that a question is about.
    pub(super) fn forgive(&self, question: &UpstreamRequest<'_>) {
        self.rests.forgive(question);
    }

    fn end_backoff(&self, question: &UpstreamRequest<'_>) {
        if self.rests.end(question) {
            let (host, what) = (self.name(), question.kind.of(question.repository));
            tracing::info!(host, "{host} serves requests for {what} again");
        }
    }

    /// Learns from a response how many requests are left, and whether the host supports HEAD for
    /// manifests.
    fn learn(&self, question: &UpstreamRequest<'_>, response: &Response) {
        let status = response.status();
        let counted = status.is_success()
            && matches!(question.kind, UpstreamRequestKind::Digest | UpstreamRequestKind::Manifest);
        if let Some(allowance) = self.budget.learn(response.headers(), counted) {
            metrics::allows(&self.label, allowance);
        }
        match question.kind {
            // A proxy whose server is away fails HEAD like any other request.
            UpstreamRequestKind::Digest if is_passing(status) => {}
            UpstreamRequestKind::Digest => self.heads.record_head(
                question,
                status.is_success() && response.headers().contains_key(DIGEST),
            ),
            UpstreamRequestKind::Manifest => self.heads.record_get(question, status.is_success()),
            UpstreamRequestKind::Blob
            | UpstreamRequestKind::Referrers
            | UpstreamRequestKind::Tags
            | UpstreamRequestKind::Repositories => {}
        }
    }

    /// Classifies a response as success, as "not found" or as a temporary error.
    fn judge(
        &self,
        question: &UpstreamRequest<'_>,
        response: Response,
    ) -> Result<Response, HostFailure> {
        let (status, headers) = (response.status(), response.headers());
        let is_elsewhere = response.url().origin() != self.url.origin();
        let unavailable = |extent| {
            HostFailure::from_response(extent, headers, format!("the response is {status}"))
        };
        match (question.kind, status) {
            // ghcr.io has no list of referrers, and sends such requests on to a page for people.
            (UpstreamRequestKind::Referrers, _)
                if (is_elsewhere || status.is_success()) && !is_json(headers) =>
            {
                Err(UpstreamFailure::Absent.into())
            }
            // If a store of blobs limits requests, the registry itself may still respond.
            (_, StatusCode::TOO_MANY_REQUESTS) => Err(unavailable(if is_elsewhere {
                HostFailureScope::Repository
            } else {
                HostFailureScope::Kind
            })),
            // A failed HEAD proves nothing: GET finds out whether the manifest exists.
            (UpstreamRequestKind::Digest, _)
                if !status.is_success() || !headers.contains_key(DIGEST) =>
            {
                Err(UpstreamFailure::Absent.into())
            }
            _ if status.is_success() => Ok(response),
            // The registry has the blob, but the store that it names refuses it: the link has
            // expired, or something on the way blocks the store.
            (UpstreamRequestKind::Blob, StatusCode::FORBIDDEN) if is_elsewhere => {
                Err(unavailable(HostFailureScope::Repository))
            }
            // Many registries respond with 401 or 403 for repositories that do not exist.
            _ if status.is_client_error() && status != StatusCode::REQUEST_TIMEOUT => {
                Err(UpstreamFailure::Absent.into())
            }
            _ => Err(unavailable(HostFailureScope::Repository)),
        }
    }

    /// Follows redirects and returns the final response. Registries redirect requests for blobs to
    /// a store, and all requests if they have moved.
    pub(super) async fn follow(
        &self,
        question: &UpstreamRequest<'_>,
    ) -> Result<Response, HostFailure> {
        if let Some(pace) = self.pace.as_ref().filter(|_| !question.trail.is_for_copies()) {
            pace.admit_client().await;
        }
        let mut url = question.url(&self.url, self.mirrored.as_deref())?;
        for _ in 0..=REDIRECTIONS_MAX {
            let response = self.log_in_and_send(question, &url).await?;
            if !response.status().is_redirection() {
                return Ok(response);
            }
            url = sent_on(&url, response.headers())?;
        }
        Err(UpstreamFailure::unavailable(format!(
            "there are more than {REDIRECTIONS_MAX} redirects"
        ))
        .into())
    }

    /// Sends a request to the host at `url`, and logs in as it requires. No other host gets the
    /// same credentials.
    async fn log_in_and_send(
        &self,
        question: &UpstreamRequest<'_>,
        url: &Url,
    ) -> Result<Response, HostFailure> {
        // A mirror never gets a client's credentials.
        let client = question.trail.login().filter(|_| !self.is_mirror());
        let login = self.logins.for_client(url, client);
        let repository = repository_at(url).unwrap_or(question.repository);
        let mut shown = login.show(&self.client, repository).await?;
        let mut response = self.send(question, url, shown.as_ref()).await?;
        if login.may_renew(response.status(), shown.as_ref())
            && let Some(renewed) =
                login.renew(&self.client, response.headers(), repository, shown.as_ref()).await?
        {
            response = self.send(question, url, Some(&renewed)).await?;
            shown = Some(renewed);
        }
        login.judge(response.status(), repository, shown.as_ref())?;
        Ok(response)
    }

    async fn send(
        &self,
        question: &UpstreamRequest<'_>,
        url: &Url,
        shown: Option<&UpstreamAuthorization>,
    ) -> Result<Response, HostFailure> {
        let request = self.client.towards(url).await?.request(question.method(), url.clone());
        let mut request = question.describe(request, &self.mark);
        if let Some(shown) = shown {
            request = request.header(AUTHORIZATION, &shown.header);
        }
        let span = RequestSpan::call(|| format!("{} {}", question.method(), host_and_port(url)));
        if let Some(parent) = span.traceparent() {
            request = request.header("traceparent", parent);
        }
        let sent = match timeout_at(question.patience.until, request.send()).await {
            Ok(sent) => sent.map_err(|error| UpstreamFailure::unavailable(error.without_url())),
            Err(_) => Err(UpstreamFailure::unavailable(format!(
                "{} does not respond",
                host_and_port(url)
            ))),
        };
        if let Err(failure) = &sent {
            span.fail(|| format!("{failure:?}"));
        }
        let is_registry = url.origin() == self.url.origin();
        sent.map_err(
            |failure| if is_registry { HostFailure::unreachable(failure) } else { failure.into() },
        )
    }

    pub(super) fn name(&self) -> String {
        host_and_port(&self.url)
    }
}

/// Returns whether a status comes from a proxy whose server is away for the moment.
pub(super) fn is_passing(status: StatusCode) -> bool {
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
pub(super) fn repository_at(url: &Url) -> Option<&str> {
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
pub(super) fn sent_on(from: &Url, headers: &HeaderMap) -> Result<Url, UpstreamFailure> {
    let location = headers.get(LOCATION).and_then(|location| location.to_str().ok());
    let to = location.and_then(|location| from.join(location).ok());
    let to = to.ok_or_else(|| UpstreamFailure::unavailable("a redirect has no usable Location"))?;
    let is_as_safe = to.scheme() == "https" || to.scheme() == from.scheme();
    if is_as_safe {
        Ok(to)
    } else {
        Err(UpstreamFailure::unavailable(
            "a redirect leads from https to http, which is not followed",
        ))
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
