//! A session, as stores have it.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use zot_timing::now_unix_ms;

use super::SESSION_LIFE;

/// The session of a user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// The user's name.
    pub user: String,
    /// The user's groups, as the login source knows them. Groups of the configuration are added for
    /// each request.
    pub groups: Vec<String>,
    /// The way in which the user logged in.
    pub method: LoginMethod,
    /// The provider at which the user logged in, by its name in the configuration.
    pub provider: Option<String>,
    /// The beginning, in milliseconds since the Unix epoch. It is a little in the future if the
    /// user ended all sessions just before.
    pub begun_unix_ms: u64,
    /// The browser in which the user logged in, by its `User-Agent`.
    #[serde(default)]
    pub user_agent: String,
    /// The provider's ID token of the login, by which the provider knows the user who logs out.
    #[serde(default)]
    pub(crate) id_token: Option<IdToken>,
}

/// An ID token in its original text. `Debug` does not show it.
#[derive(Clone, PartialEq, Eq, Deserialize, Serialize)]
#[serde(transparent)]
pub(crate) struct IdToken(pub(crate) String);

impl std::fmt::Debug for IdToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("IdToken")
    }
}

/// An authentication method.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LoginMethod {
    /// With a password of the htpasswd file.
    Htpasswd,
    /// With a password of the LDAP directory.
    Ldap,
    /// At an OpenID provider, or at GitHub.
    OpenId,
}

impl Session {
    /// A session that begins at the moment.
    pub fn new(
        user: &str,
        groups: Vec<String>,
        method: LoginMethod,
        provider: Option<&str>,
    ) -> Self {
        Self {
            user: user.to_owned(),
            groups,
            method,
            provider: provider.map(str::to_owned),
            begun_unix_ms: now_unix_ms(),
            user_agent: String::new(),
            id_token: None,
        }
    }

    /// Adds the ID token of the login.
    pub(crate) fn with_id_token(self, id_token: Option<IdToken>) -> Self {
        Self { id_token, ..self }
    }

    /// Parses a stored session, if it has not expired. Sessions in the format of another release
    /// are ignored, and their users log in again.
    pub(super) fn live(value: &[u8]) -> Option<Self> {
        serde_json::from_slice(value).ok().filter(|session: &Self| session.age() < SESSION_LIFE)
    }

    pub(super) fn age(&self) -> Duration {
        Duration::from_millis(now_unix_ms().saturating_sub(self.begun_unix_ms))
    }

    pub(super) fn is_same_login(&self, other: &Self) -> bool {
        (&self.user, &self.groups, self.method, &self.provider)
            == (&other.user, &other.groups, other.method, &other.provider)
    }
}
