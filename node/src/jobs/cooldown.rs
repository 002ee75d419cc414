//! The job that tracks new upstream images in `cooldown`. `zot_sync` decides which images wait.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use zot_contract::RegistryError;
use zot_macros::boxed;
use zot_oci::{Digest, ManifestReference, RepositoryName};
use zot_runtime::schedule::{BoxError, Job, JobContext, JobReport, JobScope, JobTiming, Scheduler};
use zot_storage::{CooldownRecord, NewWait};
use zot_sync::{CooldownRecords, HeldTag, StoredCooldown};

use crate::{StorageNode, gates::RoutedRegistry};

/// The pause between two checks whether a tag has to be looked up. A node takes over those of a lost
/// one within this time.
const POLL_EVERY: Duration = Duration::from_secs(300);

/// The longest that one run may take. The next one continues.
const RUN_MAX: Duration = Duration::from_secs(60 * 60);

/// Starts the job, if new images of some upstream wait.
pub(crate) fn start(node: &Arc<StorageNode>, scheduler: &Scheduler) {
    if node.pull_through().has_cooldown() {
        let job = WatchNewImages { node: Arc::clone(node) };
        scheduler.start(job, JobTiming { period: POLL_EVERY, run_max: RUN_MAX });
    }
}

/// Looks up tags whose new images wait, so that their time counts also while no
/// client wants them.
struct WatchNewImages {
    node: Arc<StorageNode>,
}

impl Job for WatchNewImages {
    const NAME: &'static str = "watch-new-images";
    const SCOPE: JobScope = JobScope::OwnedRepositories;

    async fn run(&self, cx: &JobContext) -> Result<JobReport, BoxError> {
        let owns = |name: &RepositoryName| cx.owns(name.as_str()) && self.node.owns(name);
        self.node.pull_through().watch_held_tags(&owns).await?;
        Ok(JobReport::nothing())
    }
}

#[boxed]
impl CooldownRecords for RoutedRegistry {
    fn now_unix_ms(&self) -> u64 {
        self.default_store().content.wall.unix_ms()
    }

    async fn read(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<Option<(StoredCooldown, u64)>, RegistryError> {
        let found =
            self.store(repository).cooldowns().cooldown_record(repository, reference).await?;
        Ok(found.map(|(CooldownRecord { record, needed_until_unix_ms }, version)| {
            (StoredCooldown { record, needed_until_unix_ms }, version)
        }))
    }

    async fn write(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
        record: Option<StoredCooldown>,
        expected: Option<u64>,
        news: Option<&HeldTag>,
    ) -> Result<bool, RegistryError> {
        let record = record.map(|StoredCooldown { record, needed_until_unix_ms }| CooldownRecord {
            record,
            needed_until_unix_ms,
        });
        let news =
            news.map(|held| NewWait { digest: held.digest, until_unix_ms: held.until_unix_ms });
        let cooldowns = self.store(repository).cooldowns();
        Ok(cooldowns.save_cooldown_record(repository, reference, record, expected, news).await?)
    }

    async fn list(
        &self,
        repository: Option<&RepositoryName>,
    ) -> Result<Vec<(RepositoryName, ManifestReference, Bytes)>, RegistryError> {
        let stores = match repository {
            Some(repository) => vec![self.store(repository)],
            None => self.stores().collect(),
        };
        // Routes may share a store.
        let mut all = BTreeMap::new();
        for store in stores {
            for (name, reference, found) in store.cooldowns().cooldown_records(repository).await? {
                all.insert((name, reference.to_string()), (reference, found.record));
            }
        }
        let all = all.into_iter().map(|((name, _), (reference, record))| (name, reference, record));
        Ok(all.collect())
    }

    async fn is_listed(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<bool, RegistryError> {
        Ok(self.store(repository).content.is_listed(repository, digest).await?)
    }
}
