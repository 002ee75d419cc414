//! API keys, which users create for their tools and use in place of their password.
//!
//! Keys are stored in the record of their user, so that every gateway knows them. A key allows what
//! both its scopes and the user's permissions allow.

mod canonical_names;
mod date;
mod group_check;
mod key_filter;
mod key_owners;
mod key_proof;
mod key_request;
mod last_uses;
mod public_key;
mod public_key_logins;
mod scope;
mod secret;

use std::{collections::HashMap, fmt, sync::Arc};

use parking_lot::Mutex;
use tokio::time::Instant;
use uuid::Uuid;
use zot_config::Secret;
use zot_contract::{ApiKey, Result, UserName, UserRecord};
use zot_macros::boxed;
use zot_runtime::tasks::BackgroundTasks;
use zot_timing::now_unix_ms;

use crate::{
    accounts::{HtpasswdAccounts, UserRecordStore},
    identity::{
        AccessScope, AuthenticatedUser, CredentialKind, CredentialRights, CredentialVerdict,
        PasswordSource,
    },
};

pub(crate) use group_check::DirectoryGroups;
pub use key_filter::ApiKeyFilter;
pub use key_proof::UnprovenKey;
pub use key_request::{ApiKeyRequest, InvalidApiKeyRequest, KeyDescription};
pub use public_key::{InvalidPublicKey, InvalidSignedRequest, SignedTokenRequest, SshPublicKey};
pub use public_key_logins::PublicKeyLogins;
pub use scope::InvalidScope;
pub(crate) use secret::has_key_format;

pub use crate::identity::CanonicalNameLookup;

use canonical_names::{CanonicalNameCache, DIRECTORY};
use last_uses::UnsavedApiKeyUses;
use secret::KeyHash;

/// The maximum number of keys whose compiled scopes are cached.
const SCOPES_MAX: usize = 4096;

/// The longest `User-Agent` that is stored with a key, in bytes.
const USER_AGENT_BYTES_MAX: usize = 256;

/// The maximum number of expired keys that stay when a user makes a new one. Tools that make a key
/// for each run would fill the record otherwise.
const EXPIRED_MAX: usize = 20;

/// The API keys of all users; clones share them.
#[derive(Clone)]
pub struct ApiKeys {
    accounts: Arc<UserRecordStore>,
    uses: Arc<UnsavedApiKeyUses>,
    /// The compiled scopes by key; they never change.
    scopes: Arc<Mutex<HashMap<Uuid, Arc<[AccessScope]>>>>,
    htpasswd: Option<Arc<HtpasswdAccounts>>,
    spellings: Arc<CanonicalNameCache>,
    directory_groups: Option<Arc<DirectoryGroups>>,
}

impl ApiKeys {
    /// Opens the keys in the user records. A task saves when they were last used.
    pub fn new(accounts: Arc<UserRecordStore>, tasks: &BackgroundTasks) -> Self {
        let uses = Arc::<UnsavedApiKeyUses>::default();
        tasks.spawn(
            "save-uses-of-api-keys",
            Arc::clone(&uses).keep_saving(Arc::clone(&accounts), tasks.stop()),
        );
        Self {
            accounts,
            uses,
            scopes: Arc::default(),
            htpasswd: None,
            spellings: Arc::default(),
            directory_groups: None,
        }
    }

    /// Ends the keys of users who are removed from the htpasswd file.
    #[must_use]
    pub(crate) fn with_htpasswd(self, htpasswd: Arc<HtpasswdAccounts>) -> Self {
        Self { htpasswd: Some(htpasswd), ..self }
    }

    /// Accepts the keys of a directory's users under every spelling of their names that the
    /// directory accepts.
    #[must_use]
    pub fn spelled_by(self, directory: Arc<dyn CanonicalNameLookup>) -> Self {
        Self { spellings: Arc::new(CanonicalNameCache::of(directory)), ..self }
    }

    /// Asks a directory whether the owners of keys are still in their groups.
    #[must_use]
    pub(crate) fn confirmed_by(self, directory_groups: Option<Arc<DirectoryGroups>>) -> Self {
        Self { directory_groups, ..self }
    }

    /// The user that a name means: the one with exactly this name if that one has keys, or else the
    /// one who logs in with it at the directory.
    ///
    /// # Errors
    /// The user's record or the directory cannot be read at the moment.
    pub async fn owner(&self, name: UserName) -> Result<UserName> {
        let record = self.accounts.find_since(&name, Instant::now()).await?;
        if record.is_some_and(|record| !record.api_keys.is_empty()) {
            return Ok(name);
        }
        Ok(self.spellings.other(&name).await.map_err(canonical_names::unavailable)?.unwrap_or(name))
    }

    /// Creates a key. Only this result has the secret.
    ///
    /// # Errors
    /// The user's record is full, or cannot be changed at the moment.
    #[boxed]
    pub async fn make(
        &self,
        user: &UserName,
        wish: ApiKeyRequest,
        user_agent: &str,
    ) -> Result<(ApiKey, Secret)> {
        let (secret, hash) = secret::random();
        Ok((self.store(user, wish, KeyHash(hash), user_agent).await?, secret))
    }

    async fn store(
        &self,
        user: &UserName,
        wish: ApiKeyRequest,
        KeyHash(secret_sha256): KeyHash,
        user_agent: &str,
    ) -> Result<ApiKey> {
        let user_agent = user_agent
            .get(..user_agent.floor_char_boundary(USER_AGENT_BYTES_MAX))
            .unwrap_or_default();
        let key = ApiKey {
            id: Uuid::new_v4(),
            label: wish.label,
            secret_sha256,
            scopes: wish.scopes,
            created_unix_ms: now_unix_ms(),
            expires_unix_ms: wish.expires_unix_ms,
            last_used_unix_ms: None,
            user_agent: user_agent.to_owned(),
        };
        let add = |record: &mut UserRecord| {
            let is_there = record.api_keys.iter().any(|there| there.id == key.id);
            if !is_there {
                if let Some(htpasswd) = &self.htpasswd {
                    htpasswd.claim(user, record);
                }
                forget_expired(&mut record.api_keys);
                record.api_keys.push(key.clone());
            }
            Some(())
        };
        self.accounts.change(user, add).await?;
        Ok(key)
    }

    /// The keys of a user.
    ///
    /// # Errors
    /// The user's record cannot be read at the moment.
    #[boxed]
    pub async fn list(&self, user: &UserName) -> Result<Vec<KeyDescription>> {
        let record = self.accounts.find_since(user, Instant::now()).await?;
        let now = now_unix_ms();
        Ok(record
            .iter()
            .flat_map(|record| &record.api_keys)
            .map(|key| KeyDescription::of(key, now))
            .collect())
    }

    /// Revokes a key by its ID: at this gateway at once, at others within seconds. Returns whether
    /// the user had it.
    ///
    /// # Errors
    /// The user's record cannot be changed at the moment.
    #[boxed]
    pub async fn revoke(&self, user: &UserName, id: &str) -> Result<bool> {
        // A malformed ID belongs to no key.
        let Ok(id) = id.parse::<Uuid>() else { return Ok(false) };
        let mut found = None;
        let remove = |record: &mut UserRecord| {
            let key = record.api_keys.iter().find(|key| key.id == id);
            // An attempt whose response was lost may have removed it.
            found = key.map(|key| KeyHash(key.secret_sha256)).or(found);
            record.api_keys.retain(|key| key.id != id);
            // A public key may have been added again after it expired.
            found.map(|hash| (hash, hash.find(&record.api_keys).is_none()))
        };
        let removed = self.accounts.change(user, remove).await?;
        if let Some((hash, true)) = removed {
            // An entry without its key does no harm.
            key_owners::release(&self.accounts, hash, user).await.ok();
        }
        Ok(removed.is_some())
    }

    fn rights(&self, key: &ApiKey) -> CredentialRights {
        if key.scopes.is_empty() {
            return CredentialRights::OfUser;
        }
        let mut compiled = self.scopes.lock();
        if compiled.len() >= SCOPES_MAX {
            compiled.clear();
        }
        // Scopes that another release wrote and this one cannot parse grant nothing.
        let compile = || key.scopes.iter().filter_map(|text| scope::parse(text).ok()).collect();
        CredentialRights::Narrowed(Arc::clone(compiled.entry(key.id).or_insert_with(compile)))
    }

    /// The record of a user, read again if it lacks the key: another process may have created the
    /// key a moment ago.
    async fn record(&self, user: &UserName, hash: KeyHash) -> Result<Option<Arc<UserRecord>>> {
        let asked = Instant::now();
        let record = self.accounts.find(user).await?;
        if record.as_ref().is_some_and(|record| hash.find(&record.api_keys).is_some()) {
            return Ok(record);
        }
        self.accounts.find_since(user, asked).await
    }

    /// Whether the key belongs to the user with exactly this name.
    async fn check_exactly(&self, user: &UserName, hash: KeyHash) -> CredentialVerdict {
        match self.record(user, hash).await {
            Ok(Some(record)) => self.verdict(user, &record, hash).await,
            Ok(None) => CredentialVerdict::Wrong,
            Err(error) => {
                CredentialVerdict::Unavailable { what: "user records", source: error.into() }
            }
        }
    }

    /// The key with this hash, unless it has expired or its owner was removed.
    fn valid_key<'a>(
        &self,
        user: &UserName,
        record: &'a UserRecord,
        hash: KeyHash,
    ) -> Option<&'a ApiKey> {
        let key = hash.find(&record.api_keys)?;
        let is_owned = self.htpasswd.as_ref().is_none_or(|file| file.accepts_keys(user, record));
        (is_owned && !key_request::is_expired(key, now_unix_ms())).then_some(key)
    }

    async fn verdict(
        &self,
        user: &UserName,
        record: &UserRecord,
        hash: KeyHash,
    ) -> CredentialVerdict {
        let Some(key) = self.valid_key(user, record, hash) else { return CredentialVerdict::Wrong };
        let stale_groups =
            group_check::stale_groups(self.directory_groups.as_ref(), user, record).await;
        self.uses.note(user, key, now_unix_ms());
        let groups = record.groups.iter().map(|group| group.as_str().into()).collect();
        CredentialVerdict::Proved(AuthenticatedUser {
            groups,
            stale_groups,
            rights: self.rights(key),
            ..AuthenticatedUser::of_user(user.as_str(), CredentialKind::ApiKey)
        })
    }
}

#[boxed]
impl PasswordSource for ApiKeys {
    async fn check(&self, user: &str, password: &Secret) -> CredentialVerdict {
        let (Some(hash), Ok(user)) = (KeyHash::of(password), user.parse::<UserName>()) else {
            return CredentialVerdict::Wrong;
        };
        let verdict = self.check_exactly(&user, hash).await;
        if !matches!(verdict, CredentialVerdict::Wrong) {
            return verdict;
        }
        // Users of other sources may have names that differ only in case. A key always acts for the
        // user in whose record it is.
        match self.spellings.other(&user).await {
            Ok(Some(owner)) => self.check_exactly(&owner, hash).await,
            Ok(None) => CredentialVerdict::Wrong,
            Err(source) => CredentialVerdict::Unavailable { what: DIRECTORY, source },
        }
    }
}

impl fmt::Debug for ApiKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ApiKeys").finish_non_exhaustive()
    }
}

/// Removes the oldest of the expired keys if there are too many.
fn forget_expired(keys: &mut Vec<ApiKey>) {
    let now = now_unix_ms();
    let mut surplus = keys
        .iter()
        .filter(|key| key_request::is_expired(key, now))
        .count()
        .saturating_sub(EXPIRED_MAX);
    keys.retain(|key| {
        let goes = surplus > 0 && key_request::is_expired(key, now);
        surplus -= usize::from(goes);
        !goes
    });
}

#[cfg(test)]
mod tests;
