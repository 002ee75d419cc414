//! Why a request to an upstream registry failed.

use std::{sync::Arc, time::Duration};

use zot_contract::{BoxError, RegistryError, UntrustedTokenService};
use zot_oci::{ManifestReference, RepositoryName};
use zot_runtime::progress::SlowTransfer;

/// When clients are told to retry if the upstream registry names no time.
const RETRY_AFTER: Duration = Duration::from_secs(5);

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
        Self::after(RETRY_AFTER, source)
    }

    /// The same, with the time to wait before a retry.
    pub(crate) fn after(retry_after: Duration, source: impl Into<BoxError>) -> Self {
        Self::Unavailable { retry_after, source: Arc::from(source.into()) }
    }

    /// Returns the token service that got no credentials, if that is the cause.
    pub(crate) fn untrusted_service(&self) -> Option<&UntrustedTokenService> {
        match self {
            Self::Unavailable { source, .. } => source.downcast_ref(),
            Self::Absent | Self::TooNew { .. } => None,
        }
    }

    /// The error for this registry's client; `absent` if the upstream registry does not have it.
    pub(crate) fn into_error(self, absent: impl FnOnce() -> RegistryError) -> RegistryError {
        if let Some(untrusted) = self.untrusted_service() {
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

/// Whether an error means "not found".
pub fn is_absence(error: &RegistryError) -> bool {
    matches!(
        error,
        RegistryError::NameUnknown { .. }
            | RegistryError::BlobUnknown { .. }
            | RegistryError::ManifestUnknown { .. }
    )
}

impl From<SlowTransfer> for UpstreamFailure {
    fn from(slow: SlowTransfer) -> Self {
        Self::unavailable(slow)
    }
}
