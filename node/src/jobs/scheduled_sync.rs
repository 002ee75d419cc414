//! Scheduled sync (`extensions.sync`), and the jobs that evict images from a full pull-through
//! cache. `zot_sync` decides what is copied.

use std::{sync::Arc, time::Duration};

use zot_contract::RegistryError;
use zot_macros::boxed;
use zot_maintenance::{CacheEviction, TrimmedCopies};
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};
use zot_runtime::schedule::{BoxError, Job, JobContext, JobReport, JobScope, JobTiming, Scheduler};
use zot_sync::{CopyCounts, DeletedImages, RegistryCopier};

use crate::{StorageNode, gates::RoutedRegistry};

/// The longest pause between two checks whether a repository is due. A node takes over those of a
/// lost one within this time.
const POLL_EVERY: Duration = Duration::from_secs(30);

/// The longest that one run may take. The next one continues.
const RUN_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// The pause between two checks whether the copies are within their size.
const TRIM_EVERY: Duration = Duration::from_secs(10);

/// Starts the job that keeps copies within their size, if they have one.
pub(crate) fn start_trimming(node: &Arc<StorageNode>, scheduler: &Scheduler) {
    if node.stores().iter().any(|store| store.engine.cache_size.has_size_of_copies()) {
        scheduler.start(
            TrimCopies { node: Arc::clone(node) },
            JobTiming { period: TRIM_EVERY, run_max: RUN_MAX },
        );
    }
}

/// Starts a job for each registry with a schedule.
pub(crate) fn start(node: &Arc<StorageNode>, scheduler: &Scheduler) {
    for copying in node.pull_through().copies() {
        if let Some(interval) = copying.interval() {
            let every = JobTiming { period: interval.min(POLL_EVERY), run_max: RUN_MAX };
            let job = CopyImages { node: Arc::clone(node), copying };
            // Until the first run, a new mirror is empty and its status shows no schedule.
            scheduler.start(job, every).now();
        }
    }
}

#[boxed]
impl DeletedImages for RoutedRegistry {
    async fn was_deleted(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
        digest: &Digest,
    ) -> Result<bool, RegistryError> {
        Ok(self
            .store(repository)
            .client_deletions()
            .was_deleted(repository, reference, digest)
            .await?)
    }

    async fn fixed_digest(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
        current: Option<Digest>,
    ) -> Result<Option<Digest>, RegistryError> {
        Ok(self.store(repository).immutable_tags.fixed_digest(repository, tag, current).await?)
    }
}

/// Begins to copy the repositories of one registry that are due. The copies go on after the run, so
/// that a long one does not hold up the next check.
struct CopyImages {
    node: Arc<StorageNode>,
    copying: Arc<RegistryCopier>,
}

impl Job for CopyImages {
    const NAME: &'static str = "copy-images";
    const SCOPE: JobScope = JobScope::OwnedRepositories;

    async fn run(&self, cx: &JobContext) -> Result<JobReport, BoxError> {
        let cx = cx.clone();
        let node = Arc::clone(&self.node);
        self.copying
            .begin_due(Arc::new(move |name: &RepositoryName| {
                cx.owns(name.as_str()) && node.owns(name)
            }))
            .await;
        let CopyCounts { images, bytes, .. } = self.copying.take_copied();
        if images == 0 {
            return Ok(JobReport::nothing());
        }
        Ok(JobReport::did(format!(
            "copied {images} images with {bytes} new bytes from {}",
            self.copying.upstream()
        )))
    }
}

/// Removes the copies that were not pulled for longest, if there are too many.
struct TrimCopies {
    node: Arc<StorageNode>,
}

impl Job for TrimCopies {
    const NAME: &'static str = "trim-copies";
    const SCOPE: JobScope = JobScope::Leader;

    async fn run(&self, _: &JobContext) -> Result<JobReport, BoxError> {
        let mut trimmed = TrimmedCopies::default();
        for store in self.node.stores() {
            // Removed copies would free no space.
            if store.garbage.is_some() && !store.removes_garbage() {
                continue;
            }
            let TrimmedCopies { tags, bytes } = CacheEviction::new(&store.engine)
                .with_usage(store.retention.collector.usage.clone())
                .trim_copies()
                .await?;
            trimmed = TrimmedCopies { tags: trimmed.tags + tags, bytes: trimmed.bytes + bytes };
        }
        let TrimmedCopies { tags, bytes } = trimmed;
        if tags == 0 {
            return Ok(JobReport::nothing());
        }
        Ok(JobReport::did(format!(
            "evicted the {tags} least recently pulled images from the cache, which frees {bytes} bytes after `gcDelay`"
        )))
    }
}
