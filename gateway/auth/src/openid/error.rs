//! Single sign-on errors.

use zot_contract::BoxError;

use crate::sessions::StoreError;

/// The reason why a login failed.
#[derive(Debug, thiserror::Error)]
pub enum LoginError {
    /// The configuration has no such provider.
    #[error("http.auth.openid has no provider of this name")]
    ProviderUnknown,
    /// The login is not stored, or belongs to another browser.
    #[error("the login has expired, is already complete, or was started in another browser")]
    Unknown,
    /// The provider did not let the user in.
    #[error("{provider} refused the login: {reason}")]
    Denied {
        /// The provider.
        provider: String,
        /// The provider's reason.
        reason: String,
    },
    /// The provider's response is wrong or malformed.
    #[error("validate the response of {provider}")]
    Untrusted {
        /// The provider.
        provider: String,
        /// The reason.
        #[source]
        source: BoxError,
    },
    /// The provider's response has no usable user name.
    #[error("find a user name in the response of {provider}: {reason}")]
    Nameless {
        /// The provider.
        provider: String,
        /// The missing part.
        reason: &'static str,
    },
    /// The provider does not respond.
    #[error("contact {provider}")]
    ProviderUnavailable {
        /// The provider.
        provider: String,
        /// The reason.
        #[source]
        source: BoxError,
    },
    /// The store of logins and sessions does not respond.
    #[error("store a login")]
    StoreUnavailable(#[from] StoreError),
}

/// A failure at a provider, before the provider's name is added.
#[derive(Debug)]
pub(super) enum LoginProviderFailure {
    /// It does not respond.
    Unavailable(BoxError),
    /// Its response is wrong or malformed.
    Untrusted(BoxError),
    /// Its response has no usable user name.
    Nameless(&'static str),
}

impl LoginProviderFailure {
    pub(super) fn unavailable(source: impl Into<BoxError>) -> Self {
        Self::Unavailable(source.into())
    }

    pub(super) fn untrusted(source: impl Into<BoxError>) -> Self {
        Self::Untrusted(source.into())
    }

    pub(super) fn at(self, provider: &str) -> LoginError {
        let provider = provider.to_owned();
        match self {
            Self::Unavailable(source) => LoginError::ProviderUnavailable { provider, source },
            Self::Untrusted(source) => LoginError::Untrusted { provider, source },
            Self::Nameless(reason) => LoginError::Nameless { provider, reason },
        }
    }
}
