//! Finds the users of an LDAP directory under every spelling of their names that it accepts. Their
//! keys are stored under its own spelling.

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;
use zot_contract::{BoxError, RegistryError, UserName};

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
pub(super) struct CanonicalNameCache {
    directory: Option<Arc<dyn CanonicalNameLookup>>,
    cached: Mutex<HashMap<UserName, (Instant, UserName)>>,
}

impl CanonicalNameCache {
    pub(super) fn of(directory: Arc<dyn CanonicalNameLookup>) -> Self {
        Self { directory: Some(directory), cached: Mutex::default() }
    }

    /// The directory's own spelling of a name, if it differs from `name`.
    pub(super) async fn other(&self, name: &UserName) -> Result<Option<UserName>, BoxError> {
        let Some(directory) = &self.directory else { return Ok(None) };
        let cached = self
            .cached
            .lock()
            .get(name)
            .filter(|(since, _)| since.elapsed() < CACHED_MAX)
            .map(|(_, own)| own.clone());
        let own = match cached {
            Some(own) => own,
            None => {
                let own = directory.own_spelling(name.as_str()).await?;
                // A name that is too long for a record has no keys.
                let Some(own) = own.and_then(|own| own.parse::<UserName>().ok()) else {
                    return Ok(None);
                };
                self.cache(name, &own);
                own
            }
        };
        Ok(Some(own).filter(|own| own != name))
    }

    fn cache(&self, name: &UserName, own: &UserName) {
        let mut cached = self.cached.lock();
        if cached.len() >= NAMES_MAX {
            cached.clear();
        }
        cached.insert(name.clone(), (Instant::now(), own.clone()));
    }
}

/// The error of a request that needs the directory while it does not respond.
pub(super) fn unavailable(source: BoxError) -> RegistryError {
    RegistryError::Unavailable { what: DIRECTORY, retry_after: RETRY_AFTER, source }
}
