//! Why a request to an upstream registry failed.

use std::{sync::Arc, time::Duration};

use zot_contract::{BoxError, RegistryError, UntrustedTokenService};
use zot_oci::{ManifestReference, RepositoryName};
use zot_registry_client::{PeerError, RETRY_AFTER};

/// Why an upstream registry gave nothing. All clients that waited for one request get a clone.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum UpstreamFailure {
    /// The registry does not have it, or does not let us have it.
    #[error("the upstream does not have it")]
    Absent,
    /// It is new there, and waits here until its cooldown is over.
    #[error("the image is in cooldown")]
    TooNew {
        /// The repository here.
        repository: RepositoryName,
        /// The tag or digest.
        reference: ManifestReference,
        /// See [`RegistryError::ImageTooNew`].
        until_unix_ms: Option<u64>,
    },
    /// The registry failed, or sent something else. Whether it has it is unknown.
    #[error("no upstream returned it")]
    Unavailable {
        /// When to try again.
        retry_after: Duration,
        /// Why.
        #[source]
        source: Arc<dyn std::error::Error + Send + Sync>,
    },
}

impl UpstreamFailure {
    /// A failure that a retry may overcome.
    pub(crate) fn unavailable(source: impl Into<BoxError>) -> Self {
        Self::Unavailable { retry_after: RETRY_AFTER, source: Arc::from(source.into()) }
    }

    /// The error for this registry's client; `absent` if the upstream registry does not have it.
    pub(crate) fn into_error(self, absent: impl FnOnce() -> RegistryError) -> RegistryError {
        if let Self::Unavailable { source, .. } = &self
            && let Some(untrusted) = source.downcast_ref::<UntrustedTokenService>()
        {
            return untrusted.clone().into();
        }
        match self {
            Self::Absent => absent(),
            Self::TooNew { repository, reference, until_unix_ms } => {
                RegistryError::ImageTooNew { repository, reference, until_unix_ms }
            }
            Self::Unavailable { retry_after, source } => RegistryError::Unavailable {
                what: "upstream registry",
                retry_after,
                source: source.into(),
            },
        }
    }
}

/// Many registries respond with 401 or 403 for repositories that do not exist, so the cache takes a
/// refusal for absence.
impl From<PeerError> for UpstreamFailure {
    fn from(error: PeerError) -> Self {
        match error {
            PeerError::Absent | PeerError::Denied(_) => Self::Absent,
            PeerError::Failed { cause, retry_after } => {
                Self::Unavailable { retry_after, source: cause }
            }
            PeerError::Unreachable { .. } => Self::unavailable(error),
        }
    }
}
