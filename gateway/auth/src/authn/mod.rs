//! Authentication: one method per file, and the order in which they are tried.

pub mod bearer;
mod certificate;
mod credentials;
mod foreign_logins;
mod hashing;
pub mod htpasswd;
pub mod ldap;
mod login_rejection;
mod password_cache;
mod password_tokens;
pub mod robots;
mod source_chain;
mod subject;

use std::{sync::Arc, time::SystemTime};

use http::Method as HttpMethod;
use zot_config::Secret;
use zot_contract::CallSubject;
use zot_runtime::fairness::{FlowKey, RequestFlow};

use crate::{
    identity::{CredentialKind, Identity},
    sessions::{self, BrowserSessions},
};

pub use self::{
    certificate::{CertificateNames, InvalidSanPattern},
    credentials::{Credentials, InvalidCredentials},
    login_rejection::LoginRejection,
    password_cache::PasswordCache,
    password_tokens::{IssuedToken, PasswordLogin, PasswordTokens, SharedKeys},
    source_chain::PasswordSourceChain,
};

pub(crate) use self::foreign_logins::ForeignLogins;
use self::robots::{RobotLogins, is_robot_name};

pub use crate::identity::{
    AuthRequestParts, AuthenticatedUser, CredentialVerdict, PasswordSource, TokenSource,
};

/// The authentication methods. Without any, all clients are anonymous.
#[derive(Debug, Default)]
pub struct Authenticators {
    /// The sources of passwords, in the order in which they are tried.
    pub passwords: Vec<Box<dyn PasswordSource>>,
    /// The sources of tokens, in the order in which they are tried.
    pub tokens: Vec<Box<dyn TokenSource>>,
    /// Finds the user's name in a client certificate, if clients may log in with one.
    pub certificates: Option<CertificateNames>,
    /// The sessions of browsers.
    pub sessions: Option<Arc<BrowserSessions>>,
    /// Tokens that stand for passwords, if clients get any.
    pub password_tokens: Option<PasswordTokens>,
    /// The logins of robots, if the registry has projects.
    pub robots: Option<RobotLogins>,
}

impl Authenticators {
    /// Whether there is any authentication method.
    pub fn is_on(&self) -> bool {
        // Tokens for passwords need passwords.
        let Self { passwords, tokens, certificates, sessions, password_tokens: _, robots } = self;
        let named = !passwords.is_empty() || sessions.is_some() || robots.is_some();
        named || !tokens.is_empty() || certificates.is_some()
    }

    /// Finds out who sent a request. The credentials in the request decide which way is tried, and
    /// there is no fallback to another: a client with a wrong password is rejected, not anonymous.
    ///
    /// # Errors
    /// The credentials are wrong, or cannot be checked at the moment.
    pub async fn identify(&self, asked: &AuthRequestParts<'_>) -> Result<Identity, LoginRejection> {
        // A preflight carries no credentials (Fetch standard section 3.3.5).
        if !self.is_on() || *asked.method == HttpMethod::OPTIONS {
            return Ok(Identity::anonymous());
        }
        self.refuse_reserved_name(self.by_credentials(asked).await?)
    }

    /// Rejects a person whose name is that of a robot: policies, uploads and logs could not tell
    /// them apart.
    pub(crate) fn refuse_reserved_name(
        &self,
        identity: Identity,
    ) -> Result<Identity, LoginRejection> {
        let has_robot_name = || identity.user().is_some_and(is_robot_name);
        if self.robots.is_some() && !identity.is_robot() && has_robot_name() {
            let reason = "user names that begin with `robot+` are reserved for robot accounts";
            return Err(LoginRejection::Refused(reason.to_owned()));
        }
        Ok(identity)
    }

    /// Whether a login is meant for a robot, so that only this registry may check it.
    pub(crate) fn is_for_robot(&self, user: &str, password: &Secret) -> bool {
        self.robots.is_some() && RobotLogins::is_for_robot(user, password)
    }

    async fn by_credentials(
        &self,
        asked: &AuthRequestParts<'_>,
    ) -> Result<Identity, LoginRejection> {
        match Credentials::of(asked.headers)? {
            Some(Credentials::Basic { user, password }) => {
                // A password that nothing can check, such as one for a proxy, does not count
                // against a client with a verified certificate.
                let is_unchecked =
                    self.passwords.is_empty() && !self.is_for_robot(&user, &password);
                let certified = if is_unchecked { self.by_certificate(asked) } else { None };
                match certified {
                    Some(identified) => identified,
                    None => self.by_password(&user, &password).await,
                }
            }
            Some(Credentials::Bearer(token)) => match self.by_token(&token).await? {
                // docker gets an anonymous token even if it has a certificate.
                nobody if nobody.is_anonymous() => self.by_certificate(asked).unwrap_or(Ok(nobody)),
                identity => Ok(identity),
            },
            None => self.by_connection(asked).await,
        }
    }

    /// The user whose password this is.
    pub(crate) async fn by_password(
        &self,
        user: &str,
        password: &Secret,
    ) -> Result<Identity, LoginRejection> {
        if let Some(robots) = self.robots.as_ref().filter(|_| self.is_for_robot(user, password)) {
            return robots.check(user, password).await;
        }
        // A crawler, or a stale password in a loop, must not lock out the users at its address.
        let flow = RequestFlow { member: FlowKey::of_identity(user), ..RequestFlow::current() };
        let mut verdicts = NegativeVerdicts::default();
        for source in &self.passwords {
            if let Some(identity) = verdicts.take(flow.scope(source.check(user, password)).await) {
                return Ok(identity);
            }
        }
        Err(verdicts.rejected())
    }

    async fn by_token(&self, token: &Secret) -> Result<Identity, LoginRejection> {
        match self.password_tokens.as_ref().and_then(|tokens| tokens.open(token, SystemTime::now()))
        {
            Some(Some(PasswordLogin { user, password })) => {
                let identity = self.by_password(&user, &password).await?;
                if identity.is_robot() {
                    return Ok(identity);
                }
                return Ok(Identity { method: CredentialKind::RegistryToken, ..identity });
            }
            Some(None) => return Ok(Identity::anonymous()),
            None => {}
        }
        let mut verdicts = NegativeVerdicts::default();
        for source in &self.tokens {
            if let Some(identity) = verdicts.take(source.check(token).await) {
                return Ok(identity);
            }
        }
        Err(verdicts.rejected())
    }

    /// The user of a session or a client certificate, for a request without credentials.
    async fn by_connection(
        &self,
        asked: &AuthRequestParts<'_>,
    ) -> Result<Identity, LoginRejection> {
        if let Some(sessions) =
            self.sessions.as_ref().filter(|_| sessions::is_from_pages(asked.headers))
        {
            let found = sessions.identify(asked.headers).await;
            let found = found.map_err(|source| LoginRejection::Unavailable {
                what: "the session store",
                source: source.into(),
            })?;
            if let Some(identity) = found {
                return Ok(identity);
            }
        }
        self.by_certificate(asked).unwrap_or_else(|| Ok(Identity::anonymous()))
    }

    /// The user of a client certificate, if the client sent one.
    fn by_certificate(
        &self,
        asked: &AuthRequestParts<'_>,
    ) -> Option<Result<Identity, LoginRejection>> {
        self.certificates.as_ref()?.check(asked).map(identity_of)
    }

    /// Grows when users or passwords change.
    pub(crate) fn passwords_version(&self) -> u64 {
        self.passwords.iter().map(|source| source.version()).sum()
    }
}

/// The result of a login that only one source can check.
pub(crate) fn identity_of(verdict: CredentialVerdict) -> Result<Identity, LoginRejection> {
    let mut verdicts = NegativeVerdicts::default();
    verdicts.take(verdict).ok_or_else(|| verdicts.rejected())
}

/// The verdicts of the sources so far, none of which accepted the credentials.
#[derive(Default)]
struct NegativeVerdicts {
    unavailable: Option<LoginRejection>,
}

impl NegativeVerdicts {
    fn take(&mut self, verdict: CredentialVerdict) -> Option<Identity> {
        match verdict {
            CredentialVerdict::Proved(proof) => {
                let AuthenticatedUser { user, mut groups, stale_groups, method, rights, claims } =
                    proof;
                groups.sort();
                groups.dedup();
                let subject = user.map_or(CallSubject::Anonymous, CallSubject::User);
                Some(Identity { subject, groups, stale_groups, method, rights, claims })
            }
            CredentialVerdict::Wrong => None,
            CredentialVerdict::Unavailable { what, source } => {
                self.unavailable.get_or_insert(LoginRejection::Unavailable { what, source });
                None
            }
        }
    }

    /// A source that did not respond may be the one that knows the user.
    fn rejected(self) -> LoginRejection {
        self.unavailable.unwrap_or(LoginRejection::Wrong)
    }
}

#[cfg(test)]
mod tests;
