//! Tokens of a token service. They contain the permissions of their bearer (distribution, "Token
//! Authentication").

use std::{sync::Arc, time::Duration};

use zot_config::{Secret, http::auth::BearerConfig};
use zot_macros::boxed;
use zot_runtime::{file_watch::RELOAD_POLL, tasks::BackgroundTasks};

use super::{
    aws_secret::{AwsSecret, AwsSecretError},
    claims::{TokenClaims, now},
    granted,
    invalid_token::InvalidToken,
    jwt::Jwt,
    key::KeySet,
    key_file::{KeyFileError, TokenKeyFile},
    verified_tokens::VerifiedTokenCache,
};
use crate::identity::{
    AuthenticatedUser, CredentialKind, CredentialRights, CredentialVerdict, TokenSource,
};

/// Checks the tokens of one token service.
#[derive(Debug)]
pub struct RegistryTokens {
    /// The sources of keys, each with the tokens that its keys have signed.
    keys: Vec<(TokenKeys, VerifiedTokenCache)>,
    /// The accepted signature algorithms; all if empty.
    algorithms: Vec<String>,
    clock_skew: Duration,
    /// The accepted audiences: the names of this registry, here and at the token service behind it.
    services: Vec<String>,
    issuer: Option<String>,
}

/// The source of the keys.
#[derive(Debug)]
enum TokenKeys {
    File(TokenKeyFile),
    Secret(AwsSecret),
}

/// The keys for tokens cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum KeysError {
    /// The key file cannot be used.
    #[error("open http.auth.bearer.cert")]
    File(#[from] KeyFileError),
    /// The certificate bundle cannot be used.
    #[error("open http.auth.bearer.caBundle")]
    Bundle(#[source] KeyFileError),
    /// The AWS secret cannot be used.
    #[error("open http.auth.bearer.awsSecretsManager")]
    Secret(#[from] AwsSecretError),
}

impl TokenKeys {
    async fn open(bearer: &BearerConfig, tasks: &BackgroundTasks) -> Result<Vec<Self>, KeysError> {
        let mut all = Vec::new();
        if let Some(file) = &bearer.cert {
            all.push(Self::File(TokenKeyFile::open(file, KeySet::parse, RELOAD_POLL, tasks)?));
        } else if let Some(settings) = &bearer.aws_secrets_manager {
            all.push(Self::Secret(AwsSecret::open(settings, tasks).await?));
        }
        if let Some(file) = &bearer.ca_bundle {
            let bundle = TokenKeyFile::open(file, KeySet::parse_bundle, RELOAD_POLL, tasks);
            all.push(Self::File(bundle.map_err(KeysError::Bundle)?));
        }
        Ok(all)
    }

    fn current(&self) -> Arc<KeySet> {
        match self {
            Self::File(file) => file.keys(),
            Self::Secret(secret) => secret.keys(),
        }
    }
}

impl RegistryTokens {
    /// Opens the keys of the configuration, if it has any.
    ///
    /// # Errors
    /// The file or the secret with the keys cannot be used.
    pub async fn open(
        bearer: &BearerConfig,
        tasks: &BackgroundTasks,
    ) -> Result<Option<Self>, KeysError> {
        let (Some(service), Some(_)) = (&bearer.service, &bearer.realm) else { return Ok(None) };
        let keys = TokenKeys::open(bearer, tasks).await?;
        if keys.is_empty() {
            return Ok(None);
        }
        let upstream =
            bearer.upstream_token_endpoint.as_ref().map(|endpoint| endpoint.service.clone());
        let services = [service.clone()].into_iter().chain(upstream).collect();
        Ok(Some(Self {
            keys: keys.into_iter().map(|keys| (keys, VerifiedTokenCache::default())).collect(),
            algorithms: bearer.algorithms.clone(),
            clock_skew: bearer.clock_skew,
            services,
            issuer: bearer.issuer.clone(),
        }))
    }

    fn verify(&self, token: &str) -> Result<Arc<TokenClaims>, InvalidToken> {
        if !self.algorithms.is_empty() {
            let parsed = Jwt::parse(token)?;
            if !self.algorithms.iter().any(|name| name == parsed.algorithm()) {
                return Err(InvalidToken::Algorithm);
            }
        }
        let mut verified = Err(InvalidToken::Signature);
        for (keys, vouched) in &self.keys {
            verified = verified.or_else(|_| vouched.claims(token, &keys.current()));
        }
        let claims = verified?;
        claims.check_times_within(now(), self.clock_skew.as_secs_f64())?;
        claims.check_audience(self.services.iter().map(String::as_str))?;
        if let Some(issuer) = &self.issuer {
            claims.check_issuer(issuer)?;
        }
        Ok(claims)
    }
}

#[boxed]
impl TokenSource for RegistryTokens {
    async fn check(&self, token: &Secret) -> CredentialVerdict {
        match self.verify(token.reveal()) {
            Ok(claims) => CredentialVerdict::Proved(proof(&claims)),
            Err(reason) => {
                tracing::debug!(%reason, "rejected a registry token");
                CredentialVerdict::Wrong
            }
        }
    }
}

fn proof(claims: &TokenClaims) -> AuthenticatedUser {
    let user = claims.text("sub").filter(|name| !name.is_empty()).map(Arc::from);
    let rights = CredentialRights::Granted(granted::scopes(claims.get("access"), now()).into());
    AuthenticatedUser {
        user,
        groups: Vec::new(),
        stale_groups: crate::StaleGroups::default(),
        method: CredentialKind::RegistryToken,
        rights,
        claims: None,
    }
}
