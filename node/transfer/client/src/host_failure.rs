//! Classifies failures of a host by the other requests that would fail too.

use std::time::{Duration, SystemTime};

use http::{HeaderMap, StatusCode, header::RETRY_AFTER};
use zot_contract::UntrustedTokenService;

use crate::error::PeerError;

/// The pause after credentials were refused. It is longer than a request waits for another attempt,
/// because services lock accounts after a few.
const REFUSED_PAUSE: Duration = Duration::from_secs(10);

/// A failure and the requests that it affects.
#[derive(Debug)]
pub(crate) struct HostFailure {
    pub(crate) extent: HostFailureScope,
    /// The pause that the host requests.
    pub(crate) pause: Option<Duration>,
    pub(crate) failure: PeerError,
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
pub(crate) enum HostFailureScope {
    /// All: the host cannot be reached.
    Host,
    /// All of one kind: the host limits them, or refuses the credentials.
    Kind,
    /// Those of one kind for one repository.
    Repository,
}

impl HostFailure {
    /// Creates the failure of a host that gave no response.
    pub(crate) fn unreachable(failure: PeerError) -> Self {
        Self { extent: HostFailureScope::Host, pause: None, failure }
    }

    /// Creates the failure of a `service` that refused the credentials of `user`. A 401 affects all
    /// requests, other statuses maybe only this repository.
    pub(crate) fn refused(service: &str, user: &str, status: StatusCode) -> Self {
        let extent = if status == StatusCode::UNAUTHORIZED {
            HostFailureScope::Kind
        } else {
            HostFailureScope::Repository
        };
        let failure =
            RefusedCredentials { service: service.to_owned(), user: user.to_owned(), status };
        let failure = PeerError::failed(failure);
        Self { extent, pause: Some(REFUSED_PAUSE), failure }
    }

    /// Returns the failure for one client, which is told to wait while the host gets no pause.
    pub(crate) fn for_one_client(self) -> PeerError {
        match (self.failure, self.pause) {
            (PeerError::Failed { cause, .. }, Some(retry_after)) => {
                PeerError::Failed { cause, retry_after }
            }
            (failure, _) => failure,
        }
    }

    /// Whether the host or its token service refused the credentials.
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(&self.failure, PeerError::Failed { cause, .. } if cause.is::<RefusedCredentials>())
    }

    /// Creates the failure of a host that responded with an error, maybe with `Retry-After`.
    pub(crate) fn from_response(
        extent: HostFailureScope,
        headers: &HeaderMap,
        reason: String,
    ) -> Self {
        Self { extent, pause: retry_after(headers), failure: PeerError::failed(reason) }
    }
}

impl From<PeerError> for HostFailure {
    fn from(failure: PeerError) -> Self {
        Self { extent: HostFailureScope::Repository, pause: None, failure }
    }
}

impl From<UntrustedTokenService> for HostFailure {
    fn from(untrusted: UntrustedTokenService) -> Self {
        let pause = UntrustedTokenService::RETRY_AFTER;
        Self { pause: Some(pause), ..Self::from(PeerError::after(pause, untrusted)) }
    }
}

/// Parses `Retry-After`, which has seconds or a date (RFC 9110 section 10.2.3).
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let value = headers.get(RETRY_AFTER)?.to_str().ok()?;
    let date = || httpdate::parse_http_date(value).ok()?.duration_since(SystemTime::now()).ok();
    value.parse().ok().map(Duration::from_secs).or_else(date)
}
