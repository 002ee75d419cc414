//! Finds the users of an LDAP directory under every spelling of their names that it accepts. Their
//! keys are stored under its own spelling.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use zot_contract::{BoxError, RegistryError, UserName};
use zot_timing::ExpiringCache;

use crate::identity::CanonicalNameLookup;

/// The name of the directory in messages.
pub(super) const DIRECTORY: &str = "the LDAP directory";

/// When to try again if the directory does not respond.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// How long the directory's spelling of a name is cached.
const CACHED_MAX: Duration = Duration::from_secs(60);

/// The maximum number of cached names.
const NAMES_MAX: usize = 4096;

/// The spellings of a directory, if there is one, with a cache.
#[derive(Default)]
pub(super) struct CanonicalNameCache(Option<(Arc<dyn CanonicalNameLookup>, Spellings)>);

type Spellings = Mutex<ExpiringCache<UserName, UserName>>;

impl CanonicalNameCache {
    pub(super) fn of(directory: Arc<dyn CanonicalNameLookup>) -> Self {
        Self(Some((directory, Mutex::new(ExpiringCache::new(NAMES_MAX)))))
    }

    /// The directory's own spelling of a name, if it differs from `name`.
    pub(super) async fn other(&self, name: &UserName) -> Result<Option<UserName>, BoxError> {
        let Some((directory, cached)) = &self.0 else { return Ok(None) };
        let known = cached.lock().get(name).cloned();
        let own = match known {
            Some(own) => own,
            None => {
                let own = directory.own_spelling(name.as_str()).await?;
                // A name that is too long for a record has no keys.
                let Some(own) = own.and_then(|own| own.parse::<UserName>().ok()) else {
                    return Ok(None);
                };
                cached.lock().insert(name.clone(), own.clone(), CACHED_MAX);
                own
            }
        };
        Ok(Some(own).filter(|own| own != name))
    }
}

/// The error of a request that needs the directory while it does not respond.
pub(super) fn unavailable(source: BoxError) -> RegistryError {
    RegistryError::Unavailable { what: DIRECTORY, retry_after: RETRY_AFTER, source }
}
