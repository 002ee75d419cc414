//! Workload identity tokens. The OpenID provider identifies the bearer, and the policy decides the
//! bearer's permissions.

mod mapping;
mod provider;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use zot_config::{
    ConfigProblem, KeyPath, Secret,
    http::auth::{BearerConfig, BearerOidc},
};
use zot_contract::BoxError;
use zot_macros::boxed;

use self::{mapping::CompiledClaimMapping, provider::IdentityTokenIssuer};
use super::{
    claims::{TokenClaims, now},
    invalid_token::InvalidToken,
    jwt::Jwt,
};
use crate::{
    egress::EgressError,
    identity::{AuthenticatedUser, CredentialVerdict, TokenSource},
};

pub use self::mapping::InvalidExpression;

/// Checks the identity tokens of the configured providers.
#[derive(Debug, Clone, Default)]
pub struct IdentityTokens(Arc<[IdentityTokenIssuer]>);

/// A valid identity token.
#[derive(Debug, Clone)]
pub struct VerifiedIdentityToken {
    /// The bearer.
    pub proof: AuthenticatedUser,
    /// The number of seconds until it expires.
    pub expires_in_seconds: u64,
    /// When it was issued, in seconds since 1970, if it says so.
    pub issued_at: Option<f64>,
}

/// The reason why an identity token is rejected.
#[derive(Debug, thiserror::Error)]
pub enum IdentityTokenError {
    /// No provider here issues such tokens.
    #[error("no configured provider issues such tokens")]
    Foreign,
    /// A claim or the signature is wrong.
    #[error("the token is rejected: {0}")]
    Invalid(String),
    /// The provider's keys cannot be fetched.
    #[error("contact {issuer}")]
    Unavailable {
        /// The provider.
        issuer: String,
        /// The reason.
        #[source]
        source: BoxError,
    },
}

/// The settings of a provider cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ProviderError {
    /// An expression is malformed.
    #[error(transparent)]
    Expression(InvalidExpression),
    /// The client for requests to the provider cannot be made.
    #[error("create an HTTP client for {issuer}")]
    Egress {
        /// The provider.
        issuer: String,
        /// The reason.
        #[source]
        source: EgressError,
    },
}

impl IdentityTokens {
    /// Opens the providers of a configuration. The first request to a provider is sent when a token
    /// of it arrives.
    ///
    /// # Errors
    /// An expression or a certificate is malformed.
    pub fn open(bearer: &BearerConfig) -> Result<Self, ProviderError> {
        Self::of_providers(&bearer.oidc)
    }

    /// Opens a list of providers.
    pub(crate) fn of_providers(providers: &[BearerOidc]) -> Result<Self, ProviderError> {
        providers.iter().map(IdentityTokenIssuer::open).collect::<Result<_, _>>().map(Self)
    }

    /// Whether there are any providers.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Checks a token with each provider that may have issued it, until one accepts it.
    ///
    /// # Errors
    /// No provider accepts it, or one does not respond.
    pub async fn identify(&self, token: &str) -> Result<VerifiedIdentityToken, IdentityTokenError> {
        let Ok((token, claimed)) =
            Jwt::parse(token).and_then(|token| token.unverified().map(|claims| (token, claims)))
        else {
            return Err(IdentityTokenError::Foreign);
        };
        let mut result = Err(IdentityTokenError::Foreign);
        // No request is sent for tokens of other issuers.
        for provider in self.0.iter().filter(|provider| provider.may_have_issued(&claimed)) {
            match provider.identify(&token).await {
                Ok(identified) => return Ok(identified),
                Err(error @ IdentityTokenError::Unavailable { .. }) => result = Err(error),
                Err(error) if matches!(result, Err(IdentityTokenError::Unavailable { .. })) => {
                    drop(error)
                }
                Err(error) => result = Err(error),
            }
        }
        result
    }
}

#[boxed]
impl TokenSource for IdentityTokens {
    async fn check(&self, token: &Secret) -> CredentialVerdict {
        match self.identify(token.reveal()).await {
            Ok(identified) => CredentialVerdict::Proved(identified.proof),
            Err(IdentityTokenError::Unavailable { issuer, source }) => {
                CredentialVerdict::Unavailable {
                    what: "the identity provider",
                    source: IdentityTokenError::Unavailable { issuer, source }.into(),
                }
            }
            Err(reason) => {
                tracing::debug!(%reason, "rejected an identity token");
                CredentialVerdict::Wrong
            }
        }
    }
}

impl From<InvalidToken> for IdentityTokenError {
    fn from(reason: InvalidToken) -> Self {
        Self::Invalid(reason.to_string())
    }
}

/// Finds malformed expressions in a configuration. This sends no requests and reads no files.
pub(crate) fn check(providers: &[BearerOidc], path: &KeyPath) -> Vec<ConfigProblem> {
    let mapping = |(index, oidc): (usize, &BearerOidc)| {
        let path = path.index(index).key("claimMapping");
        CompiledClaimMapping::compile(&oidc.claim_mapping)
            .err()
            .map(|error| ConfigProblem { path: error.place(&path), message: error.reason })
    };
    providers.iter().enumerate().filter_map(mapping).collect()
}

fn identified(
    claims: TokenClaims,
    mapping: &CompiledClaimMapping,
) -> Result<VerifiedIdentityToken, IdentityTokenError> {
    let expires_in_seconds = claims.seconds_left(now());
    let issued_at = claims.get("iat").and_then(serde_json::Value::as_f64);
    let claims = Arc::new(claims.into_value());
    let user =
        mapping.user(&claims).map_err(|error| IdentityTokenError::Invalid(error.to_string()))?;
    let method = crate::CredentialKind::IdentityToken;
    let proof = AuthenticatedUser {
        groups: user.groups,
        claims: Some(claims),
        ..AuthenticatedUser::of_user(&user.name, method)
    };
    Ok(VerifiedIdentityToken { proof, expires_in_seconds, issued_at })
}
