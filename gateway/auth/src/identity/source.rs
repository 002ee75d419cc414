//! The traits of sources that check credentials, and their verdicts.

use std::{fmt::Debug, sync::Arc};

use serde_json::Value;
use zot_config::Secret;
use zot_contract::BoxError;
use zot_macros::boxed;
use zot_runtime::fairness::QueueFull;

use super::{CredentialKind, CredentialRights, StaleGroups};

/// Checks passwords, or API keys in their place.
#[boxed]
pub trait PasswordSource: Debug + Send + Sync {
    /// Whether `password` is one of `user`'s.
    async fn check(&self, user: &str, password: &Secret) -> CredentialVerdict;

    /// Grows when users or passwords have changed, so that earlier verdicts may be wrong.
    fn version(&self) -> u64 {
        0
    }
}

/// Checks tokens.
#[boxed]
pub trait TokenSource: Debug + Send + Sync {
    /// Whether `token` is good.
    async fn check(&self, token: &Secret) -> CredentialVerdict;
}

/// The verdict of a source on credentials.
#[derive(Debug)]
pub enum CredentialVerdict {
    /// They are right.
    Proved(AuthenticatedUser),
    /// This source does not accept them; another one may.
    Wrong,
    /// The source does not respond. That is neither a login nor a wrong password.
    Unavailable {
        /// The source.
        what: &'static str,
        /// The reason why it does not respond.
        source: BoxError,
    },
}

/// A full queue is no fault of the source, so the message does not name it.
impl From<QueueFull> for CredentialVerdict {
    fn from(full: QueueFull) -> Self {
        Self::Unavailable { what: "login capacity", source: full.into() }
    }
}

/// The user behind right credentials.
#[derive(Debug, Clone)]
pub struct AuthenticatedUser {
    /// The user's name; a token may have none.
    pub user: Option<Arc<str>>,
    /// The user's groups, as the source knows them.
    pub groups: Vec<Arc<str>>,
    /// The groups that count less in projects.
    pub stale_groups: StaleGroups,
    /// The kind of the credentials.
    pub method: CredentialKind,
    /// The permissions that the credentials give.
    pub rights: CredentialRights,
    /// The claims of a token, if conditions may use them.
    pub claims: Option<Arc<Value>>,
}

impl AuthenticatedUser {
    /// A login as `user`, with all of the user's permissions.
    pub fn of_user(user: &str, method: CredentialKind) -> Self {
        Self {
            user: Some(user.into()),
            groups: Vec::new(),
            stale_groups: StaleGroups::default(),
            method,
            rights: CredentialRights::OfUser,
            claims: None,
        }
    }
}
