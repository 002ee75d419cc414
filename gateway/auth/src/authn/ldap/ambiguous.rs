//! Logs the names that several entries of the directory have, each once an hour.

use std::time::Duration;

use parking_lot::Mutex;
use zot_timing::ExpiringCache;

/// The time until a name is logged again.
const PERIOD: Duration = Duration::from_secs(60 * 60);
/// The maximum number of names that are logged in this time. Clients can try any number of names
/// without a password.
const NAMES_MAX: usize = 100;

/// The names that were logged in the last hour.
#[derive(Debug)]
pub(super) struct AmbiguousNames(Mutex<ExpiringCache<String, ()>>);

impl Default for AmbiguousNames {
    fn default() -> Self {
        Self(Mutex::new(ExpiringCache::new(NAMES_MAX)))
    }
}

impl AmbiguousNames {
    /// Logs a name with two of its entries, unless it was logged in the last hour.
    pub(super) fn log(&self, name: &str, [one, other]: [&str; 2]) {
        if self.is_due(name) {
            tracing::warn!(
                user = name,
                "{name} cannot log in, because several entries of the ldap directory have this name, such as {one} and {other}: exclude all but one \
                 with `userFilter`"
            );
        }
    }

    fn is_due(&self, name: &str) -> bool {
        self.0.lock().insert_if_room(name.to_owned(), (), PERIOD)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_name_is_logged_once_an_hour() {
        let names = AmbiguousNames::default();
        assert_eq!(["anna", "anna", "bob"].map(|name| names.is_due(name)), [true, false, true]);
        tokio::time::advance(PERIOD).await;
        assert_eq!(["anna", "anna"].map(|name| names.is_due(name)), [true, false]);
    }

    #[tokio::test(start_paused = true)]
    async fn many_names_do_not_flood_the_log() {
        let names = AmbiguousNames::default();
        let logged = (0..3 * NAMES_MAX).filter(|number| names.is_due(&number.to_string())).count();
        assert_eq!(logged, NAMES_MAX);
    }
}
