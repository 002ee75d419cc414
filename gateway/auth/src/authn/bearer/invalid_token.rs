//! The reasons why a token is rejected.

use super::TOKEN_BYTES_MAX;

/// The reason why a token is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidToken {
    /// It is too large.
    #[error("it has more than {TOKEN_BYTES_MAX} bytes")]
    TooLarge,
    /// It is not a signed token.
    #[error("it is not a signed JSON web token")]
    Malformed,
    /// It has an extension that must be understood, and is not.
    #[error("its header has a critical extension")]
    Critical,
    /// The signature does not fit any known key.
    #[error("no known key verifies its signature")]
    Signature,
    /// The configuration does not allow its algorithm.
    #[error("its signature algorithm is not among `algorithms`")]
    Algorithm,
    /// A claim is missing or of another type.
    #[error("its claim {0} is missing or malformed")]
    Claim(&'static str),
    /// It has expired.
    #[error("it has expired")]
    Expired,
    /// It is not valid yet.
    #[error("it is not valid yet")]
    NotYet,
    /// It is for another audience.
    #[error("it is for another audience")]
    Audience,
    /// It is from another issuer.
    #[error("it is from another issuer")]
    Issuer,
    /// It was issued for another login.
    #[error("its nonce belongs to another login")]
    Nonce,
}
