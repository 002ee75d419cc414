//! Classifies failures of a host by the other requests that would fail too.

use std::time::{Duration, SystemTime};

use http::{HeaderMap, StatusCode, header::RETRY_AFTER};
use zot_contract::UntrustedTokenService;

use crate::failure::UpstreamFailure;

/// The pause after credentials were refused. It is longer than a request waits for another attempt,
/// because services lock accounts after a few.
const REFUSED_PAUSE: Duration = Duration::from_secs(10);

/// A failure and the requests that it affects.
#[derive(Debug)]
pub(super) struct HostFailure {
    pub(super) extent: HostFailureScope,
    /// The pause that the host requests.
    pub(super) pause: Option<Duration>,
    pub(super) failure: UpstreamFailure,
}

#[derive(Debug, thiserror::Error)]
#[error("{service} refuses the credentials of {user}: {status}")]
struct RefusedCredentials {
    service: String,
    user: String,
    status: StatusCode,
}

/// The requests that would fail for the same reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HostFailureScope {
    /// All: the host cannot be reached.
    Host,
    /// All of one kind: the host limits them, or refuses the credentials.
    Kind,
    /// Those of one kind for one repository.
    Repository,
}

impl HostFailure {
    /// Creates the trouble of a host that gave no response.
    pub(super) fn unreachable(failure: UpstreamFailure) -> Self {
        Self { extent: HostFailureScope::Host, pause: None, failure }
    }

    /// Creates the trouble of a `service` that refused the credentials of `user`. A 401 affects all
    /// requests, other statuses maybe only this repository.
    pub(super) fn refused(service: &str, user: &str, status: StatusCode) -> Self {
        let extent = if status == StatusCode::UNAUTHORIZED {
            HostFailureScope::Kind
        } else {
            HostFailureScope::Repository
        };
        let failure =
            RefusedCredentials { service: service.to_owned(), user: user.to_owned(), status };
        let failure = UpstreamFailure::unavailable(failure);
        Self { extent, pause: Some(REFUSED_PAUSE), failure }
    }

    /// Returns the failure for one client, which is told to wait while the host gets no pause.
    pub(super) fn for_one_client(self) -> UpstreamFailure {
        match (self.failure, self.pause) {
            (UpstreamFailure::Unavailable { source, .. }, Some(retry_after)) => {
                UpstreamFailure::Unavailable { retry_after, source }
            }
            (failure, _) => failure,
        }
    }

    /// Whether the host or its token service refused the credentials.
    pub(super) fn is_refusal(&self) -> bool {
        matches!(&self.failure, UpstreamFailure::Unavailable { source, .. } if source.is::<RefusedCredentials>())
    }

    /// Creates the trouble of a host that responded with an error, maybe with `Retry-After`.
    pub(super) fn from_response(
        extent: HostFailureScope,
        headers: &HeaderMap,
        reason: String,
    ) -> Self {
        Self { extent, pause: retry_after(headers), failure: UpstreamFailure::unavailable(reason) }
    }
}

impl From<UpstreamFailure> for HostFailure {
    fn from(failure: UpstreamFailure) -> Self {
        Self { extent: HostFailureScope::Repository, pause: None, failure }
    }
}

impl From<UntrustedTokenService> for HostFailure {
    fn from(untrusted: UntrustedTokenService) -> Self {
        let pause = UntrustedTokenService::RETRY_AFTER;
        Self { pause: Some(pause), ..Self::from(UpstreamFailure::after(pause, untrusted)) }
    }
}

/// Parses `Retry-After`, which has seconds or a date (RFC 9110 section 10.2.3).
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let value = headers.get(RETRY_AFTER)?.to_str().ok()?;
    let date = || httpdate::parse_http_date(value).ok()?.duration_since(SystemTime::now()).ok();
    value.parse().ok().map(Duration::from_secs).or_else(date)
}
