//! Builds the configured token verifiers.

use zot_config::http::{HttpConfig, auth::BearerConfig};
use zot_runtime::tasks::BackgroundTasks;

use super::{
    endpoint::{InvalidTokenService, TokenEndpoint},
    oidc::{IdentityTokens, ProviderError},
    realm::{self, TokenRealm},
    registry_tokens::{KeysError, RegistryTokens},
};
use crate::identity::TokenSource;

/// The sources of tokens, and the token endpoint.
#[derive(Debug, Default)]
pub(crate) struct BearerTokens {
    /// The sources, in the order in which they are tried.
    pub(crate) sources: Vec<Box<dyn TokenSource>>,
    /// The token endpoint.
    pub(crate) endpoint: Option<TokenEndpoint>,
}

/// The keys or providers for tokens cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum BearerError {
    /// The keys of the token service cannot be read.
    #[error(transparent)]
    Keys(#[from] KeysError),
    /// A provider of identity tokens cannot be used.
    #[error("open http.auth.bearer.oidc")]
    Provider(#[source] ProviderError),
    /// The URL of the token service behind the registry is wrong.
    #[error("open http.auth.bearer.upstreamTokenEndpoint")]
    Upstream(#[source] InvalidTokenService),
}

impl BearerTokens {
    /// Opens the sources of a configuration. Identity tokens are tried first, because they name
    /// their provider.
    ///
    /// # Errors
    /// A file or a secret of the configuration cannot be used.
    pub(crate) async fn open(
        http: &HttpConfig,
        realm: Option<&TokenRealm>,
        tasks: &BackgroundTasks,
    ) -> Result<Self, BearerError> {
        let Some(bearer) = &http.auth.bearer else {
            let endpoint = TokenEndpoint::open(&http.auth, &IdentityTokens::default(), realm)
                .map_err(BearerError::Upstream)?;
            return Ok(Self { endpoint, ..Self::default() });
        };
        realm::warn_of_unused_passwords(http);
        let identities = IdentityTokens::open(bearer).map_err(BearerError::Provider)?;
        let endpoint =
            TokenEndpoint::open(&http.auth, &identities, realm).map_err(BearerError::Upstream)?;
        Ok(Self { sources: sources(bearer, identities, tasks).await?, endpoint })
    }
}

async fn sources(
    bearer: &BearerConfig,
    identities: IdentityTokens,
    tasks: &BackgroundTasks,
) -> Result<Vec<Box<dyn TokenSource>>, BearerError> {
    let mut sources: Vec<Box<dyn TokenSource>> = Vec::new();
    if !identities.is_empty() {
        sources.push(Box::new(identities));
    }
    if let Some(tokens) = RegistryTokens::open(bearer, tasks).await? {
        sources.push(Box::new(tokens));
    }
    Ok(sources)
}
