//! Why a request to another registry failed.

use std::{sync::Arc, time::Duration};

use zot_contract::{BoxError, RegistryError, UntrustedTokenService};
use zot_graph::GraphError;
use zot_runtime::{progress::SlowTransfer, telemetry::chain};

/// When to repeat a failed request if the registry names no time.
pub const RETRY_AFTER: Duration = Duration::from_secs(5);
/// The pause after a registry could not be reached.
pub(crate) const UNREACHABLE_PAUSE: Duration = Duration::from_millis(500);

/// Why another registry did not do something. All callers that wait for one request get a clone.
#[derive(Debug, Clone, thiserror::Error)]
pub enum PeerError {
    /// It says that it does not have the content.
    #[error("the other registry does not have it")]
    Absent,
    /// It refuses the request, so it may or may not have the content.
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
    #[error("{}", chain(&**.cause))]
    Failed {
        /// The cause.
        cause: Arc<dyn std::error::Error + Send + Sync>,
        /// The time until the next attempt.
        retry_after: Duration,
    },
}

impl PeerError {
    /// Creates the error for a registry that does not respond.
    pub fn unreachable(reason: impl Into<String>) -> Self {
        Self::Unreachable { reason: reason.into(), pause: UNREACHABLE_PAUSE }
    }

    /// Creates the error for a request that a retry may overcome.
    pub fn failed(cause: impl Into<BoxError>) -> Self {
        Self::after(RETRY_AFTER, cause)
    }

    /// The same, with the time to wait before a retry.
    pub(crate) fn after(retry_after: Duration, cause: impl Into<BoxError>) -> Self {
        Self::Failed { cause: Arc::from(cause.into()), retry_after }
    }

    /// Whether the registry lacks the content or refuses it. Many respond with 401 or 403 for
    /// repositories that do not exist.
    pub fn is_absent_or_denied(&self) -> bool {
        matches!(self, Self::Absent | Self::Denied(_))
    }

    /// Whether a token service got no credentials, and that is the cause.
    pub(crate) fn is_of_untrusted_service(&self) -> bool {
        matches!(self, Self::Failed { cause, .. } if cause.is::<UntrustedTokenService>())
    }
}

impl From<GraphError> for PeerError {
    fn from(error: GraphError) -> Self {
        Self::failed(error)
    }
}

impl From<RegistryError> for PeerError {
    fn from(error: RegistryError) -> Self {
        Self::failed(error)
    }
}

impl From<SlowTransfer> for PeerError {
    fn from(error: SlowTransfer) -> Self {
        Self::failed(error)
    }
}

/// Whether an error of this registry means "not found".
pub fn is_absence(error: &RegistryError) -> bool {
    matches!(
        error,
        RegistryError::NameUnknown { .. }
            | RegistryError::BlobUnknown { .. }
            | RegistryError::ManifestUnknown { .. }
    )
}
