//! Records the last use of each key. The times are collected in memory and saved together every
//! minute, so that a request causes no write.

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;
use zot_contract::{ApiKey, UserName, UserRecord};
use zot_runtime::telemetry::chain;

use crate::accounts::UserRecordStore;

/// The interval at which the times are saved. This is also their precision.
const SAVED_EVERY: Duration = Duration::from_secs(60);

/// The maximum number of users whose times wait to be saved.
const USERS_MAX: usize = 10_000;

/// The times that are not saved yet.
#[derive(Debug, Default)]
pub(super) struct UnsavedApiKeyUses {
    waiting: Mutex<HashMap<UserName, HashMap<Uuid, u64>>>,
}

impl UnsavedApiKeyUses {
    /// Records the use of a key.
    pub(super) fn note(&self, user: &UserName, key: &ApiKey, now_unix_ms: u64) {
        let saved = key.last_used_unix_ms.unwrap_or_default();
        if now_unix_ms.saturating_sub(saved) < SAVED_EVERY.as_millis() as u64 {
            return;
        }
        let mut waiting = self.waiting.lock();
        if waiting.len() < USERS_MAX || waiting.contains_key(user) {
            waiting.entry(user.clone()).or_default().insert(key.id, now_unix_ms);
        }
    }

    /// Saves the times. One that cannot be saved is dropped; the next use saves a newer one.
    pub(super) async fn save(&self, accounts: &UserRecordStore) {
        let waiting = std::mem::take(&mut *self.waiting.lock());
        for (user, uses) in waiting {
            if let Err(error) = accounts.change(&user, |record| apply(record, &uses)).await {
                tracing::warn!(%user, error = %chain(&error), "could not save when API keys were last used");
            }
        }
    }

    /// Saves the times regularly, and once more at the end.
    pub(super) async fn keep_saving(
        self: Arc<Self>,
        accounts: Arc<UserRecordStore>,
        stop: CancellationToken,
    ) {
        while stop.run_until_cancelled(tokio::time::sleep(SAVED_EVERY)).await.is_some() {
            self.save(&accounts).await;
        }
        self.save(&accounts).await;
    }
}

/// Copies the times into a record. Returns `None` if the record has all of them already.
fn apply(record: &mut UserRecord, uses: &HashMap<Uuid, u64>) -> Option<()> {
    let mut changed = None;
    for key in &mut record.api_keys {
        let used = uses.get(&key.id).copied();
        if used > key.last_used_unix_ms {
            (key.last_used_unix_ms, changed) = (used, Some(()));
        }
    }
    changed
}
