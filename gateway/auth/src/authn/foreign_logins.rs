//! Logins for other registries. dockerd sends its Docker Hub login to every mirror, and clients of
//! private upstreams send theirs.

use std::{fmt, time::Duration};

use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use zot_config::Secret;
use zot_timing::ExpiringCache;

use super::PasswordLogin;

/// How long a login counts as foreign before it is checked again.
const REMEMBERED_FOR: Duration = Duration::from_secs(10 * 60);

/// The maximum number of remembered logins.
const LOGINS_MAX: usize = 10_000;

/// The prefixes of Docker Hub's personal and organization access tokens.
const DOCKER_HUB_TOKENS: [&str; 2] = ["dckr_pat_", "dckr_oat_"];

/// Remembers logins that no source of passwords accepted. A fleet that sends one with every pull
/// then neither waits for `failDelay` each time, nor locks an LDAP account of the same name.
pub(crate) struct ForeignLogins {
    salt: [u8; 32],
    seen: Mutex<ExpiringCache<[u8; 32], ()>>,
}

/// Whether a password is an access token of Docker Hub, which no directory has to see.
pub(super) fn is_docker_hub_token(password: &Secret) -> bool {
    DOCKER_HUB_TOKENS.iter().any(|prefix| password.reveal().starts_with(prefix))
}

impl ForeignLogins {
    /// Whether the sources rejected a login lately, and have had this `version` since.
    pub(crate) fn contains(&self, login: &PasswordLogin, version: u64) -> bool {
        let key = self.key(login, version);
        self.seen.lock().get(&key).is_some()
    }

    /// Remembers a login that the sources rejected in this `version`.
    pub(crate) fn insert(&self, login: &PasswordLogin, version: u64) {
        let key = self.key(login, version);
        self.seen.lock().insert(key, (), REMEMBERED_FOR);
    }

    fn key(&self, PasswordLogin { user, password }: &PasswordLogin, version: u64) -> [u8; 32] {
        let hash = Sha256::new().chain_update(self.salt).chain_update(version.to_be_bytes());
        let hash = hash.chain_update(user.len().to_be_bytes()).chain_update(user);
        hash.chain_update(password.reveal()).finalize().into()
    }
}

impl Default for ForeignLogins {
    fn default() -> Self {
        Self { salt: rand::random(), seen: Mutex::new(ExpiringCache::new(LOGINS_MAX)) }
    }
}

impl fmt::Debug for ForeignLogins {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ForeignLogins")
    }
}
