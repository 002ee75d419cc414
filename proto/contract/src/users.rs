//! The types of the role [`Users`](crate::Users).

use std::fmt;

use bytes::Bytes;
use uuid::Uuid;
use zot_oci::RepositoryName;

use crate::{RegistryError, Result, error::USER_RECORD_BYTES_MAX, user_name::UserName};

/// The size of an entry without its texts, in bytes. No store needs more.
const ENTRY_BYTES: usize = 128;

/// The revision of a user's record. It differs for every state of one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct UserRevision(pub u64);

/// A user's record as it is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundUser {
    /// The revision of the record.
    pub revision: UserRevision,
    /// The record.
    pub record: UserRecord,
}

/// The registry's data about a user. Times are milliseconds since the Unix epoch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UserRecord {
    /// The groups that the identity provider named at the last login with a password or in a
    /// browser.
    pub groups: Vec<String>,
    /// The API keys that the user created.
    pub api_keys: Vec<ApiKey>,
    /// The repositories that the user starred.
    pub starred: Vec<RepositoryName>,
    /// The repositories that the user bookmarked.
    pub bookmarked: Vec<RepositoryName>,
    /// Browser sessions that began before this time are invalid.
    pub sessions_valid_from_unix_ms: u64,
    /// The keys whose signatures of images are trusted. Only the record of
    /// [`UserName::of_trusted_keys`] has any.
    pub trusted_keys: Vec<TrustedKey>,
    /// The browser sessions that began lately, the oldest first. Some may have ended.
    pub sessions: Vec<SessionMark>,
    /// Values that gateways share: browser sessions and unfinished logins. These are in the
    /// records of [`UserName::of_gateway_values`]; a user's record has the user's htpasswd state.
    pub gateway_values: Vec<GatewayValue>,
}

/// A value that gateways share until it expires.
#[derive(Clone, PartialEq, Eq)]
pub struct GatewayValue {
    /// The key of the value: the hash of a secret that a browser has.
    pub key: [u8; 32],
    /// The value.
    pub value: Bytes,
    /// When it expires, in milliseconds since the Unix epoch.
    pub expires_unix_ms: u64,
}

/// A browser session of a user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionMark {
    /// The key of the session in the store of sessions. It is a hash, and of no use to log in.
    pub key: [u8; 32],
    /// When it began, in milliseconds since the Unix epoch.
    pub begun_unix_ms: u64,
}

/// A key or certificate whose signatures of images are trusted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrustedKey {
    /// The collection to which it belongs, which says what it may sign.
    pub store: String,
    /// The key or certificate as it was uploaded.
    pub content: Bytes,
    /// When it was uploaded.
    pub added_unix_ms: u64,
    /// The user who uploaded it; empty if unknown.
    pub added_by: String,
}

/// An API key, which tools use in place of the user's password.
#[derive(Clone, PartialEq, Eq)]
pub struct ApiKey {
    /// The identifier of the key.
    pub id: Uuid,
    /// The user's name for the key.
    pub label: String,
    /// The SHA-256 of its secret. The secret itself is not stored.
    pub secret_sha256: [u8; 32],
    /// The requested scopes; empty for all permissions of the user.
    pub scopes: Vec<String>,
    /// When it was created.
    pub created_unix_ms: u64,
    /// When it expires, if ever.
    pub expires_unix_ms: Option<u64>,
    /// When it was last used; updated with a delay.
    pub last_used_unix_ms: Option<u64>,
    /// The user agent of the client that created it.
    pub user_agent: String,
}

impl UserRecord {
    /// Returns an upper limit for the size of the record in any store, in bytes.
    pub fn size_bytes(&self) -> usize {
        let texts =
            |texts: &[String]| texts.iter().map(|text| text.len() + ENTRY_BYTES).sum::<usize>();
        let names = |names: &[RepositoryName]| {
            names.iter().map(|name| name.as_str().len() + ENTRY_BYTES).sum::<usize>()
        };
        let key = |key: &ApiKey| {
            key.label.len() + key.user_agent.len() + texts(&key.scopes) + 2 * ENTRY_BYTES
        };
        let keys: usize = self.api_keys.iter().map(key).sum();
        let trusted = |key: &TrustedKey| {
            key.store.len() + key.content.len() + key.added_by.len() + ENTRY_BYTES
        };
        let trusted: usize = self.trusted_keys.iter().map(trusted).sum();
        ENTRY_BYTES
            + texts(&self.groups)
            + keys
            + names(&self.starred)
            + names(&self.bookmarked)
            + trusted
            + self.sessions.len() * ENTRY_BYTES
            + self.gateway_values.iter().map(GatewayValue::size_bytes).sum::<usize>()
    }

    /// Checks the size of the record.
    ///
    /// # Errors
    /// Returns [`RegistryError::UserTooLarge`] if the record is too large.
    pub fn check_size(&self, user: &UserName) -> Result<()> {
        let bytes = self.size_bytes();
        if bytes > USER_RECORD_BYTES_MAX {
            Err(RegistryError::UserTooLarge { user: user.clone(), bytes: bytes as u64 })
        } else {
            Ok(())
        }
    }
}

impl GatewayValue {
    /// Returns an upper limit for the size of the value in any store, in bytes.
    pub fn size_bytes(&self) -> usize {
        self.value.len() + ENTRY_BYTES
    }
}

/// Shows nothing of the value, which may be somebody's session.
impl fmt::Debug for GatewayValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GatewayValue")
            .field("expires_unix_ms", &self.expires_unix_ms)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for ApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ApiKey")
            .field("id", &self.id)
            .field("label", &self.label)
            .field("scopes", &self.scopes)
            .finish_non_exhaustive()
    }
}
