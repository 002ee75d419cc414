//! The scheduled jobs of garbage collection.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use zot_maintenance::{GarbageCollectionResult, RetentionResult, Sweeper};
use zot_oci::RepositoryName;
use zot_runtime::schedule::{BoxError, Job, JobContext, JobReport, JobScope, JobTiming, Scheduler};

use super::garbage::{COLLECTION_JOB, SWEEP_EVERY, minute_of_day};
use crate::{StorageNode, metrics};

/// The longest pause between two checks whether a sweep is due or was interrupted.
const SWEEP_POLL_EVERY: Duration = Duration::from_secs(60 * 60);

/// The longest that one run may take. The next one continues.
const RUN_MAX: Duration = Duration::from_secs(12 * 60 * 60);

/// Starts the jobs of every store that collects garbage.
pub(crate) fn start(node: &Arc<StorageNode>, scheduler: &Scheduler) {
    let mut poll_every = None;
    for (index, store) in node.stores().iter().enumerate() {
        let Some(settings) = &store.garbage else { continue };
        poll_every = Some(settings.interval.min(poll_every.unwrap_or(SWEEP_POLL_EVERY)));
        scheduler.start(
            CollectGarbage { node: Arc::clone(node), index },
            JobTiming { period: settings.period(), run_max: RUN_MAX },
        );
    }
    if let Some(period) = poll_every {
        start_sweeping(node, scheduler, period);
    }
}

/// Upgrades stores that have quotas, unless the jobs of garbage collection do that.
pub(crate) fn start_upgrading(node: &Arc<StorageNode>, scheduler: &Scheduler) {
    if node.stores().iter().all(|store| store.garbage.is_none()) {
        start_sweeping(node, scheduler, SWEEP_POLL_EVERY);
    }
}

fn start_sweeping(node: &Arc<StorageNode>, scheduler: &Scheduler, period: Duration) {
    // At once, because nothing is collected or counted before an upgraded store was swept.
    scheduler
        .start(SweepStores { node: Arc::clone(node) }, JobTiming { period, run_max: RUN_MAX })
        .now();
}

/// When the next run begins, in milliseconds since the Unix epoch; zero if that is not known.
pub(crate) fn next_run(node: &StorageNode) -> u64 {
    let stores = node.stores().iter().filter_map(|store| store.garbage.as_ref());
    stores.filter_map(|settings| settings.next_run(node.journal())).min().unwrap_or_default()
}

/// Removes what the repositories of one store no longer need.
struct CollectGarbage {
    node: Arc<StorageNode>,
    /// The store's place among those of the node.
    index: usize,
}

impl Job for CollectGarbage {
    const NAME: &'static str = COLLECTION_JOB;
    const SCOPE: JobScope = JobScope::OwnedRepositories;

    async fn run(&self, cx: &JobContext) -> Result<JobReport, BoxError> {
        let Some(store) = self.node.stores().get(self.index) else {
            return Ok(JobReport::nothing());
        };
        let Some(settings) = &store.garbage else { return Ok(JobReport::nothing()) };
        let since_last = settings.last.lock().map(|last| last.elapsed());
        if !settings.may_begin(minute_of_day(), since_last) {
            return Ok(JobReport::nothing());
        }
        if !self.node.first_quorum().wait().await {
            tracing::info!(
                "garbage collection skips a run, because this node has seen no quorum yet"
            );
            return Ok(JobReport::nothing());
        }
        if store.is_replaced() {
            tracing::warn!(
                "garbage collection skips a run, because another registry has taken over the bucket"
            );
            return Ok(JobReport::nothing());
        }
        store.engine.content.expect_sole_writer().await?;
        let begun = Instant::now();
        if let Some(ahead) = settings.clock.jumped() {
            *settings.last.lock() = Some(begun);
            let hours = ahead.as_secs() / 3600;
            tracing::warn!(
                hours,
                "the clock of this machine was set ahead: garbage collection skips a run, so that you can correct it"
            );
            return Ok(JobReport::nothing());
        }
        let owns = |name: &RepositoryName| cx.owns(name.as_str());
        let retained =
            settings.collect(&store.retention, self.node.projects(), &owns, &|_, _| {}).await;
        metrics::collected(
            begun.elapsed(),
            retained.as_ref().ok().map(|retained| (retained.tags, retained.collected)),
        );
        let RetentionResult { tags, held, collected, .. } = retained?;
        metrics::held(store.location(), held);
        *settings.last.lock() = Some(begun);
        let GarbageCollectionResult { manifests, blobs, bytes } = collected;
        if tags + manifests + blobs == 0 {
            return Ok(JobReport::nothing());
        }
        Ok(JobReport::did(format!(
            "removed {tags} tags, {manifests} manifests and {blobs} blobs, which frees {bytes} bytes"
        )))
    }
}

/// Finds unneeded content that nothing noted, and upgrades stores of the release before.
struct SweepStores {
    node: Arc<StorageNode>,
}

impl Job for SweepStores {
    const NAME: &'static str = "sweep-stores";
    const SCOPE: JobScope = JobScope::Leader;

    async fn run(&self, cx: &JobContext) -> Result<JobReport, BoxError> {
        let (mut seen, mut failed) = (0, None);
        for store in self.node.stores() {
            let every = if store.removes_garbage() {
                SWEEP_EVERY
            } else if store.engine.quotas.has_quotas() {
                // Quotas only need the upgrade.
                Duration::MAX
            } else {
                continue;
            };
            match Sweeper::new(&store.engine).sweep(every, cx.format()).await {
                Ok(swept) => seen += swept.seen,
                Err(error) => failed = Some(error),
            }
        }
        if let Some(error) = failed {
            return Err(error.into());
        }
        if seen == 0 {
            Ok(JobReport::nothing())
        } else {
            Ok(JobReport::did(format!("scanned {seen} rows and files")))
        }
    }
}
