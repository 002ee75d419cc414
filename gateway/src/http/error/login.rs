//! The responses to failed single sign-on logins: a status and a sentence for the user.

use std::time::Duration;

use axum::http::StatusCode;
use zot_auth::{openid::LoginError, sessions::StoreError};
use zot_contract::{RegistryError, RequestId};
use zot_runtime::telemetry::chain;

/// The wait before a retry while an identity provider or the session store does not respond.
const STORE_RETRY_AFTER: Duration = Duration::from_secs(5);

/// The response to a failed login.
#[derive(Debug)]
pub(crate) struct LoginTrouble {
    /// The status.
    pub(crate) status: StatusCode,
    /// The sentence.
    pub(crate) text: String,
    /// The wait before a retry, if one may help.
    pub(crate) retry_after: Option<Duration>,
}

impl LoginTrouble {
    /// The response to a login that failed with `error`. The log gets the error with its causes.
    pub(crate) fn logged(error: &LoginError, request: &RequestId) -> Self {
        let trouble = Self::from(error);
        if trouble.retry_after.is_some() || matches!(error, LoginError::Untrusted { .. }) {
            tracing::warn!(%request, error = %chain(error), "login failed");
        } else {
            tracing::info!(%request, error = %chain(error), "login refused");
        }
        trouble
    }
}

/// Exhaustive: a new error does not compile until it is decided here.
impl From<&LoginError> for LoginTrouble {
    fn from(error: &LoginError) -> Self {
        let trouble = |status, text: String| Self { status, text, retry_after: None };
        match error {
            LoginError::ProviderUnknown => trouble(StatusCode::BAD_REQUEST, "This registry has no login provider of that name.".to_owned()),
            LoginError::Unknown => trouble(
                StatusCode::UNAUTHORIZED,
                "This login has expired, is already complete, or was started in another browser. Please start again.".to_owned(),
            ),
            LoginError::Denied { provider, reason } => trouble(StatusCode::UNAUTHORIZED, format!("{provider} refused your login: {reason}.")),
            LoginError::Untrusted { provider, .. } => trouble(
                StatusCode::UNAUTHORIZED,
                format!("This registry rejected the response of {provider}; the registry's log says why. Please start again."),
            ),
            LoginError::Nameless { provider, reason } => trouble(
                StatusCode::UNAUTHORIZED,
                format!("{provider} authenticated you, but this registry found no user name in its response: {reason}."),
            ),
            LoginError::ProviderUnavailable { provider, .. } => Self {
                retry_after: Some(STORE_RETRY_AFTER),
                ..trouble(StatusCode::SERVICE_UNAVAILABLE, format!("{provider} is not responding. Please try again in a few seconds."))
            },
            LoginError::StoreUnavailable(_) => Self {
                retry_after: Some(STORE_RETRY_AFTER),
                ..trouble(
                    StatusCode::SERVICE_UNAVAILABLE,
                    "This registry cannot store logins at the moment. Please try again in a few seconds.".to_owned(),
                )
            },
        }
    }
}

pub(crate) fn sessions_unavailable(error: StoreError) -> RegistryError {
    RegistryError::Unavailable {
        what: "the session store",
        retry_after: STORE_RETRY_AFTER,
        source: error.into(),
    }
}
