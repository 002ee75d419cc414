//! Caches valid credentials for a short time, so that hashing and directories do not limit the
//! speed of the registry.

use std::{error::Error, sync::Arc, time::Duration};

use hmac::{Hmac, KeyInit as _, Mac as _};
use parking_lot::Mutex;
use sha2::Sha256;
use zot_config::Secret;
use zot_macros::boxed;
use zot_runtime::{
    fairness::{FlowClass, RequestFlow},
    tasks::{BackgroundTasks, DeduplicatedTasks},
};
use zot_timing::ExpiringCache;

use crate::identity::{AuthenticatedUser, CredentialVerdict, PasswordSource};

/// The maximum number of cached credentials. Each takes some hundred bytes, and more with many
/// groups.
const ENTRIES_MAX: usize = 10_000;
/// For how long after their entry has expired credentials are checked before others.
const PREFERRED_FOR: Duration = Duration::from_secs(60 * 60);

/// The key of cached credentials: a hash from which nothing can be guessed.
type Key = [u8; 32];

/// Caches the positive verdicts of a source.
///
/// Negative verdicts are not cached, so that a new password works at once. The cache is cleared
/// when the source's users change. If several requests have the same credentials at the same time,
/// the source checks them once for all. A check goes on if its client disconnects, which may try
/// again after a timeout.
#[derive(Debug)]
pub struct PasswordCache {
    verified: Arc<VerifiedPasswords>,
    key: [u8; 64],
    /// The checks in progress, by the source's version at their start.
    checks: DeduplicatedTasks<(u64, Key), SharedVerdict>,
}

#[derive(Debug)]
struct VerifiedPasswords {
    source: Box<dyn PasswordSource>,
    life: Duration,
    state: Mutex<PasswordCacheState>,
}

#[derive(Debug)]
struct PasswordCacheState {
    /// The cached credentials, as of `version` of the source.
    entries: ExpiringCache<Key, AuthenticatedUser>,
    version: u64,
    /// The credentials that passed their last check. This decides only the order of checks.
    preferred: ExpiringCache<Key, ()>,
}

/// A verdict that can be cloned.
#[derive(Debug, Clone)]
enum SharedVerdict {
    Proved(AuthenticatedUser),
    Wrong,
    Unavailable { what: &'static str, source: Arc<dyn Error + Send + Sync> },
}

impl PasswordCache {
    /// Caches the positive verdicts of `source` for `life`. Checks run among `tasks`.
    pub fn new(source: Box<dyn PasswordSource>, life: Duration, tasks: BackgroundTasks) -> Self {
        let state = PasswordCacheState {
            entries: ExpiringCache::new(ENTRIES_MAX),
            version: 0,
            preferred: ExpiringCache::new(ENTRIES_MAX),
        };
        let verified = VerifiedPasswords { source, life, state: Mutex::new(state) };
        let checks = DeduplicatedTasks::new("check-password", tasks);
        Self { verified: Arc::new(verified), key: rand::random(), checks }
    }

    /// The cache's key for a name and a password. It depends on a random secret, so that the
    /// password cannot be guessed from it outside this process.
    fn key(&self, user: &str, password: &Secret) -> Key {
        // The length separates the name from the password.
        let parts = [&user.len().to_be_bytes()[..], user.as_bytes(), password.reveal().as_bytes()];
        let mac = parts
            .iter()
            .fold(Hmac::<Sha256>::new(&self.key.into()), |mac, part| mac.chain_update(part));
        mac.finalize().into_bytes().into()
    }
}

impl VerifiedPasswords {
    fn cached(&self, version: u64, key: &Key) -> Option<AuthenticatedUser> {
        let mut state = self.state.lock();
        state.sync_version(version);
        state.entries.get(key).cloned()
    }

    /// Lets a client that has logged in overtake guesses from its address, however many names they
    /// claim. That needs the password: a preference for known names would reveal them.
    fn flow_of_check(&self, key: &Key) -> RequestFlow {
        match self.state.lock().preferred.get(key) {
            Some(()) => RequestFlow::current().with_class(FlowClass::Exempt),
            None => RequestFlow::current(),
        }
    }

    /// Asks the source, for all requests that wait for this check.
    async fn check_at_source(
        &self,
        version: u64,
        key: Key,
        user: &str,
        password: &Secret,
    ) -> SharedVerdict {
        match self.source.check(user, password).await {
            CredentialVerdict::Proved(proof) => {
                let mut state = self.state.lock();
                state.sync_version(version);
                state.preferred.insert(key, (), self.life + PREFERRED_FOR);
                if state.version == version {
                    state.entries.insert(key, proof.clone(), self.life);
                }
                SharedVerdict::Proved(proof)
            }
            CredentialVerdict::Wrong => {
                let preferred = &mut self.state.lock().preferred;
                if preferred.get(&key).is_some() {
                    preferred.insert(key, (), Duration::ZERO);
                }
                SharedVerdict::Wrong
            }
            CredentialVerdict::Unavailable { what, source } => {
                SharedVerdict::Unavailable { what, source: source.into() }
            }
        }
    }
}

impl PasswordCacheState {
    /// Clears the cache if the source has a newer version.
    fn sync_version(&mut self, version: u64) {
        if version > self.version {
            self.version = version;
            self.entries.clear();
        }
    }
}

#[boxed]
#[deny(clippy::missing_trait_methods)]
impl PasswordSource for PasswordCache {
    async fn check(&self, user: &str, password: &Secret) -> CredentialVerdict {
        // Read before the check. If users change during the check, its verdict belongs to the older
        // version and is not cached.
        let version = self.version();
        let key = self.key(user, password);
        if let Some(proof) = self.verified.cached(version, &key) {
            return CredentialVerdict::Proved(proof);
        }
        let flow = self.verified.flow_of_check(&key);
        let (verified, user, password) =
            (Arc::clone(&self.verified), user.to_owned(), password.clone());
        let check = async move { verified.check_at_source(version, key, &user, &password).await };
        match self.checks.result((version, key), flow.scope(check)).await {
            Some(SharedVerdict::Proved(proof)) => CredentialVerdict::Proved(proof),
            Some(SharedVerdict::Wrong) => CredentialVerdict::Wrong,
            Some(SharedVerdict::Unavailable { what, source }) => {
                CredentialVerdict::Unavailable { what, source: source.into() }
            }
            None => CredentialVerdict::Unavailable {
                what: "the password check",
                source: "it was interrupted".into(),
            },
        }
    }

    fn version(&self) -> u64 {
        self.verified.source.version()
    }
}

#[cfg(test)]
mod tests;
