//! Finds out which of the groups of a user's last login still count in projects. A key outlives
//! that login, and a role in a project lets its holder grant permanent access.

use std::{collections::HashSet, sync::Arc, time::Duration};

use parking_lot::Mutex;
use zot_contract::{UserName, UserRecord};
use zot_runtime::{
    tasks::{BackgroundTasks, DeduplicatedTasks},
    telemetry::chain,
};
use zot_timing::{ExpiringCache, now_unix_ms};

use crate::{
    accounts::provider_login,
    identity::{GroupLookup, RECENT_LOGIN, StaleGroups},
    sessions::SESSION_LIFE,
};

/// The longest time that a request waits for the directory.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// When to ask again after the directory did not respond.
const RETRY_AFTER: Duration = Duration::from_secs(15);

/// How long the directory's last response is kept for an outage.
const KEPT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// The maximum number of users whose groups are cached.
const USERS_MAX: usize = 4096;

/// The groups of the users of a directory, with a cache.
pub(crate) struct DirectoryGroups {
    directory: Arc<dyn GroupLookup>,
    life: Duration,
    cached: Mutex<ExpiringCache<UserName, ListedGroups>>,
    lookups: DeduplicatedTasks<UserName, ListedGroups>,
}

/// The groups of one user in the directory.
#[derive(Clone, Default)]
struct ListedGroups {
    /// The last response, if there was one.
    groups: Option<Arc<HashSet<String>>>,
    /// Whether the last lookup succeeded.
    is_current: bool,
}

impl DirectoryGroups {
    /// Caches the responses of `directory` for `life`.
    pub(crate) fn new(
        directory: Arc<dyn GroupLookup>,
        life: Duration,
        tasks: &BackgroundTasks,
    ) -> Arc<Self> {
        let lookups = DeduplicatedTasks::new("look-up-groups", tasks.clone());
        let cached = Mutex::new(ExpiringCache::new(USERS_MAX));
        Arc::new(Self { directory, life, cached, lookups })
    }

    async fn of(self: &Arc<Self>, user: &UserName) -> ListedGroups {
        let cached = self.cached.lock().get_with_age(user).map(|(it, age)| (it.clone(), age));
        let life = |listed: &ListedGroups| if listed.is_current { self.life } else { RETRY_AFTER };
        let last = match cached {
            Some((it, age)) if age < life(&it) => return it,
            other => other.and_then(|(it, _)| it.groups),
        };
        let (this, name) = (Arc::clone(self), user.clone());
        let lookup = async move { this.fetch_groups(name, last).await };
        self.lookups.result(user.clone(), lookup).await.unwrap_or_default()
    }

    async fn fetch_groups(
        &self,
        user: UserName,
        last: Option<Arc<HashSet<String>>>,
    ) -> ListedGroups {
        let found = tokio::time::timeout(WAIT_MAX, self.directory.groups_of(user.as_str())).await;
        let listed = match found.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(groups) => ListedGroups {
                groups: Some(Arc::new(groups.into_iter().collect())),
                is_current: true,
            },
            Err(error) => {
                tracing::warn!(%user, error = %chain(&*error), "could not look up a user's groups in the ldap directory: the user's API keys cannot manage projects through groups");
                ListedGroups { groups: last, is_current: false }
            }
        };
        self.cached.lock().insert(user, listed.clone(), KEPT_MAX);
        listed
    }
}

/// The groups in a user's record that have ended, or that nobody confirms.
pub(super) async fn stale_groups(
    directory: Option<&Arc<DirectoryGroups>>,
    user: &UserName,
    record: &UserRecord,
) -> StaleGroups {
    if record.groups.is_empty() {
        return StaleGroups::default();
    }
    let age = provider_login::time(record)
        .map(|time| Duration::from_millis(now_unix_ms().saturating_sub(time)));
    let listed = match (age, directory) {
        // A login at an identity provider confirms its groups for as long as its session lasts.
        (Some(age), _) => ListedGroups { groups: None, is_current: age < SESSION_LIFE },
        (None, Some(directory)) => directory.of(user).await,
        (None, None) => ListedGroups::default(),
    };
    let mut stale = StaleGroups::default();
    for group in &record.groups {
        if listed.groups.as_ref().is_some_and(|groups| !groups.contains(group)) {
            stale.ended.push(group.as_str().into());
        } else if !listed.is_current {
            stale.unconfirmed.push(group.as_str().into());
        } else if age.is_some_and(|age| age >= RECENT_LOGIN) {
            stale.aged.push(group.as_str().into());
        }
    }
    stale
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_login_at_a_provider_confirms_its_groups_for_a_while() {
        let (user, now) = ("alice".parse().unwrap(), now_unix_ms());
        let mut record = UserRecord { groups: vec!["devs".to_owned()], ..UserRecord::default() };
        for (age, expected) in [
            (Some(Duration::ZERO), [0, 0, 0]),
            (Some(RECENT_LOGIN), [0, 0, 1]),
            (Some(SESSION_LIFE), [0, 1, 0]),
            (None, [0, 1, 0]),
        ] {
            provider_login::set_time(&mut record, age.map(|age| now - age.as_secs() * 1000));
            let StaleGroups { ended, unconfirmed, aged } = stale_groups(None, &user, &record).await;
            assert_eq!([ended.len(), unconfirmed.len(), aged.len()], expected, "{age:?}");
        }
    }
}
