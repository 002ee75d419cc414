//! Keeps the API keys and sessions of a user who was removed from the htpasswd file from passing
//! to the next user of that name.
//!
//! A removal only marks the user's record, because the file may be incomplete by accident. What
//! comes next decides:
//!
//! | the file | keys and sessions |
//! |---|---|
//! | has the name again, with the same password hash | work again |
//! | has the name again, with another hash | are revoked |
//! | changes the hash, and never lacked the name | stay |
//!
//! Requests compare the record with the file themselves, so they never wait for the task that
//! saves these changes.

mod state;

use std::{sync::Arc, time::Duration};

use futures::TryStreamExt as _;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use zot_contract::{RegistryError, Result, UserName, UserRecord};
use zot_runtime::{tasks::BackgroundTasks, telemetry::chain};
use zot_timing::ExponentialBackoff;

use self::state::HtpasswdState;
use super::{UserRecordStore, revoke_sessions};
use crate::identity::{HtpasswdRoster, RosterEntry};

/// How long a file has to be without users until they count as removed.
const EMPTY_FILE_GRACE: Duration = Duration::from_secs(5 * 60);

/// The pauses after user records could not be read or saved. Failures are logged only from the
/// longest on: the first ones are normal while a cluster starts.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_millis(500), Duration::from_secs(30));

/// How long a shutdown or reload waits for unsaved removals.
const LAST_SAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// The records of the users of the htpasswd file.
#[derive(Debug)]
pub(crate) struct HtpasswdAccounts {
    roster: Arc<HtpasswdRoster>,
    records: Arc<UserRecordStore>,
    /// Whether only users of the file can have API keys. Otherwise a name that the file lacks may
    /// be that of a user of LDAP, a provider or a certificate.
    is_only_source: bool,
}

impl HtpasswdAccounts {
    /// Starts the task that saves changes of the file in `records`.
    pub(crate) fn start(
        roster: Arc<HtpasswdRoster>,
        records: Arc<UserRecordStore>,
        is_only_source: bool,
        tasks: &BackgroundTasks,
    ) -> Arc<Self> {
        let accounts = Arc::new(Self { roster, records, is_only_source });
        tasks.spawn("track-removed-users", Arc::clone(&accounts).run(tasks.stop()));
        accounts
    }

    /// Whether the API keys in a record belong to the current user of that name.
    pub(crate) fn accepts_keys(&self, user: &UserName, record: &UserRecord) -> bool {
        let entry = self.roster.entry(user.as_str());
        (entry.current.is_some() || !self.is_only_source) && !is_reused(entry, record)
    }

    /// Whether sessions that began with a password of the file belong to the current user of that
    /// name.
    pub(crate) async fn accepts_sessions(&self, user: &str) -> Result<bool> {
        let entry = self.roster.entry(user);
        if entry.current.is_none() {
            return Ok(false);
        }
        let Ok(user) = user.parse::<UserName>() else { return Ok(true) };
        let record = self.records.find(&user).await?;
        Ok(record.is_none_or(|record| !is_reused(entry, &record)))
    }

    /// Makes a record that of the user who has just logged in. It has to precede every new key and
    /// session, which would otherwise be revoked with those of the previous user.
    pub(crate) fn claim(&self, user: &UserName, record: &mut UserRecord) {
        let entry = self.roster.entry(user.as_str());
        if entry.current.is_some() {
            // A saved removal stays otherwise: this gateway may not have the newest file yet.
            if is_reused(entry, record) || HtpasswdState::read(record).is_none() {
                self.reconcile(entry, record);
            }
        } else if !self.is_only_source && !entry.is_file_empty {
            // The user logs in another way now.
            HtpasswdState::remove(record);
        }
    }

    /// Does [`Self::claim`] in the stored record.
    ///
    /// # Errors
    /// The record cannot be read, or is the previous user's and cannot be saved.
    pub(crate) async fn claim_stored(&self, user: &str) -> Result<()> {
        let Ok(user) = user.parse::<UserName>() else { return Ok(()) };
        let mut is_required = true;
        let claim = |record: &mut UserRecord| {
            is_required = is_reused(self.roster.entry(user.as_str()), record);
            self.claim(&user, record);
            Some(())
        };
        match self.records.change(&user, claim).await {
            Err(error) if is_required => Err(error),
            // The next change of the file saves the fingerprint too.
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Synchronises a record with the file.
    fn reconcile(&self, entry: RosterEntry, record: &mut UserRecord) {
        if is_reused(entry, record) {
            record.api_keys.clear();
            record.sessions.clear();
            record.groups.clear();
            revoke_sessions(record, 0);
        }
        let fingerprints = match entry.current {
            Some(current) => [Some(current), None],
            // They differ if this gateway got a change of the file before or after the others.
            None => {
                let [first, second] = HtpasswdState::read(record).unwrap_or_default().fingerprints;
                let other = entry.removed.or(second).filter(|other| Some(*other) != first);
                [first, other]
            }
        };
        // Without a fingerprint, even the same line could not undo the removal. So that needs
        // better evidence than an empty file.
        if fingerprints != [None; 2] || (self.is_only_source && !entry.is_file_empty) {
            HtpasswdState { fingerprints, is_removed: entry.current.is_none() }.write(record);
        }
    }

    async fn run(self: Arc<Self>, stop: CancellationToken) {
        stop.run_until_cancelled(self.follow_file()).await;
        // The next process cannot tell an unsaved removal and reuse from a password change.
        if let Ok(Err(error)) = timeout(LAST_SAVE_TIMEOUT, self.save_removals()).await {
            tracing::warn!(error = %chain(&error), "could not save the removal of htpasswd users before stopping");
        }
    }

    async fn follow_file(&self) {
        loop {
            self.roster.changed().await;
            let mut backoff = BACKOFF;
            loop {
                if self.roster.is_unconfirmed_empty() {
                    if timeout(EMPTY_FILE_GRACE, self.roster.changed()).await.is_ok() {
                        continue;
                    }
                    self.roster.confirm_empty();
                }
                let Err(error) = self.save_all().await else { break };
                let delay = backoff.next_pause();
                if delay == backoff.longest() {
                    tracing::warn!(error = %chain(&error), "could not compare user records with the htpasswd file: retrying");
                }
                // A change of the file ends the pause.
                let _ = timeout(delay, self.roster.changed()).await;
            }
        }
    }

    /// Updates all records, because the file may have changed while no gateway was running. A record
    /// that fails does not hold up the others, which may be on other nodes.
    async fn save_all(&self) -> Result<()> {
        let (mut result, mut pages) = (self.save_removals().await, self.records.list());
        while let Some(users) = pages.try_next().await? {
            for user in users.iter().filter(|user| !user.is_of_gateway_values()) {
                result = result.and(self.save(user).await);
            }
        }
        result
    }

    async fn save_removals(&self) -> Result<()> {
        let mut result = Ok(());
        for name in self.roster.unsaved_removals() {
            let saved = match name.parse() {
                Ok(user) => self.save(&user).await,
                Err(_) => Ok(()),
            };
            result = result.and(saved.map(|()| self.roster.forget_removal(&name)));
        }
        result
    }

    async fn save(&self, user: &UserName) -> Result<()> {
        let reconcile = |record: &mut UserRecord| {
            let (entry, before) = (self.roster.entry(user.as_str()), HtpasswdState::read(record));
            let has_credentials = !record.api_keys.is_empty() || !record.sessions.is_empty();
            let is_in_grace = self.roster.is_unconfirmed_empty();
            if (before.is_none() && !has_credentials) || (is_in_grace && entry.removed.is_none()) {
                return None;
            }
            let was_reused = is_reused(entry, record);
            self.reconcile(entry, record);
            let is_removed = |state: Option<HtpasswdState>| state.is_some_and(|it| it.is_removed);
            Some((was_reused, !is_removed(before) && is_removed(HtpasswdState::read(record))))
        };
        match self.records.change(user, reconcile).await {
            Ok(Some((true, _))) => {
                tracing::info!(%user, "the name of a removed user is in the htpasswd file again: revoked the previous user's API keys and sessions");
            }
            Ok(Some((_, true))) => {
                tracing::info!(%user, "user was removed from the htpasswd file: a new user of this name will not get the API keys and sessions");
            }
            Ok(_) => {}
            Err(error @ RegistryError::UserTooLarge { .. }) => {
                tracing::warn!(%user, error = %chain(&error), "cannot track the removal of a user whose record is full: revoke some of the user's API keys");
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

/// Whether the file has the name again after a removal, with another password hash.
fn is_reused(entry: RosterEntry, record: &UserRecord) -> bool {
    let stored = HtpasswdState::read(record).unwrap_or_default();
    let was_removed = entry.removed.is_some() || stored.is_removed;
    let is_known = entry.current == entry.removed || stored.fingerprints.contains(&entry.current);
    was_removed && entry.current.is_some() && !is_known
}

#[cfg(test)]
mod tests;
