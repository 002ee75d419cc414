//! Single sign-on: OpenID Connect, and GitHub's OAuth 2.0. The registry redirects the browser to
//! the provider, and starts a session when the browser comes back with a code.
//!
//! Each login has a proof key (PKCE), a nonce, and a state that is valid once, for ten minutes, in
//! the browser that started it.

mod assertion;
mod claims;
mod destination;
mod discovery;
mod error;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod github;
mod graph;
mod id_token;
mod oidc;
mod open;
mod pending;
mod provider;
mod provider_request;
#[cfg(test)]
mod tests;
mod tokens;

use std::{collections::BTreeMap, sync::Arc};

use http::{HeaderMap, HeaderValue};
use openidconnect::{AuthorizationCode, Nonce, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl};
use url::{Url, form_urlencoded};

use self::{
    destination::LoginDestinations,
    pending::{LoginSecrets, PendingLogin, PendingLogins},
    provider::{AuthorizationParameters, CodeExchangeParameters, LoginProvider},
};
use crate::{
    accounts::UserRecordStore,
    sessions::{BrowserSessions, LoginMethod, Session},
};

pub use self::{assertion::PrivateKeyError, error::LoginError, open::LoginsError};

/// The longest reason of a provider that is shown, in characters.
const REASON_CHARS_MAX: usize = 300;

/// The providers at which users log in.
#[derive(Debug)]
pub struct ProviderLogins {
    providers: BTreeMap<String, Box<dyn LoginProvider>>,
    pending: PendingLogins,
    sessions: Arc<BrowserSessions>,
    destinations: LoginDestinations,
    /// The registry's own URL, without a slash at its end.
    own: String,
    /// The user records, where the groups are saved for API keys.
    accounts: Option<Arc<UserRecordStore>>,
}

/// The response to a browser.
#[derive(Debug)]
pub struct BrowserResponse {
    /// The URL to go to, if there is one.
    pub location: Option<String>,
    /// `Set-Cookie` headers.
    pub cookies: Vec<HeaderValue>,
}

impl ProviderLogins {
    /// Saves the groups of users who log in, for their API keys.
    #[must_use]
    pub fn noting(self, accounts: Arc<UserRecordStore>) -> Self {
        Self { accounts: Some(accounts), ..self }
    }

    /// Starts a login. In the query, `provider` is the provider's name, and `callback_ui` the page
    /// to which the browser returns at the end.
    ///
    /// # Errors
    /// The provider is unknown or does not respond, or the login cannot be stored.
    pub async fn begin(&self, query: Option<&str>) -> Result<BrowserResponse, LoginError> {
        let asked = LoginQuery::parse(query);
        let name = asked.one("provider").ok_or(LoginError::ProviderUnknown)?.to_lowercase();
        let provider = self.providers.get(&name).ok_or(LoginError::ProviderUnknown)?;
        let destination = asked.one("callback_ui").and_then(|place| self.destinations.check(place));
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let nonce = Nonce::new_random();
        let (secrets, pending) = (
            LoginSecrets::random(),
            PendingLogin::new(&name, nonce.secret(), verifier.secret(), destination),
        );
        let asking = AuthorizationParameters {
            redirect: self.redirect(&name)?,
            state: secrets.state(),
            nonce,
            challenge,
        };
        let location = provider.authorize(asking).await.map_err(|failure| failure.at(&name))?;
        let cookie = self.pending.begin(pending, &secrets).await?;
        Ok(BrowserResponse { location: Some(location.into()), cookies: vec![cookie] })
    }

    /// Completes a login at the provider `name` with the query and the cookies of the browser's
    /// request, and starts a session. Returns the session and the response to the browser.
    ///
    /// # Errors
    /// The login is unknown, the provider refused it, sent a wrong response or does not respond, or
    /// the session cannot be stored.
    pub async fn end(
        &self,
        name: &str,
        query: Option<&str>,
        headers: &HeaderMap,
    ) -> Result<(Session, BrowserResponse), LoginError> {
        let name = name.to_lowercase();
        let provider = self.providers.get(&name).ok_or(LoginError::ProviderUnknown)?;
        let said = LoginQuery::parse(query);
        let (pending, forget) =
            self.pending.end(said.one("state").ok_or(LoginError::Unknown)?, &name, headers).await?;
        if let Some(error) = said.one("error") {
            let reason = said
                .one("error_description")
                .map_or_else(|| error.to_owned(), |more| format!("{error}: {more}"));
            return Err(LoginError::Denied {
                provider: name,
                reason: reason.chars().take(REASON_CHARS_MAX).collect(),
            });
        }
        if said.one("iss").zip(provider.issuer()).is_some_and(|(said, known)| said != known) {
            return Err(LoginError::Untrusted {
                provider: name,
                source: "the response is from another issuer".into(),
            });
        }
        let response = CodeExchangeParameters {
            redirect: self.redirect(&name)?,
            code: AuthorizationCode::new(said.one("code").ok_or(LoginError::Unknown)?.to_owned()),
            nonce: Nonce::new(pending.nonce),
            verifier: PkceCodeVerifier::new(pending.verifier),
        };
        let user = provider.user(response).await.map_err(|failure| failure.at(&name))?;
        if let Some(accounts) = &self.accounts {
            accounts.remember_provider_groups(&user.name, user.groups.clone()).await;
        }
        let session = Session::new(&user.name, user.groups, LoginMethod::OpenId, Some(&name))
            .with_id_token(user.id_token);
        let mut cookies = self.sessions.begin(headers, &session).await?;
        cookies.push(forget);
        Ok((session, BrowserResponse { location: pending.destination, cookies }))
    }

    /// The URL at which the browser logs out at the provider of an ended session too, if it has
    /// one.
    pub async fn log_out(&self, session: &Session) -> Option<String> {
        let provider = self.providers.get(session.provider.as_deref()?)?;
        let back = Url::parse(&format!("{}/login", self.own)).ok()?;
        Some(provider.log_out(&back, session.id_token.as_ref()).await?.into())
    }

    /// Whether `origin`, the value of a browser's `Origin` header, is the registry's own.
    pub fn is_own(&self, origin: &str) -> bool {
        Url::parse(origin)
            .is_ok_and(|url| Url::parse(&self.own).is_ok_and(|own| own.origin() == url.origin()))
    }

    fn redirect(&self, name: &str) -> Result<RedirectUrl, LoginError> {
        let redirect = RedirectUrl::new(format!("{}/zot/auth/callback/{name}", self.own));
        redirect.map_err(|source| LoginError::Untrusted {
            provider: name.to_owned(),
            source: source.into(),
        })
    }
}

/// The parameters of a request. One that is given twice counts as absent, because servers and
/// proxies may disagree on which one counts.
struct LoginQuery(Vec<(String, String)>);

impl LoginQuery {
    fn parse(query: Option<&str>) -> Self {
        Self(form_urlencoded::parse(query.unwrap_or_default().as_bytes()).into_owned().collect())
    }

    fn one(&self, name: &str) -> Option<&str> {
        let mut values =
            self.0.iter().filter(|(found, _)| found == name).map(|(_, value)| value.as_str());
        let value = values.next()?;
        values.next().is_none().then_some(value)
    }
}
