//! Opens the providers of a configuration. This sends no requests, so that the registry starts
//! without its providers.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use openidconnect::ClientId;
use url::Url;
use zot_config::{
    ConfigError,
    http::{
        HttpConfig,
        auth::{OpenId, OpenIdProvider},
    },
};

use super::{
    PrivateKeyError, ProviderLogins,
    assertion::PrivateKey,
    claims::UserClaimNames,
    destination::LoginDestinations,
    discovery::provider_keys,
    github::{GitHub, GitHubUrls},
    oidc::{self, OpenIdConnect},
    pending::PendingLogins,
    provider::LoginProvider,
};
use crate::{
    egress::{Egress, EgressError},
    sessions::{BrowserSessions, SessionStore},
};

/// The settings for single sign-on logins cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LoginsError {
    /// The registry's own URL is malformed.
    #[error("read http.externalUrl, or the address in its place: {url:?}")]
    Own {
        /// The URL that was found.
        url: String,
        /// The problem with it.
        #[source]
        source: url::ParseError,
    },
    /// A file with credentials cannot be read.
    #[error("read the credentials of provider {name}")]
    Credentials {
        /// The provider.
        name: String,
        /// The problem with the file.
        #[source]
        source: ConfigError,
    },
    /// A file with a private key cannot be read.
    #[error("read the key of provider {name}")]
    Key {
        /// The provider.
        name: String,
        /// The problem with the file.
        #[source]
        source: PrivateKeyError,
    },
    /// A URL of a provider is malformed.
    #[error("read the URLs of provider {name}")]
    Place {
        /// The provider.
        name: String,
        /// The problem with the URL.
        #[source]
        source: url::ParseError,
    },
    /// The client for requests to providers cannot be made.
    #[error("create an HTTP client for the providers")]
    Egress(#[source] EgressError),
}

impl ProviderLogins {
    /// Opens the providers of a configuration. `store` keeps unfinished logins.
    ///
    /// # Errors
    /// A URL or a file of the configuration cannot be used.
    pub(crate) fn open(
        http: &HttpConfig,
        openid: &OpenId,
        store: Arc<dyn SessionStore>,
        sessions: Arc<BrowserSessions>,
    ) -> Result<Self, LoginsError> {
        let own = own_url(http);
        let url =
            Url::parse(&own).map_err(|source| LoginsError::Own { url: own.clone(), source })?;
        let egress = Egress::new().map_err(LoginsError::Egress)?;
        let mut providers = BTreeMap::new();
        for (name, configured) in &openid.providers {
            let name = name.to_lowercase();
            providers.insert(name.clone(), provider(&name, configured, &egress)?);
        }
        let pending = PendingLogins::new(store, sessions.are_secure(), &url);
        let destinations =
            LoginDestinations::new(url, openid.callback_allow_origins.iter().map(String::as_str));
        Ok(Self { providers, pending, sessions, destinations, own, accounts: None })
    }
}

fn provider(
    name: &str,
    configured: &OpenIdProvider,
    egress: &Egress,
) -> Result<Box<dyn LoginProvider>, LoginsError> {
    let place = |source| LoginsError::Place { name: name.to_owned(), source };
    let client = configured
        .client()
        .map_err(|source| LoginsError::Credentials { name: name.to_owned(), source })?;
    let (id, secret) =
        (ClientId::new(client.id), client.secret.filter(|secret| !secret.is_empty()));
    if name == "github" {
        let places = GitHubUrls::configured(
            configured.auth_url.as_deref().zip(configured.token_url.as_deref()),
        )
        .map_err(place)?;
        return Ok(Box::new(GitHub::new(egress.clone(), id, secret, &configured.scopes, places)));
    }
    let key = |path: &PathBuf| {
        PrivateKey::load(path).map_err(|source| LoginsError::Key { name: name.to_owned(), source })
    };
    let issuer = oidc::issuer(configured.issuer.as_deref().unwrap_or_default()).map_err(place)?;
    let discovery_url = configured.discovery_url.clone().filter(|url| !url.is_empty());
    Ok(Box::new(OpenIdConnect {
        published: provider_keys(&issuer, discovery_url, egress.clone()),
        egress: egress.clone(),
        client: id,
        secret,
        key: configured.key_path.as_ref().map(key).transpose()?,
        scopes: oidc::scopes(&configured.scopes),
        mapping: UserClaimNames::new(name, configured.claim_mapping.as_ref()),
        requires_verified_email: configured.require_verified_email,
    }))
}

/// The URL at which browsers reach the registry: `http.externalUrl`, or the address where it
/// listens.
fn own_url(http: &HttpConfig) -> String {
    if !http.external_url.is_empty() {
        return http.external_url.clone();
    }
    let scheme = if http.tls.is_some() { "https" } else { "http" };
    format!("{scheme}://{}", http.listen_address())
}
