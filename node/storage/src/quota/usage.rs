//! The usage of quotas, as far as this process knows it.

use std::fmt;

use parking_lot::Mutex;
use tokio::{
    sync::{Mutex as AsyncMutex, Notify},
    time::Instant,
};
use zot_contract::RegistryError;
use zot_oci::{Digest, RepositoryName};
use zot_ports::metadata::{MetadataStore, RowCondition, TableKey};
use zot_runtime::telemetry::chain;

use super::{
    repository_sizes::RepositorySizes,
    space_change::{GATHERED_FOR, SpaceChange},
};
use crate::{
    Result,
    tables::{UsageTable, rows::UsageRow},
};

/// Precedes a quota's key in that of its manifest allowance.
pub(super) const MANIFESTS_KEY_PREFIX: &str = "manifests/";

/// The smallest default allowance for manifests: four of the largest size.
const MANIFEST_ALLOWANCE_MIN: u64 = 16 << 20;

/// A limit on the space that a group of repositories uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SpaceQuota {
    /// The patterns of the repositories' names.
    pub name: String,
    /// The most bytes.
    pub limit: u64,
}

/// A project whose space is counted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProjectQuota {
    /// Its name, with which the names of its repositories begin.
    pub name: String,
    /// Distinguishes it from earlier projects of that name.
    pub id: u64,
    /// The most bytes, if there is a limit.
    pub limit: Option<u64>,
}

/// Returns the number of a repository's quota.
type QuotaOf = Box<dyn Fn(&RepositoryName) -> Option<usize> + Send + Sync>;

/// The quotas of a store.
pub struct QuotaCounters {
    pub(super) counters: Vec<QuotaCounter>,
    /// Returns the number of a repository's entry of `storage.quotas`.
    group_of: QuotaOf,
    /// Returns the number of the counter of a repository's project.
    project_of: QuotaOf,
    pub(super) repository_sizes: Option<RepositorySizes>,
    /// Whether there is something to store.
    pub(super) changed: Notify,
    /// Whether the level of a counter has to be checked.
    pub(super) unchecked: Notify,
    /// Held while changes are stored, so that none is stored twice.
    saving: AsyncMutex<()>,
}

/// The usage of one quota.
#[derive(Debug)]
pub struct QuotaCounter {
    pub(super) quota: SpaceQuota,
    pub(super) key: String,
    /// The name of the project, if it counts one.
    pub(super) project: Option<String>,
    /// The usage of its manifest allowance, if it has one.
    pub(super) manifests: Option<Box<Self>>,
    known: Mutex<KnownUsage>,
    pub(super) level: Mutex<LevelCheck>,
}

/// The input of the next check whether a quota is nearly full or full.
#[derive(Debug, Default)]
pub(super) struct LevelCheck {
    pub(super) is_checked: bool,
    pub(super) has_refused: bool,
    /// The repository of the last change, which the events of `storage.quotas` name.
    pub(super) repository: Option<RepositoryName>,
}

#[derive(Debug, Default)]
struct KnownUsage {
    stored: UsageRow,
    read_at: Option<Instant>,
    /// Changes that are not stored yet.
    gathered: SpaceChange,
}

impl QuotaCounters {
    /// Creates quotas, or none if the list is empty. `of` returns the number of the quota to which
    /// a repository belongs.
    pub fn new(
        quotas: Vec<SpaceQuota>,
        of: impl Fn(&RepositoryName) -> Option<usize> + Send + Sync + 'static,
    ) -> Option<Self> {
        let mut names = String::new();
        let counter = |quota: SpaceQuota| {
            // The quotas before this one decide too which repositories belong to it. If any of
            // these patterns changes, everything is counted anew.
            names = format!("{names}{}\n", quota.name);
            QuotaCounter::new(Digest::sha256(names.as_bytes()).to_string(), quota, None)
        };
        let counters: Vec<QuotaCounter> = quotas.into_iter().map(counter).collect();
        (!counters.is_empty()).then(|| Self::of_counters(counters, Box::new(of)))
    }

    /// Adds a limit on the bytes of each repository to quotas. Zero adds none.
    pub fn with_repository_bytes(quotas: Option<Self>, limit: u64) -> Option<Self> {
        if limit == 0 {
            return quotas;
        }
        let quotas = quotas.unwrap_or_else(|| Self::of_counters(Vec::new(), Box::new(|_| None)));
        Some(Self { repository_sizes: Some(RepositorySizes::new(limit)), ..quotas })
    }

    /// Adds projects to quotas. `of` returns the index in `projects` of the project to which a
    /// repository belongs.
    pub fn with_projects(
        quotas: Option<Self>,
        projects: Vec<ProjectQuota>,
        of: impl Fn(&RepositoryName) -> Option<usize> + Send + Sync + 'static,
    ) -> Option<Self> {
        if projects.is_empty() {
            return quotas;
        }
        let mut quotas =
            quotas.unwrap_or_else(|| Self::of_counters(Vec::new(), Box::new(|_| None)));
        let first = quotas.counters.len();
        quotas.project_of = Box::new(move |name| Some(first + of(name)?));
        quotas.counters.extend(projects.into_iter().map(|ProjectQuota { name, id, limit }| {
            let limit = limit.unwrap_or(u64::MAX);
            let quota = SpaceQuota { name: format!("project {name}"), limit };
            QuotaCounter::new(format!("project/{id}/{name}"), quota, Some(name))
        }));
        Some(quotas)
    }

    /// Gives each quota with a limit an allowance for manifests: `bytes`, or else its own size.
    #[must_use]
    pub fn with_manifest_allowance(mut self, bytes: Option<u64>) -> Self {
        for counter in self.counters.iter_mut().filter(|counter| counter.is_limited()) {
            let name = format!("{}{}", RegistryError::MANIFESTS_OF, counter.quota.name);
            let limit = bytes.unwrap_or(counter.quota.limit.max(MANIFEST_ALLOWANCE_MIN));
            let (key, project) =
                (format!("{MANIFESTS_KEY_PREFIX}{}", counter.key), counter.project.clone());
            counter.manifests =
                Some(Box::new(QuotaCounter::new(key, SpaceQuota { name, limit }, project)));
        }
        self
    }

    fn of_counters(counters: Vec<QuotaCounter>, group_of: QuotaOf) -> Self {
        Self {
            counters,
            group_of,
            project_of: Box::new(|_| None),
            repository_sizes: None,
            changed: Notify::new(),
            unchecked: Notify::new(),
            saving: AsyncMutex::default(),
        }
    }

    /// Creates the counter of all copies of upstream images.
    pub(crate) fn of_copies(limit: u64) -> Self {
        let quota = SpaceQuota { name: "pull-through cache".to_owned(), limit };
        // The name of a quota is a digest, so there is none like this.
        let counter = QuotaCounter::new("copies".to_owned(), quota, None);
        Self::of_counters(vec![counter], Box::new(|_| None))
    }

    /// The first counter, and its limit.
    pub fn only(&self) -> Option<(&QuotaCounter, u64)> {
        self.counters.first().map(|counter| (counter, counter.quota.limit))
    }

    /// The entry of `storage.quotas` to which a repository belongs.
    pub fn quota_of(&self, repository: &RepositoryName) -> Option<&SpaceQuota> {
        self.counters.get((self.group_of)(repository)?).map(|counter| &counter.quota)
    }

    /// The counters of a repository's project and of its entry of `storage.quotas`, with their
    /// numbers.
    pub(super) fn counters_of(&self, repository: &RepositoryName) -> Vec<(usize, &QuotaCounter)> {
        let numbers = (self.project_of)(repository).into_iter().chain((self.group_of)(repository));
        numbers.filter_map(|number| Some((number, self.counters.get(number)?))).collect()
    }

    /// The counters of the manifest allowances that apply to a repository.
    pub(super) fn manifest_counters_of(&self, repository: &RepositoryName) -> Vec<&QuotaCounter> {
        self.counters_of(repository)
            .into_iter()
            .filter_map(|(_, it)| it.manifests.as_deref())
            .collect()
    }

    /// The counters of all quotas, and then those of their manifest allowances.
    pub(super) fn all_counters(&self) -> Vec<&QuotaCounter> {
        let manifests = self.counters.iter().filter_map(|it| it.manifests.as_deref());
        self.counters.iter().chain(manifests).collect()
    }

    /// Whether the counter with this key counts a repository.
    pub(super) fn counts(&self, key: &str, repository: &RepositoryName) -> bool {
        self.counters_of(repository).iter().any(|(_, counter)| counter.key == *key)
    }

    /// Returns the used bytes of one quota; nothing as long as they have never been counted.
    pub async fn used(&self, counter: &QuotaCounter, metadata: &dyn MetadataStore) -> Option<u64> {
        let is_old = counter.known.lock().is_old();
        // While changes are being stored, they count as gathered, and may be in the row already.
        if is_old && let Ok(_saving) = self.saving.try_lock() {
            counter.refresh(metadata).await;
        }
        counter.known.lock().used()
    }

    /// Returns the counters that have a limit, each with its used bytes if they have been counted.
    pub(super) async fn limited(
        &self,
        metadata: &dyn MetadataStore,
    ) -> Vec<(&QuotaCounter, Option<u64>)> {
        let limited: Vec<&QuotaCounter> =
            self.counters.iter().filter(|counter| counter.is_limited()).collect();
        if let Ok(_saving) = self.saving.try_lock()
            && let Err(error) = refresh_all(&limited, metadata).await
        {
            tracing::debug!(error = %chain(&error), "could not read the usage of quotas");
        }
        limited.into_iter().map(|counter| (counter, counter.known.lock().used())).collect()
    }

    /// Notes that content was added or removed. It is stored within about a second.
    pub(super) fn gather(&self, counter: &QuotaCounter, change: SpaceChange) {
        let mut known = counter.known.lock();
        known.gathered.added += change.added;
        known.gathered.removed += change.removed;
        drop(known);
        self.changed.notify_one();
    }

    /// Requests a check whether a quota is nearly full or full.
    pub(super) fn check_level(&self, counter: &QuotaCounter) {
        counter.level.lock().is_checked = false;
        self.unchecked.notify_one();
    }

    /// Adds what this process gathered to the stored usage. Returns whether nothing is left:
    /// another process may have stored something at the same time.
    pub(super) async fn save(&self, metadata: &dyn MetadataStore) -> Result<bool> {
        let _saving = self.saving.lock().await;
        let mut is_all = true;
        for counter in self.all_counters() {
            if counter.has_unsaved_changes() {
                is_all &= counter.save(metadata).await?;
                self.check_level(counter);
            }
        }
        Ok(is_all)
    }
}

impl QuotaCounter {
    fn new(key: String, quota: SpaceQuota, project: Option<String>) -> Self {
        Self {
            quota,
            key,
            project,
            manifests: None,
            known: Mutex::default(),
            level: Mutex::default(),
        }
    }

    pub(super) fn note_repository(&self, repository: &RepositoryName) {
        self.level.lock().repository = Some(repository.clone());
    }

    pub(super) fn has_unsaved_changes(&self) -> bool {
        self.known.lock().gathered != SpaceChange::default()
    }

    /// Whether this process has read the stored usage.
    pub(super) fn was_read(&self) -> bool {
        self.known.lock().read_at.is_some()
    }

    /// The used bytes, which before the first count are only those added since the counter exists.
    pub(super) fn used_at_least(&self) -> u64 {
        let known = self.known.lock();
        known.stored.plus(known.gathered).used()
    }

    /// Whether it limits the space, instead of only counting it.
    pub(super) fn is_limited(&self) -> bool {
        self.project.is_none() || self.quota.limit < u64::MAX
    }

    /// The bytes that a project has got since it was created. It has at least these before its
    /// first count.
    pub(super) fn used_by_new_project(&self) -> Option<u64> {
        self.project.as_ref().map(|_| self.used_at_least())
    }

    /// Reads the stored usage. If that fails, the known one stays.
    async fn refresh(&self, metadata: &dyn MetadataStore) {
        let stored = self.stored(metadata).await;
        let mut known = self.known.lock();
        known.read_at = Some(Instant::now());
        match stored {
            Ok((stored, _)) => known.stored = stored,
            Err(error) => {
                tracing::debug!(quota = self.quota.name, error = %chain(&error), "could not read the usage of a quota")
            }
        }
    }

    /// The stored usage, and the condition under which it may be replaced.
    pub async fn stored(&self, metadata: &dyn MetadataStore) -> Result<(UsageRow, RowCondition)> {
        metadata.read_or_default(self.row_key()).await
    }

    pub(super) fn row_key(&self) -> TableKey<UsageTable> {
        UsageTable::key(&self.key)
    }

    async fn save(&self, metadata: &dyn MetadataStore) -> Result<bool> {
        let gathered = self.known.lock().gathered;

        let (stored, expect) = self.stored(metadata).await?;
        let usage = stored.plus(gathered);
        // If the store applies this and does not respond, the changes are stored twice. The next
        // recount corrects that.
        if !metadata.apply([self.row_key().put_if(expect, &usage)]).await? {
            return Ok(false);
        }
        let mut known = self.known.lock();
        known.gathered.added -= gathered.added;
        known.gathered.removed -= gathered.removed;
        (known.stored, known.read_at) = (usage, Some(Instant::now()));
        Ok(true)
    }
}

/// Reads the stored usage of many counters in few calls.
async fn refresh_all(counters: &[&QuotaCounter], metadata: &dyn MetadataStore) -> Result<()> {
    let rows = metadata.read_many(counters.iter().map(|counter| counter.row_key())).await?;
    for (counter, row) in counters.iter().zip(rows) {
        let mut known = counter.known.lock();
        known.stored = row.map(|row| row.value).unwrap_or_default();
        known.read_at = Some(Instant::now());
    }
    Ok(())
}

impl KnownUsage {
    fn is_old(&self) -> bool {
        self.read_at.is_none_or(|at| at.elapsed() >= GATHERED_FOR)
    }

    fn used(&self) -> Option<u64> {
        (self.stored.counted_unix_ms > 0).then(|| self.stored.plus(self.gathered).used())
    }
}

impl UsageRow {
    /// The usage after a change.
    pub(super) fn plus(self, SpaceChange { added, removed }: SpaceChange) -> Self {
        Self {
            added: self.added.saturating_add(added),
            removed: self.removed.saturating_add(removed),
            ..self
        }
    }

    /// The used bytes.
    pub(super) fn used(self) -> u64 {
        self.added.saturating_sub(self.removed)
    }
}

impl fmt::Debug for QuotaCounters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QuotaCounters").field("counters", &self.counters).finish_non_exhaustive()
    }
}
