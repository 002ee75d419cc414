//! Authenticates to hosts as they require: with a password, or with a token from their token
//! service.

mod account;
mod authorization;
mod challenge;
mod credential_helper;
mod credentials;
mod docker;
mod token;

use std::{num::NonZeroUsize, sync::Arc};

use http::{HeaderMap, StatusCode};
use lru::LruCache;
use parking_lot::Mutex;
use url::Url;
use zot_contract::UpstreamLogin;

#[cfg(any(test, fuzzing))]
pub(crate) use self::token::RegistryTokenResponse;
pub(crate) use self::{
    authorization::RegistryAuthorization, challenge::AuthChallenge,
    credential_helper::CredentialHelperClient, credentials::RegistryCredentials,
    docker::warn_of_unused_login,
};
use crate::{
    connection::{HttpClients, host_and_port},
    error::PeerError,
    host_failure::HostFailure,
};

/// The most tokens kept for each host. There is one for each repository.
const TOKENS_MAX: NonZeroUsize = NonZeroUsize::new(1024).unwrap();
/// The most hosts, besides the registry itself, whose tokens are kept.
const HOSTS_MAX: NonZeroUsize = NonZeroUsize::new(32).unwrap();

/// The most clients whose logins are kept for each host, and the most tokens of each.
const CLIENTS_MAX: NonZeroUsize = NonZeroUsize::new(1024).unwrap();
const CLIENT_TOKENS_MAX: NonZeroUsize = NonZeroUsize::new(16).unwrap();

/// The logins at a registry and at the hosts that it redirects to. Each host gets only its own
/// credentials.
#[derive(Debug)]
pub(crate) struct RegistryLogins {
    registry: Arc<HostLogin>,
    /// By origin. These logins are anonymous: with credentials, a registry could make this process
    /// fetch private content from another host.
    others: Mutex<LruCache<String, Arc<HostLogin>>>,
    /// The logins at the registry with the credentials of clients. They share no tokens.
    clients: Mutex<LruCache<UpstreamLogin, Arc<HostLogin>>>,
}

/// The login at one host.
#[derive(Debug)]
pub(crate) struct HostLogin {
    host: Url,
    credentials: Option<RegistryCredentials>,
    /// Token services on other domains that may get the credentials.
    trusted: Vec<String>,
    /// The last challenge of the host.
    demanded: Mutex<Option<AuthChallenge>>,
    /// The actions for which tokens are requested, such as `pull,push`.
    actions: &'static str,
    /// The credentials that the host accepted last, by repository or by scopes.
    accepted: Mutex<LruCache<String, RegistryAuthorization>>,
    /// Warnings that were logged already, by repository or token service.
    warned: Mutex<LruCache<String, ()>>,
}

impl RegistryLogins {
    pub(crate) fn new(
        registry: &Url,
        credentials: RegistryCredentials,
        trusted: Vec<String>,
        actions: &'static str,
    ) -> Self {
        let login = HostLogin::new(registry.clone(), Some(credentials), trusted);
        Self {
            registry: Arc::new(HostLogin { actions, ..login }),
            others: Mutex::new(LruCache::new(HOSTS_MAX)),
            clients: Mutex::new(LruCache::sparse(CLIENTS_MAX)),
        }
    }

    /// Returns the login at the host of a URL. The registry itself gets a client's credentials, if
    /// there are any, instead of the cache's own.
    pub(crate) fn for_client(&self, url: &Url, client: Option<&UpstreamLogin>) -> Arc<HostLogin> {
        let registry = &self.registry;
        let Some(client) = client.filter(|_| url.origin() == registry.host.origin()) else {
            return self.at(url);
        };
        let login = || {
            let credentials = Some(RegistryCredentials::OfClient(client.clone()));
            Arc::new(HostLogin {
                accepted: Mutex::new(LruCache::sparse(CLIENT_TOKENS_MAX)),
                warned: Mutex::new(LruCache::sparse(CLIENT_TOKENS_MAX)),
                ..HostLogin::new(registry.host.clone(), credentials, registry.trusted.clone())
            })
        };
        Arc::clone(self.clients.lock().get_or_insert(client.clone(), login))
    }

    /// Returns the login at the host of a URL.
    pub(crate) fn at(&self, url: &Url) -> Arc<HostLogin> {
        if url.origin() == self.registry.host.origin() {
            return Arc::clone(&self.registry);
        }
        let login = || Arc::new(HostLogin::new(url.clone(), None, Vec::new()));
        Arc::clone(self.others.lock().get_or_insert(url.origin().ascii_serialization(), login))
    }
}

impl HostLogin {
    fn new(host: Url, credentials: Option<RegistryCredentials>, trusted: Vec<String>) -> Self {
        Self {
            host,
            credentials,
            trusted,
            demanded: Mutex::default(),
            actions: "pull",
            accepted: Mutex::new(LruCache::new(TOKENS_MAX)),
            warned: Mutex::new(LruCache::new(TOKENS_MAX)),
        }
    }

    /// Returns the credentials for a request to a repository, or `None` if the host has not
    /// required any yet.
    pub(crate) async fn authorization(
        &self,
        client: &HttpClients,
        repository: &str,
    ) -> Result<Option<RegistryAuthorization>, HostFailure> {
        let known = self
            .accepted
            .lock()
            .get(repository)
            .filter(|authorization| authorization.is_current())
            .cloned();
        let demanded = self.demanded.lock().clone();
        match (known, demanded) {
            (Some(known), _) => Ok(Some(known)),
            // Many registries list to strangers what these may see, and demand nothing.
            (None, _) if repository.is_empty() => {
                self.meet(client, &AuthChallenge::Basic, repository).await
            }
            (None, Some(challenge)) => self.meet(client, &challenge, repository).await,
            (None, None) => Ok(None),
        }
    }

    /// Returns a token for `scopes`, which spaces separate, or `None` if the host has not required
    /// tokens.
    pub(crate) async fn token_for(
        &self,
        client: &HttpClients,
        scopes: &str,
    ) -> Result<Option<RegistryAuthorization>, HostFailure> {
        let demanded = self.demanded.lock().clone();
        let Some(AuthChallenge::Bearer { realm, service, .. }) = demanded else {
            return Ok(None);
        };
        let known = self.accepted.lock().get(scopes).filter(|token| token.is_current()).cloned();
        if known.is_some() {
            return Ok(known);
        }
        let token = self.token(client, &realm, service.as_deref(), Some(scopes), scopes).await?;
        self.accepted.lock().put(scopes.to_owned(), token.to_keep());
        Ok(Some(token))
    }

    /// Drops the credentials for a repository or for scopes.
    pub(crate) fn forget(&self, key: &str) {
        self.accepted.lock().pop(key);
    }

    /// Returns whether a status may mean that the credentials have expired. Not all hosts respond
    /// with 401 then: ECR responds with 403, and its public registry 400.
    pub(crate) fn may_renew(
        &self,
        status: StatusCode,
        authorization: Option<&RegistryAuthorization>,
    ) -> bool {
        match status {
            StatusCode::UNAUTHORIZED => true,
            StatusCode::FORBIDDEN => authorization.is_some(),
            StatusCode::BAD_REQUEST => {
                authorization.is_some_and(|authorization| !authorization.is_password)
            }
            _ => false,
        }
    }

    /// Returns new credentials after a refusal with these headers, if they differ from the refused
    /// ones. Reads the credentials file again.
    pub(crate) async fn renew(
        &self,
        client: &HttpClients,
        headers: &HeaderMap,
        repository: &str,
        refused: Option<&RegistryAuthorization>,
    ) -> Result<Option<RegistryAuthorization>, HostFailure> {
        self.forget(repository);
        let before = self.demanded.lock().clone();
        // Harbor demands a password after each token that may not pull from a repository, and would
        // refuse that too.
        let follows_token =
            !repository.is_empty() && refused.is_some_and(|refused| !refused.is_password);
        // Only a response of 401 has a challenge.
        let found = AuthChallenge::among(headers)
            .filter(|challenge| !(follows_token && *challenge == AuthChallenge::Basic));
        let Some(challenge) = found.or_else(|| before.clone()) else { return Ok(None) };
        let is_the_same = before.as_ref() == Some(&challenge);
        // Its list of repositories demands a password, which says nothing of the repositories.
        if !repository.is_empty() {
            *self.demanded.lock() = Some(challenge.clone());
        }
        if let Some(credentials) = self.credentials.as_ref().filter(|_| refused.is_some()) {
            credentials.forget().await;
        }
        if is_the_same && refused.is_some_and(|refused| refused.is_new && !refused.is_password) {
            return Ok(None);
        }
        let authorization = self.meet(client, &challenge, repository).await?;
        Ok(authorization.filter(|authorization| {
            refused.is_none_or(|refused| refused.header != authorization.header)
        }))
    }

    /// Learns from the response to a request with credentials. A refused password says nothing
    /// about the requested image, so it is an error. A refused token mostly means that the
    /// repository does not exist, unless its service did not get the credentials.
    pub(crate) fn judge(
        &self,
        status: StatusCode,
        repository: &str,
        authorization: Option<&RegistryAuthorization>,
    ) -> Result<(), HostFailure> {
        if !matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            self.warned.lock().pop(repository);
            return Ok(());
        }
        if let Some(untrusted) =
            authorization.and_then(|authorization| authorization.untrusted.clone())
        {
            return Err(untrusted.into());
        }
        let host = host_and_port(&self.host);
        match authorization.map(|authorization| (authorization.is_password, authorization.user.as_deref())) {
            Some((true, Some(user))) => return Err(HostFailure::refused(&host, user, status)),
            // A client without access is no problem of this registry.
            _ if self.is_of_client() => {}
            Some((false, Some(user))) => self.warn_once(repository, || {
                tracing::warn!(host, "{host} accepts the credentials of {user}, but has no {repository} that this user may pull");
            }),
            None if self.credentials.is_some() && *self.demanded.lock() == Some(AuthChallenge::Basic) => {
                self.warn_once(repository, || {
                    tracing::warn!(host, "{host} requires a password for {repository}, and `credentialsFile` has no entry `{host}`");
                })
            }
            _ => {}
        }
        Ok(())
    }

    async fn meet(
        &self,
        client: &HttpClients,
        challenge: &AuthChallenge,
        repository: &str,
    ) -> Result<Option<RegistryAuthorization>, HostFailure> {
        let authorization = match challenge {
            AuthChallenge::Basic => match self.account().await? {
                Some(account) => RegistryAuthorization::password(&account)?,
                None => return Ok(None),
            },
            AuthChallenge::Bearer { realm, service, list } => {
                let scope = if repository.is_empty() {
                    list.clone()
                } else {
                    Some(format!("repository:{repository}:{}", self.actions))
                };
                self.token(client, realm, service.as_deref(), scope.as_deref(), repository).await?
            }
        };
        self.accepted.lock().put(repository.to_owned(), authorization.to_keep());
        Ok(Some(authorization))
    }

    fn is_of_client(&self) -> bool {
        matches!(self.credentials, Some(RegistryCredentials::OfClient(_)))
    }

    async fn account(&self) -> Result<Option<account::RegistryAccount>, PeerError> {
        match &self.credentials {
            Some(credentials) => credentials.account().await,
            None => Ok(None),
        }
    }

    /// Logs a warning about a repository or a host once. A successful request allows it again.
    fn warn_once(&self, about: &str, log: impl FnOnce()) {
        if self.warned.lock().put(about.to_owned(), ()).is_none() {
            log();
        }
    }
}
