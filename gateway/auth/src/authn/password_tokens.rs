//! Tokens that stand for a name and a password.
//!
//! docker and skopeo log in either with a password or with tokens, not with both. Where a registry
//! has users of both kinds, its own token endpoint gives these tokens to the users with passwords.
//!
//! A token holds the name and the password, encrypted. The password is checked at each use, so a
//! token never allows more than its password, and ends with it. It needs no store, and each gateway
//! of a cluster accepts the tokens of the others.
//!
//! During a rotation of the cluster secret, a token has a part for each secret that its gateway
//! knows, because others may know only one of them.

use std::{
    fmt,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use serde::{Deserialize, Serialize};
use zot_config::Secret;
use zot_contract::BoxError;
use zot_timing::since_epoch;

use crate::aead_cipher::{AeadCipher, derive};

/// Returns a key for a purpose from each secret that all gateways of the cluster have, the newest
/// first. There are several while it changes.
pub type SharedKeys = Arc<dyn Fn(&[u8]) -> Vec<[u8; 32]> + Send + Sync>;

/// How long a client may use a token.
const LIFE: Duration = Duration::from_secs(30 * 60);
/// How much longer it is accepted: the clocks of gateways may differ by so much.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(60 * 60);
/// Keeps this key apart from others that are made with the same secret.
const PURPOSE: &[u8] = b"zot tokens for passwords, version 1";
/// Separates the parts of a token. Bearer tokens may contain it (RFC 6750), and base64 does not.
const SEPARATOR: char = '~';
/// The maximum number of parts of a token that are examined.
const PARTS_MAX: usize = 8;

/// A token, with the time for which it is valid.
#[derive(Debug)]
pub struct IssuedToken {
    /// The token.
    pub token: Secret,
    /// The number of seconds for which it is valid.
    pub expires_in_seconds: u64,
    /// The time of issue.
    pub issued_at: SystemTime,
}

/// Issues and opens tokens for passwords.
#[derive(Clone)]
pub struct PasswordTokens(SharedKeys);

/// A name and a password of a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PasswordLogin {
    /// The user's name.
    pub user: String,
    /// The password, or an API key.
    pub password: Secret,
}

#[derive(Serialize, Deserialize)]
struct PasswordTokenContent {
    /// The name and the password; absent for an anonymous client.
    login: Option<(String, String)>,
    /// The name and the password of an anonymous client at a private upstream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    foreign: Option<(String, String)>,
    issued_at_seconds: u64,
}

impl PasswordLogin {
    fn to_pair(&self) -> (String, String) {
        (self.user.clone(), self.password.reveal().to_owned())
    }

    fn of_pair((user, password): (String, String)) -> Self {
        Self { user, password: Secret::new(password) }
    }
}

impl PasswordTokens {
    /// Makes and reads tokens with a key that is made of `secret`, which this process alone has.
    pub fn new(secret: &[u8]) -> Self {
        let secret = secret.to_vec();
        Self(Arc::new(move |purpose| derive(&secret, purpose).into_iter().collect()))
    }

    /// Makes and reads tokens with keys that all gateways of a cluster have.
    pub fn shared(keys: SharedKeys) -> Self {
        Self(keys)
    }

    fn seals(&self) -> Result<Vec<AeadCipher>, BoxError> {
        (self.0)(PURPOSE).iter().map(AeadCipher::of_key).collect()
    }

    /// Encrypts `content`. It opens only with the same `context`, which is empty for passwords.
    pub(crate) fn seal(&self, context: &[u8], content: &[u8]) -> Result<Secret, BoxError> {
        let seals = self.seals()?.into_iter();
        let parts = seals.map(|seal| Ok(URL_SAFE_NO_PAD.encode(seal.seal(context, content)?)));
        let parts = parts.collect::<Result<Vec<_>, BoxError>>()?;
        Ok(Secret::new(parts.join(&SEPARATOR.to_string())))
    }

    /// The content of a token that was sealed with this `context`.
    pub(crate) fn unseal(&self, context: &[u8], token: &Secret) -> Option<Vec<u8>> {
        let seals = self.seals().ok()?;
        let mut parts = token
            .reveal()
            .split(SEPARATOR)
            .take(PARTS_MAX)
            .filter_map(|part| URL_SAFE_NO_PAD.decode(part).ok());
        parts.find_map(|part| seals.iter().find_map(|seal| seal.open(context, &part)))
    }

    /// A token for a login, or for an anonymous client.
    pub(crate) fn issue(
        &self,
        login: Option<&PasswordLogin>,
        now: SystemTime,
    ) -> Result<IssuedToken, BoxError> {
        self.issue_with(login, None, now)
    }

    /// The same, with a `foreign` login that is only passed on to private upstreams.
    pub(crate) fn issue_with(
        &self,
        login: Option<&PasswordLogin>,
        foreign: Option<&PasswordLogin>,
        now: SystemTime,
    ) -> Result<IssuedToken, BoxError> {
        let content = serde_json::to_vec(&PasswordTokenContent {
            login: login.map(PasswordLogin::to_pair),
            foreign: foreign.map(PasswordLogin::to_pair),
            issued_at_seconds: since_epoch(now).as_secs(),
        })?;
        let token = self.seal(&[], &content)?;
        Ok(IssuedToken { token, expires_in_seconds: LIFE.as_secs(), issued_at: now })
    }

    /// The login in a token; an inner `None` means an anonymous client. The outer `None` means that
    /// this is no valid token.
    pub(super) fn open(&self, token: &Secret, now: SystemTime) -> Option<Option<PasswordLogin>> {
        Some(self.content(token, now)?.login.map(PasswordLogin::of_pair))
    }

    /// The foreign login in a token, if it is valid and has one.
    pub(crate) fn foreign(&self, token: &Secret, now: SystemTime) -> Option<PasswordLogin> {
        self.content(token, now)?.foreign.map(PasswordLogin::of_pair)
    }

    fn content(&self, token: &Secret, now: SystemTime) -> Option<PasswordTokenContent> {
        let content: PasswordTokenContent =
            serde_json::from_slice(&self.unseal(&[], token)?).ok()?;
        let end =
            UNIX_EPOCH + Duration::from_secs(content.issued_at_seconds) + LIFE + CLOCK_SKEW_MAX;
        (now < end).then_some(content)
    }
}

impl fmt::Debug for PasswordTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PasswordTokens")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tokens(secret: &str) -> PasswordTokens {
        PasswordTokens::new(secret.as_bytes())
    }

    #[test]
    fn while_the_secret_changes_every_gateway_takes_the_tokens_of_the_others() {
        let knowing = |secrets: &'static [&'static str]| {
            PasswordTokens::shared(Arc::new(move |purpose| {
                secrets.iter().flat_map(|secret| derive(secret.as_bytes(), purpose)).collect()
            }))
        };
        let (old, both, new) = (knowing(&["old"]), knowing(&["new", "old"]), knowing(&["new"]));
        let now = SystemTime::now();
        for (issuer, taker, is_taken) in [
            (&old, &both, true),
            (&both, &old, true),
            (&both, &new, true),
            (&new, &both, true),
            (&old, &new, false),
        ] {
            assert_eq!(
                taker.open(&issuer.issue(None, now).unwrap().token, now).is_some(),
                is_taken
            );
        }
        let token = old.issue(None, now).unwrap().token;
        assert!(tokens("old").open(&token, now).is_some(), "with one secret, a token has one part");
    }

    #[test]
    fn a_token_stands_for_its_login_at_each_gateway_and_shows_nothing() {
        let now = SystemTime::now();
        let alice = PasswordLogin { user: "alice".to_owned(), password: Secret::new("a:b") };
        for login in [Some(alice), None] {
            let issued = tokens("secret").issue(login.as_ref(), now).unwrap();
            assert_eq!(tokens("secret").open(&issued.token, now), Some(login));
            assert_eq!(tokens("another").open(&issued.token, now), None);
            let bytes = URL_SAFE_NO_PAD.decode(issued.token.reveal()).unwrap();
            assert!(!bytes.windows(5).any(|part| part == b"alice"));
        }
    }

    #[test]
    fn a_token_ends_and_other_tokens_are_none() {
        let (tokens, now) = (tokens("secret"), SystemTime::now());
        let issued = tokens.issue(None, now).unwrap();
        assert!(tokens.open(&issued.token, now + LIFE).is_some());
        assert_eq!(tokens.open(&issued.token, now + LIFE + CLOCK_SKEW_MAX), None);
        for other in ["", "a.b.c", "AAAA", &issued.token.reveal()[1..]] {
            assert_eq!(tokens.open(&Secret::new(other), now), None, "{other}");
        }
    }
}
