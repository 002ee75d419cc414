//! The authentication and authorization state for one version of the configuration. A reload
//! replaces it as a whole.

use std::time::{Duration, SystemTime};

use http::{HeaderMap, HeaderValue};
use zot_config::Secret;
use zot_contract::UserName;
use zot_macros::boxed;
use zot_projects::ProjectDirectory;

use crate::{
    api_keys::{ApiKeys, PublicKeyLogins, has_key_format},
    authn::{
        Authenticators, Credentials, ForeignLogins, IssuedToken, LoginRejection, PasswordLogin,
        bearer::TokenEndpoint,
        identity_of,
        robots::{self, RobotLogins},
    },
    authz::AccessPolicy,
    challenge::LoginChallenges,
    identity::{AuthRequestParts, CredentialKind, Identity},
    openid::{BrowserResponse, LoginError, ProviderLogins},
    sessions::{self, BrowserSessions, ListedSession, LoginMethod, Session, StoreError},
    throttled_refresh::ThrottledRefresh,
};

/// The logins, rules and challenges of one state of the configuration.
#[derive(Debug, Default)]
pub struct AuthService {
    authenticators: Authenticators,
    policy: AccessPolicy,
    challenges: LoginChallenges,
    token_endpoint: Option<TokenEndpoint>,
    api_keys: Option<ApiKeys>,
    public_keys: Option<PublicKeyLogins>,
    foreign: ForeignLogins,
    logins: Option<ProviderLogins>,
    fail_delay: Duration,
    refresh: ThrottledRefresh,
}

/// The sender of a request, and cookies for the response.
#[derive(Debug)]
pub struct IdentifiedSender {
    /// The sender.
    pub identity: Identity,
    /// `Set-Cookie` headers.
    pub cookies: Vec<HeaderValue>,
}

impl IdentifiedSender {
    /// A sender who may be anybody.
    pub fn anonymous() -> Self {
        Self { identity: Identity::anonymous(), cookies: Vec::new() }
    }
}

impl AuthService {
    /// Lets the users of `authenticators` do everything, until a policy is added.
    pub fn new(authenticators: Authenticators) -> Self {
        let policy = AccessPolicy::without_rules(authenticators.is_on());
        Self {
            authenticators,
            policy,
            challenges: LoginChallenges::default(),
            token_endpoint: None,
            api_keys: None,
            public_keys: None,
            foreign: ForeignLogins::default(),
            logins: None,
            fail_delay: Duration::ZERO,
            refresh: ThrottledRefresh::default(),
        }
    }

    /// Adds a delay before a client learns that its credentials are wrong.
    #[must_use]
    pub fn delaying(self, fail_delay: Duration) -> Self {
        Self { fail_delay, ..self }
    }

    /// The delay before a refusal is sent. There is none while the credentials cannot be checked.
    pub fn delay_of(&self, rejected: &LoginRejection) -> Duration {
        match rejected {
            LoginRejection::Invalid(_) | LoginRejection::Wrong | LoginRejection::Refused(_) => {
                self.fail_delay
            }
            LoginRejection::Unavailable { .. } => Duration::ZERO,
        }
    }

    /// Adds the token endpoint.
    #[must_use]
    pub fn with_token_endpoint(self, endpoint: Option<TokenEndpoint>) -> Self {
        Self { token_endpoint: endpoint, ..self }
    }

    /// The token endpoint, if there is one.
    pub fn token_endpoint(&self) -> Option<&TokenEndpoint> {
        self.token_endpoint.as_ref()
    }

    /// A token for the registry's own users, if they get tokens here. A client without a login gets
    /// one if anonymous clients have any permission.
    ///
    /// # Errors
    /// The login is wrong, or cannot be checked now.
    #[boxed]
    pub async fn password_token(
        &self,
        login: Option<&PasswordLogin>,
    ) -> Result<Option<IssuedToken>, LoginRejection> {
        let Some(tokens) = &self.authenticators.password_tokens else { return Ok(None) };
        match login {
            Some(PasswordLogin { user, password }) => {
                drop(self.authenticators.by_password(user, password).await?)
            }
            None if self.policy.admits_anonymous() => {}
            None => return Ok(None),
        }
        let issued = tokens.issue(login, SystemTime::now());
        issued
            .map(Some)
            .map_err(|source| LoginRejection::Unavailable { what: "the token cipher", source })
    }

    /// Whether the registry has users with passwords.
    pub fn has_passwords(&self) -> bool {
        !self.authenticators.passwords.is_empty()
    }

    /// The projects.
    pub fn projects(&self) -> &ProjectDirectory {
        self.policy.projects()
    }

    /// Adds the logins of robots.
    #[must_use]
    pub fn with_robots(mut self, robots: RobotLogins) -> Self {
        self.authenticators.robots = Some(robots);
        self
    }

    /// Whether a login is meant for a robot. Such a login is never sent to an upstream or to a
    /// token service.
    pub fn is_for_robot(&self, login: &PasswordLogin) -> bool {
        self.authenticators.is_for_robot(&login.user, &login.password)
    }

    /// Makes sure that the projects are current enough for a read, or for a change.
    ///
    /// # Errors
    /// They are too old, and cannot be read.
    pub async fn require_projects(&self, is_change: bool) -> Result<(), LoginRejection> {
        let projects = self.projects();
        if !projects.is_enabled() || projects.is_fresh() {
            return Ok(());
        }
        if !is_change {
            projects.catch_up().await;
            if projects.usable().is_ok() {
                return Ok(());
            }
        }
        Box::pin(projects.fresh()).await.map(drop).map_err(robots::unavailable)
    }

    /// Reads the newest projects, before a client is refused. Returns whether that succeeded.
    pub async fn refresh_projects(&self) -> bool {
        let projects = self.projects();
        projects.is_enabled() && self.refresh.run(projects).await.is_ok()
    }

    /// Whether a login was [remembered](Self::remember_foreign) as that of another registry.
    pub fn is_foreign(&self, login: &PasswordLogin) -> bool {
        self.foreign.contains(login, self.authenticators.passwords_version())
    }

    /// Remembers for some minutes that a login is not one of this registry.
    pub fn remember_foreign(&self, login: &PasswordLogin) {
        self.foreign.insert(login, self.authenticators.passwords_version());
    }

    /// A token for an anonymous client, which carries its `foreign` login for private upstreams.
    pub fn anonymous_token(&self, foreign: Option<&PasswordLogin>) -> Option<IssuedToken> {
        let tokens = self.authenticators.password_tokens.as_ref()?;
        tokens.issue_with(None, foreign, SystemTime::now()).ok()
    }

    /// The credentials in a request that a private upstream may get. Those of this registry's own
    /// users never leave it, nor does an API key that has been revoked.
    pub fn foreign_login(&self, who: &Identity, headers: &HeaderMap) -> Option<PasswordLogin> {
        if !matches!(who.method, CredentialKind::Anonymous | CredentialKind::Certificate) {
            return None;
        }
        let login = match Credentials::of(headers).ok()?? {
            Credentials::Basic { user, password } => PasswordLogin { user, password },
            Credentials::Bearer(token) => {
                self.authenticators.password_tokens.as_ref()?.foreign(&token, SystemTime::now())?
            }
        };
        let is_key = self.api_keys.is_some() && has_key_format(&login.password);
        (!is_key && !self.is_for_robot(&login)).then_some(login)
    }

    /// Adds logins with public keys.
    #[must_use]
    pub fn with_public_keys(self, public_keys: Option<PublicKeyLogins>) -> Self {
        Self { public_keys, ..self }
    }

    /// The logins with public keys, if there are API keys and the registry knows its URL.
    pub fn public_keys(&self) -> Option<&PublicKeyLogins> {
        self.public_keys.as_ref()
    }

    /// Finds out for whom the download of the blob at `path` was signed.
    ///
    /// # Errors
    /// The signature or its key is not valid, or cannot be checked at the moment.
    #[boxed]
    pub async fn identify_download(
        &self,
        signature: &Secret,
        path: &str,
    ) -> Result<Identity, LoginRejection> {
        let keys = self.public_keys.as_ref().ok_or(LoginRejection::Wrong)?;
        let who = identity_of(keys.check_download(signature, path).await)?;
        self.authenticators.refuse_reserved_name(who).map(|who| self.with_groups(who))
    }

    /// Adds logins at other providers.
    #[must_use]
    pub fn with_logins(self, logins: Option<ProviderLogins>) -> Self {
        Self { logins, ..self }
    }

    /// Replaces the policy.
    #[must_use]
    pub fn governed(self, policy: AccessPolicy) -> Self {
        Self { policy, ..self }
    }

    /// Keeps what a reload must not drop of the `previous` state.
    #[must_use]
    pub fn succeeding(mut self, previous: &Self) -> Self {
        self.policy.keep_private_upstreams(&previous.policy);
        self
    }

    /// Adds the challenges for clients that have to log in.
    #[must_use]
    pub fn challenging(self, challenges: LoginChallenges) -> Self {
        Self { challenges, ..self }
    }

    /// Adds API keys.
    #[must_use]
    pub fn with_api_keys(self, api_keys: Option<ApiKeys>) -> Self {
        Self { api_keys, ..self }
    }

    /// The API keys, if users can create any.
    pub fn api_keys(&self) -> Option<&ApiKeys> {
        self.api_keys.as_ref()
    }

    /// The policy.
    pub fn policy(&self) -> &AccessPolicy {
        &self.policy
    }

    /// The challenges for clients that have to log in.
    pub fn challenges(&self) -> &LoginChallenges {
        &self.challenges
    }

    /// Finds out who sent a request, and adds the user's groups of the configuration.
    ///
    /// # Errors
    /// The credentials are wrong, or cannot be checked at the moment.
    #[boxed]
    pub async fn identify(
        &self,
        asked: &AuthRequestParts<'_>,
    ) -> Result<IdentifiedSender, LoginRejection> {
        let identity = self.authenticators.identify(asked).await?;
        // Sessions do not store the groups of the configuration, because those may change before
        // the session ends.
        let cookies = self.cookies(asked.headers, &identity).await;
        Ok(IdentifiedSender { identity: self.with_groups(identity), cookies })
    }

    /// Adds the user's groups of the configuration.
    fn with_groups(&self, mut identity: Identity) -> Identity {
        let configured = identity.user().map_or(&[][..], |user| self.policy.groups_of(user));
        if !configured.is_empty() {
            identity.groups.extend(configured.iter().cloned());
            identity.groups.sort();
            identity.groups.dedup();
            let crate::StaleGroups { ended, unconfirmed, aged } = &mut identity.stale_groups;
            for stale in [ended, unconfirmed, aged] {
                stale.retain(|group| !configured.contains(group));
            }
        }
        identity
    }

    /// Starts a login at a provider; see [`ProviderLogins::begin`].
    ///
    /// # Errors
    /// The provider is unknown or does not respond, or the login cannot be stored.
    #[boxed]
    pub async fn begin_login(&self, query: Option<&str>) -> Result<BrowserResponse, LoginError> {
        self.logins.as_ref().ok_or(LoginError::ProviderUnknown)?.begin(query).await
    }

    /// Completes a login at a provider; see [`ProviderLogins::end`].
    ///
    /// # Errors
    /// The login failed.
    #[boxed]
    pub async fn end_login(
        &self,
        provider: &str,
        query: Option<&str>,
        headers: &HeaderMap,
    ) -> Result<(Session, BrowserResponse), LoginError> {
        self.logins.as_ref().ok_or(LoginError::ProviderUnknown)?.end(provider, query, headers).await
    }

    /// Ends the session of a request, on all gateways. The result has cookies that delete it in the
    /// browser, and the provider's URL for logging out.
    ///
    /// # Errors
    /// The session store does not respond, so the session may go on.
    #[boxed]
    pub async fn log_out(&self, headers: &HeaderMap) -> Result<BrowserResponse, StoreError> {
        match &self.authenticators.sessions {
            Some(sessions) => Ok(self.left(sessions, sessions.end(headers).await?).await),
            None => Ok(BrowserResponse { location: None, cookies: Vec::new() }),
        }
    }

    /// Ends all sessions of the user whose session a request has. Without a session the result is
    /// `None`.
    ///
    /// # Errors
    /// The session store or the user records do not respond, so the sessions may go on.
    #[boxed]
    pub async fn log_out_everywhere(
        &self,
        headers: &HeaderMap,
    ) -> Result<Option<BrowserResponse>, StoreError> {
        let Some(sessions) = &self.authenticators.sessions else { return Ok(None) };
        match sessions.end_all(headers).await? {
            Some(session) => Ok(Some(self.left(sessions, Some(session)).await)),
            None => Ok(None),
        }
    }

    /// Whether users can have sessions.
    pub fn has_sessions(&self) -> bool {
        self.authenticators.sessions.is_some()
    }

    /// Whether browsers keep sessions only on pages that came over HTTPS.
    pub fn sessions_need_https(&self) -> bool {
        self.authenticators.sessions.as_ref().is_some_and(|sessions| sessions.are_secure())
    }

    /// The open sessions of a user, the newest first.
    ///
    /// # Errors
    /// The session store or the user records do not respond.
    #[boxed]
    pub async fn sessions_of(
        &self,
        headers: &HeaderMap,
        user: &UserName,
    ) -> Result<Vec<ListedSession>, StoreError> {
        match &self.authenticators.sessions {
            Some(sessions) => sessions.list(headers, user).await,
            None => Ok(Vec::new()),
        }
    }

    /// Ends a session of a user by its [`ListedSession::id`], on all gateways. Returns whether the
    /// user had it.
    ///
    /// # Errors
    /// The session store does not respond, so the session may go on.
    #[boxed]
    pub async fn end_session(&self, user: &UserName, id: &str) -> Result<bool, StoreError> {
        match &self.authenticators.sessions {
            Some(sessions) => sessions.end_one(user, id).await,
            None => Ok(false),
        }
    }

    /// The response to a browser whose session has ended.
    async fn left(&self, sessions: &BrowserSessions, session: Option<Session>) -> BrowserResponse {
        let location = match session.as_ref().zip(self.logins.as_ref()) {
            Some((session, logins)) => logins.log_out(session).await,
            None => None,
        };
        BrowserResponse { location, cookies: sessions.forgotten() }
    }

    /// Whether `origin` is the origin of the registry's web UI.
    pub fn is_own_origin(&self, origin: &str) -> bool {
        self.logins.as_ref().is_some_and(|logins| logins.is_own(origin))
    }

    /// Starts a session for a login in the registry's web UI. Deletes the cookie of a session that
    /// does not exist.
    async fn cookies(&self, headers: &HeaderMap, identity: &Identity) -> Vec<HeaderValue> {
        let Some(sessions) =
            self.authenticators.sessions.as_ref().filter(|_| sessions::is_from_pages(headers))
        else {
            return Vec::new();
        };
        let method = match identity.method {
            CredentialKind::Htpasswd => LoginMethod::Htpasswd,
            CredentialKind::Ldap => LoginMethod::Ldap,
            CredentialKind::Anonymous => return sessions.forgotten_if_shown(headers),
            CredentialKind::Session | CredentialKind::Certificate | CredentialKind::ApiKey => {
                return Vec::new();
            }
            CredentialKind::RegistryToken
            | CredentialKind::IdentityToken
            | CredentialKind::Robot => return Vec::new(),
        };
        let Some(user) = identity.user() else { return Vec::new() };
        let groups = identity.groups.iter().map(ToString::to_string).collect();
        match sessions.begin_or_keep(headers, &Session::new(user, groups, method, None)).await {
            Ok(cookies) => cookies,
            // The password was right, so the request goes on.
            Err(error) => {
                tracing::warn!(error = %zot_runtime::telemetry::chain(&error), "could not start a session: the browser has to send the password again");
                Vec::new()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authn::InvalidCredentials;

    #[test]
    fn only_wrong_credentials_are_held_back() {
        let delay = Duration::from_secs(5);
        let access = AuthService::new(Authenticators::default()).delaying(delay);
        assert_eq!(access.delay_of(&LoginRejection::Wrong), delay);
        assert_eq!(access.delay_of(&InvalidCredentials::Basic.into()), delay);
        let unavailable = LoginRejection::Unavailable {
            what: "the directory",
            source: "connection refused".into(),
        };
        assert_eq!(access.delay_of(&unavailable), Duration::ZERO);
        assert_eq!(AuthService::default().delay_of(&LoginRejection::Wrong), Duration::ZERO);
    }
}
