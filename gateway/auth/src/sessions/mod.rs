//! Browser sessions: a cookie identifies the user at every gateway, for two hours or until the user
//! logs out.
//!
//! The cookie holds a random number; everything else is in a store ([`SessionStore`]), under a key
//! made from it. A session counts only together with a header that pages of other origins cannot
//! make a browser send.

mod cookie;
mod directory;
mod id;
mod listing;
mod memory;
mod records;
mod redis;
mod revocation;
mod sealed;
mod session;
mod store;
#[cfg(test)]
mod suite;
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use http::{
    HeaderMap, HeaderName, HeaderValue,
    header::{AUTHORIZATION, USER_AGENT},
};
use zot_config::Secret;
use zot_contract::CallSubject;

use self::{id::CookieSigner, revocation::SessionRevocations};
use crate::{
    accounts::{HtpasswdAccounts, UserRecordStore},
    identity::{CredentialKind, CredentialRights, Identity, RECENT_LOGIN, StaleGroups},
};

pub(crate) use self::session::IdToken;
pub(crate) use self::{cookie::Cookie, id::BrowserToken};
pub use self::{
    directory::DirectoryStore,
    listing::ListedSession,
    memory::MemoryStore,
    records::{RecordGroup, RecordStore},
    redis::RedisStore,
    sealed::SealedStore,
    session::{LoginMethod, Session},
    store::{SessionStore, StoreError, StoreKey},
};

/// The header of requests from zot's web UI. Pages of other origins cannot send it without
/// permission.
pub const CLIENT: HeaderName = HeaderName::from_static("x-zot-api-client");
/// Its value.
const PAGES: &[u8] = b"zot-ui";
/// The life of a session.
pub const SESSION_LIFE: Duration = Duration::from_secs(2 * 60 * 60);
/// The cookie with the session.
const SESSION: &str = "session";
/// The cookie that gives the web UI the user's name.
const USER: &str = "user";
/// The characters of a `User-Agent` that are kept.
const USER_AGENT_CHARS_MAX: usize = 300;
/// Keeps the keys of sessions apart from other keys in the store.
const PURPOSE: &str = "session";

/// Whether a request comes from zot's web UI.
pub fn is_from_pages(headers: &HeaderMap) -> bool {
    headers.get(CLIENT).is_some_and(|value| value.as_bytes() == PAGES)
}

/// Whether a browser sends the cookie of a session, which may have ended.
pub fn has_session_cookie(headers: &HeaderMap) -> bool {
    cookie::has(headers, SESSION)
}

/// The outcome of looking for the session of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionLookup {
    /// There is no cookie.
    Nothing,
    /// There is one, but its session has ended or never existed.
    Stale,
    /// A session.
    Session(Session),
}

/// The sessions of a registry.
pub struct BrowserSessions {
    store: Arc<dyn SessionStore>,
    signer: Option<CookieSigner>,
    secure: bool,
    revocations: Option<SessionRevocations>,
    /// The users of the htpasswd file, if there is one.
    htpasswd: Option<Arc<HtpasswdAccounts>>,
}

impl BrowserSessions {
    /// Sessions that are kept in `store`. `secure` says whether browsers send their cookies over
    /// TLS only; with a `key` these are signed.
    pub fn new(store: Arc<dyn SessionStore>, key: Option<&Secret>, secure: bool) -> Self {
        Self {
            store,
            signer: key.and_then(CookieSigner::new),
            secure,
            revocations: None,
            htpasswd: None,
        }
    }

    /// Lets users end all of their sessions at once; `accounts` records that.
    #[must_use]
    pub fn revocable_in(self, accounts: Arc<UserRecordStore>) -> Self {
        Self { revocations: Some(SessionRevocations::new(accounts)), ..self }
    }

    /// Ends the sessions of users who logged in by the htpasswd file as soon as they are not in it
    /// any more.
    #[must_use]
    pub(crate) fn with_htpasswd(self, htpasswd: Option<Arc<HtpasswdAccounts>>) -> Self {
        Self { htpasswd, ..self }
    }

    /// Whether browsers send cookies over TLS only.
    pub(crate) fn are_secure(&self) -> bool {
        self.secure
    }

    /// Starts a session under a new number, and ends the one of the request. Returns the cookies.
    ///
    /// # Errors
    /// The store does not respond.
    pub async fn begin(
        &self,
        headers: &HeaderMap,
        session: &Session,
    ) -> Result<Vec<HeaderValue>, StoreError> {
        if let Some(htpasswd) = &self.htpasswd {
            let claimed = htpasswd.claim_stored(&session.user).await;
            claimed.map_err(|error| StoreError::new("update the record of a user", error))?;
        }
        let mut session = match &self.revocations {
            Some(revocations) => revocations.pass(session).await?,
            None => session.clone(),
        };
        let user_agent =
            headers.get(USER_AGENT).and_then(|value| value.to_str().ok()).unwrap_or_default();
        session.user_agent = user_agent.chars().take(USER_AGENT_CHARS_MAX).collect();
        let token = BrowserToken::random();
        let key = token.key(PURPOSE);
        let value = serde_json::to_vec(&session)
            .map_err(|error| StoreError::new("write a session", error))?;
        self.store.create(&key, &value, SESSION_LIFE).await?;
        if let Some(revocations) = &self.revocations {
            listing::note(revocations.accounts(), &session, &key).await;
        }
        self.end_quietly(headers).await;
        let shown = self
            .signer
            .as_ref()
            .map_or_else(|| token.reveal().to_owned(), |signer| signer.sign(&token));
        Ok(vec![self.cookie(SESSION, &shown).set(), self.cookie(USER, &session.user).set()])
    }

    /// Starts a session after a login with a password, unless the request has a recent one of the
    /// same login.
    ///
    /// # Errors
    /// As [`Self::begin`].
    pub async fn begin_or_keep(
        &self,
        headers: &HeaderMap,
        session: &Session,
    ) -> Result<Vec<HeaderValue>, StoreError> {
        match self.find(headers).await? {
            SessionLookup::Session(kept)
                if kept.is_same_login(session) && kept.age() < RECENT_LOGIN =>
            {
                Ok(Vec::new())
            }
            _ => self.begin(headers, session).await,
        }
    }

    /// The session of a request.
    ///
    /// # Errors
    /// The store does not respond.
    pub async fn find(&self, headers: &HeaderMap) -> Result<SessionLookup, StoreError> {
        if !cookie::has(headers, SESSION) {
            return Ok(SessionLookup::Nothing);
        }
        let Some(token) = self.shown(headers) else { return Ok(SessionLookup::Stale) };
        let found = self.store.find(&token.key(PURPOSE)).await?;
        let Some(session) = found.and_then(|value| Session::live(&value)) else {
            return Ok(SessionLookup::Stale);
        };
        if let (Some(htpasswd), LoginMethod::Htpasswd) = (&self.htpasswd, session.method) {
            let accepted = htpasswd.accepts_sessions(&session.user).await;
            if !accepted.map_err(|error| StoreError::new("read the record of a user", error))? {
                return Ok(SessionLookup::Stale);
            }
        }
        let goes_on = match &self.revocations {
            Some(revocations) => revocations.allow(&session).await?,
            None => true,
        };
        Ok(if goes_on { SessionLookup::Session(session) } else { SessionLookup::Stale })
    }

    /// Ends the session of a request, at all gateways, and returns it.
    ///
    /// # Errors
    /// The store does not respond, so the session may go on.
    pub async fn end(&self, headers: &HeaderMap) -> Result<Option<Session>, StoreError> {
        let Some(token) = self.shown(headers) else { return Ok(None) };
        Ok(self.store.remove(&token.key(PURPOSE)).await?.and_then(|value| Session::live(&value)))
    }

    /// Ends all sessions of the user whose session a request has: at this gateway at once, at
    /// others within seconds. Returns the session of the request; without one, nothing ends.
    ///
    /// # Errors
    /// The store or the user records do not respond, so the sessions may go on.
    pub async fn end_all(&self, headers: &HeaderMap) -> Result<Option<Session>, StoreError> {
        let SessionLookup::Session(session) = self.find(headers).await? else { return Ok(None) };
        let revocations = self.revocations.as_ref().ok_or_else(|| {
            StoreError::new("end all sessions of a user", "there is no store for user records")
        })?;
        revocations.end_until_now(&session).await?;
        self.end_quietly(headers).await;
        Ok(Some(session))
    }

    /// Deletes a session that is not valid any more.
    async fn end_quietly(&self, headers: &HeaderMap) {
        if let Err(error) = self.end(headers).await {
            tracing::warn!(error = %zot_runtime::telemetry::chain(&error), "could not delete an ended session");
        }
    }

    /// The headers that delete the cookies of a session that does not exist.
    pub(crate) fn forgotten_if_shown(&self, headers: &HeaderMap) -> Vec<HeaderValue> {
        if cookie::has(headers, SESSION) && !headers.contains_key(AUTHORIZATION) {
            self.forgotten()
        } else {
            Vec::new()
        }
    }

    /// The user of the session of a request.
    ///
    /// # Errors
    /// The store does not respond.
    pub(crate) async fn identify(
        &self,
        headers: &HeaderMap,
    ) -> Result<Option<Identity>, StoreError> {
        let SessionLookup::Session(session) = self.find(headers).await? else { return Ok(None) };
        let groups: Vec<Arc<str>> = session.groups.iter().map(|it| it.as_str().into()).collect();
        let aged = if session.age() < RECENT_LOGIN { Vec::new() } else { groups.clone() };
        Ok(Some(Identity {
            subject: CallSubject::User(session.user.into()),
            groups,
            stale_groups: StaleGroups { aged, ..StaleGroups::default() },
            method: CredentialKind::Session,
            rights: CredentialRights::OfUser,
            claims: None,
        }))
    }

    /// The headers that delete the cookies.
    pub fn forgotten(&self) -> Vec<HeaderValue> {
        vec![self.cookie(SESSION, "").clear(), self.cookie(USER, "").clear()]
    }

    /// The token of the request, if it has exactly one. Applications at a parent domain may set a
    /// cookie of the same name, as Flask does by default: its value has another form.
    fn shown(&self, headers: &HeaderMap) -> Option<BrowserToken> {
        let token = |text: &str| {
            self.signer
                .as_ref()
                .map_or_else(|| BrowserToken::shown(text), |signer| signer.check(text))
        };
        cookie::only(cookie::values(headers, SESSION).filter_map(token))
    }

    fn cookie<'a>(&self, name: &'a str, value: &'a str) -> Cookie<'a> {
        Cookie {
            name,
            value,
            path: "/",
            life: SESSION_LIFE,
            secure: self.secure,
            hidden: name == SESSION,
        }
    }
}

impl std::fmt::Debug for BrowserSessions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let signed = self.signer.is_some();
        f.debug_struct("BrowserSessions")
            .field("store", &self.store)
            .field("signed", &signed)
            .field("secure", &self.secure)
            .finish()
    }
}

/// The value of a cookie that a browser sends.
pub(crate) fn cookie_of<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    cookie::find(headers, name)
}
