//! The users of the htpasswd file in memory, and removals that user records do not have yet.

use std::collections::HashMap;

use parking_lot::RwLock;
use sha2::{Digest as _, Sha256};
use tokio::sync::Notify;

/// The SHA-256 of a user's password hash. It covers the salt, so it is of no use for guessing the
/// password.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct PasswordFingerprint(pub(crate) [u8; 32]);

/// Fingerprints by user name.
pub(crate) type PasswordFingerprints = HashMap<Box<str>, PasswordFingerprint>;

/// The users of the htpasswd file.
#[derive(Default)]
pub(crate) struct HtpasswdRoster {
    state: RwLock<RosterState>,
    changed: Notify,
}

#[derive(Default)]
struct RosterState {
    /// The users of the last version of the file that had any.
    users: PasswordFingerprints,
    /// Whether the file has no users now. Tools that rewrite a file truncate it first, so this
    /// locks everybody out but removes nobody.
    is_empty: bool,
    is_confirmed_empty: bool,
    /// Removed users with their last fingerprint, until the removal is saved.
    removed: PasswordFingerprints,
}

/// The state of one name.
#[derive(Clone, Copy)]
pub(crate) struct RosterEntry {
    /// The fingerprint in the file, if it has the name.
    pub(crate) current: Option<PasswordFingerprint>,
    /// The fingerprint at the time of a removal that is not saved yet.
    pub(crate) removed: Option<PasswordFingerprint>,
    /// Whether the file has no users at all.
    pub(crate) is_file_empty: bool,
}

impl PasswordFingerprint {
    pub(crate) fn of(hash: &str) -> Self {
        Self(Sha256::digest(hash.as_bytes()).into())
    }
}

impl HtpasswdRoster {
    /// Takes a new version of the file.
    pub(crate) fn update(&self, users: PasswordFingerprints) {
        let mut state = self.state.write();
        state.is_empty = users.is_empty();
        state.is_confirmed_empty = false;
        if !state.is_empty {
            state.replace_users(users);
        }
        self.changed.notify_one();
    }

    /// Counts the users of an emptied file as removed.
    pub(crate) fn confirm_empty(&self) {
        let mut state = self.state.write();
        if state.is_empty {
            state.is_confirmed_empty = true;
            state.replace_users(PasswordFingerprints::new());
        }
    }

    /// Waits for the next version of the file. Only one task may wait.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Whether the file is empty, and [`Self::confirm_empty`] has not been called since.
    pub(crate) fn is_unconfirmed_empty(&self) -> bool {
        let state = self.state.read();
        state.is_empty && !state.is_confirmed_empty
    }

    pub(crate) fn entry(&self, user: &str) -> RosterEntry {
        let state = self.state.read();
        RosterEntry {
            current: state.users.get(user).copied().filter(|_| !state.is_empty),
            removed: state.removed.get(user).copied(),
            is_file_empty: state.is_empty,
        }
    }

    /// The users whose removal is not saved yet.
    pub(crate) fn unsaved_removals(&self) -> Vec<Box<str>> {
        self.state.read().removed.keys().cloned().collect()
    }

    /// Forgets a removal that is saved.
    pub(crate) fn forget_removal(&self, user: &str) {
        self.state.write().removed.remove(user);
    }
}

impl RosterState {
    fn replace_users(&mut self, users: PasswordFingerprints) {
        self.removed.retain(|user, last| users.get(user) != Some(last));
        for (user, last) in std::mem::replace(&mut self.users, users) {
            if !self.users.contains_key(&user) {
                self.removed.entry(user).or_insert(last);
            }
        }
    }
}

impl std::fmt::Debug for PasswordFingerprint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PasswordFingerprint")
    }
}

impl std::fmt::Debug for HtpasswdRoster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HtpasswdRoster").finish_non_exhaustive()
    }
}
