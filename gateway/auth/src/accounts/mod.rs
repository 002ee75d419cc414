//! User records, cached for a few seconds. Concurrent changes by several processes do not overwrite
//! each other.

mod htpasswd_accounts;
mod logins;
pub(crate) mod provider_login;

use std::{collections::HashMap, fmt, sync::Arc, time::Duration};

use futures::stream::BoxStream;
use parking_lot::Mutex;
use tokio::time::Instant;
use zot_contract::{
    CallContext, PageRequest, Registry, RegistryError, Result, UserName, UserRecord, list_pages,
};
use zot_macros::boxed;
use zot_runtime::telemetry::chain;
use zot_timing::{jitter, now_unix_ms};

pub(crate) use htpasswd_accounts::HtpasswdAccounts;
pub use logins::GroupRecorder;

/// Makes the context for the gateway's own requests to the registry.
pub type Internal = Arc<dyn Fn() -> CallContext + Send + Sync>;

/// The age up to which a cached record is used. Changes by other processes take effect after this
/// time at the latest.
const SEEN_MAX: Duration = Duration::from_secs(2);

/// The maximum number of users whose records are cached.
const USERS_SEEN_MAX: usize = 4096;

/// The maximum number of attempts of a change while other processes change the same record.
const ATTEMPTS_MAX: u32 = 16;

/// The longest pause before the second attempt. Later pauses are longer.
const PAUSE_MAX: Duration = Duration::from_millis(20);

/// The names in one page of a listing.
const NAMES_PER_PAGE: usize = 1000;

/// The largest difference between the clocks of gateways, in milliseconds. Revocations are dated so
/// far ahead, so that they are later than all existing sessions.
const CLOCK_SKEW_MAX_MS: u64 = 60_000;

/// The user records.
pub struct UserRecordStore {
    registry: Arc<dyn Registry>,
    internal: Internal,
    seen: Mutex<HashMap<UserName, Arc<Slot>>>,
}

/// The cached record of one user. A request that reads the record holds the lock, so that
/// concurrent ones wait for its result. So does a change, which `DeduplicatedTasks` could not keep
/// from missing a read in progress.
type Slot = tokio::sync::Mutex<Option<CachedUserRecord>>;

struct CachedUserRecord {
    at: Instant,
    record: Option<Arc<UserRecord>>,
}

impl UserRecordStore {
    /// Opens the user records in `registry`.
    pub fn new(registry: Arc<dyn Registry>) -> Self {
        Self { registry, internal: Arc::new(CallContext::internal), seen: Mutex::default() }
    }

    /// Makes the context for calls to the registry with `internal`.
    #[must_use]
    pub fn with_internal_context(self, internal: Internal) -> Self {
        Self { internal, ..self }
    }

    /// The record of a user, at most some seconds old.
    ///
    /// # Errors
    /// The record cannot be read at the moment.
    #[boxed]
    pub async fn find(&self, user: &UserName) -> Result<Option<Arc<UserRecord>>> {
        let now = Instant::now();
        self.find_since(user, now.checked_sub(SEEN_MAX).unwrap_or(now)).await
    }

    /// The record of a user, read after `since`.
    ///
    /// # Errors
    /// The record cannot be read at the moment.
    #[boxed]
    pub async fn find_since(
        &self,
        user: &UserName,
        since: Instant,
    ) -> Result<Option<Arc<UserRecord>>> {
        let slot = self.slot(user);
        let mut seen = slot.lock().await;
        if let Some(seen) = seen.as_ref().filter(|seen| seen.at > since) {
            return Ok(seen.record.clone());
        }
        let at = Instant::now();
        let found = self.registry.find_user(&(self.internal)(), user).await?;
        let record = found.map(|found| Arc::new(found.record));
        *seen = Some(CachedUserRecord { at, record: record.clone() });
        Ok(record)
    }

    /// The record of a user as it is, without the cache.
    ///
    /// # Errors
    /// The record cannot be read at the moment.
    pub(crate) async fn read(&self, user: &UserName) -> Result<Option<UserRecord>> {
        let found = self.registry.find_user(&(self.internal)(), user).await?;
        Ok(found.map(|found| found.record))
    }

    /// The names that have a record, page by page.
    fn list(&self) -> BoxStream<'_, Result<Vec<UserName>>> {
        list_pages(PageRequest::first(NAMES_PER_PAGE), move |page| async move {
            self.registry.list_users(&(self.internal)(), &page).await
        })
    }

    /// Changes the record of a user. `change` returns a result, or `None` if there is nothing to
    /// change.
    ///
    /// If another process changes the record at the same time, `change` runs again on the new
    /// record. Then it may find its own change already made, because the response to an earlier
    /// attempt was lost.
    ///
    /// # Errors
    /// The record cannot be read or saved, or other processes kept changing it.
    pub async fn change<T>(
        &self,
        user: &UserName,
        mut change: impl FnMut(&mut UserRecord) -> Option<T> + Send,
    ) -> Result<Option<T>> {
        let cx = (self.internal)();
        let mut attempts = 0;
        loop {
            let found = self.registry.find_user(&cx, user).await?;
            let (expected, before) = found.map_or((None, UserRecord::default()), |found| {
                (Some(found.revision), found.record)
            });
            let mut record = before.clone();
            let Some(done) = change(&mut record) else { return Ok(None) };
            if record == before {
                return Ok(Some(done));
            }
            let saved = self.registry.save_user(&cx, user, expected, &record).await;
            // The save may have succeeded even if it returned an error, so the cached record may be
            // old.
            *self.slot(user).lock().await = None;
            match saved {
                Ok(()) => return Ok(Some(done)),
                Err(RegistryError::UserChanged { .. }) if attempts < ATTEMPTS_MAX => attempts += 1,
                Err(error) => return Err(error),
            }
            tokio::time::sleep(jitter(PAUSE_MAX * attempts)).await;
        }
    }

    /// Saves the groups of a user who logs in, if they changed. API keys of the user have the
    /// permissions of these groups until the next login. If they cannot be saved, the login
    /// succeeds all the same.
    pub async fn remember_groups(&self, user: &str, groups: Vec<String>) {
        self.remember_login(user, groups, None).await;
    }

    /// Does the same for a login at an identity provider, which cannot be asked again later.
    pub(crate) async fn remember_provider_groups(&self, user: &str, groups: Vec<String>) {
        let time = (!groups.is_empty()).then(now_unix_ms);
        self.remember_login(user, groups, time).await;
    }

    async fn remember_login(&self, user: &str, mut groups: Vec<String>, time: Option<u64>) {
        let Ok(user) = user.parse::<UserName>() else { return };
        groups.sort();
        groups.dedup();
        if let Err(error) = self.note_groups(&user, &groups, time).await {
            tracing::warn!(%user, error = %chain(&error), "could not save a user's groups: the user's API keys keep the previous ones");
        }
    }

    async fn note_groups(
        &self,
        user: &UserName,
        groups: &[String],
        time: Option<u64>,
    ) -> Result<()> {
        let known = self.find(user).await?;
        if known.as_ref().map_or(&[][..], |record| &record.groups) == groups
            && known.as_deref().and_then(provider_login::time) == time
        {
            return Ok(());
        }
        let note = |record: &mut UserRecord| {
            groups.clone_into(&mut record.groups);
            provider_login::set_time(record, time);
            Some(())
        };
        self.change(user, note).await.map(drop)
    }

    fn slot(&self, user: &UserName) -> Arc<Slot> {
        let mut seen = self.seen.lock();
        if let Some(slot) = seen.get(user) {
            return Arc::clone(slot);
        }
        if seen.len() >= USERS_SEEN_MAX {
            seen.clear();
        }
        Arc::clone(seen.entry(user.clone()).or_default())
    }
}

/// Ends all sessions of a user that have begun, including one that began at `begun_unix_ms`.
pub(crate) fn revoke_sessions(record: &mut UserRecord, begun_unix_ms: u64) {
    // Sessions may have begun exactly at an earlier revocation. They have to end too.
    let after_all = record.sessions_valid_from_unix_ms.max(begun_unix_ms).saturating_add(1);
    record.sessions_valid_from_unix_ms =
        now_unix_ms().saturating_add(CLOCK_SKEW_MAX_MS).max(after_all);
}

impl fmt::Debug for UserRecordStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UserRecordStore").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
