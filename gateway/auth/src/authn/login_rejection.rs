//! The error of a failed login.

use zot_contract::BoxError;

use super::credentials::InvalidCredentials;

/// The reason why a login is rejected.
#[derive(Debug, thiserror::Error)]
pub enum LoginRejection {
    /// The credentials are malformed.
    #[error(transparent)]
    Invalid(#[from] InvalidCredentials),
    /// No source accepts the credentials.
    #[error("wrong user name, password or token")]
    Wrong,
    /// The credentials are not accepted, for a reason that the client may know.
    #[error("{0}")]
    Refused(String),
    /// A source that may know the credentials does not respond, and no other accepts them.
    #[error("{what} does not respond")]
    Unavailable {
        /// The source.
        what: &'static str,
        /// Why it does not respond.
        #[source]
        source: BoxError,
    },
}
