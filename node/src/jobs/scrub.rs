//! The scrub job (`extensions.scrub`). `zot_storage` reads the content and decides what is damaged.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use zot_config::Config;
use zot_maintenance::{ScrubResult, Scrubber};
use zot_runtime::schedule::{BoxError, Job, JobContext, JobReport, JobScope, JobTiming, Scheduler};

use crate::StorageNode;

/// How often to check whether a round is due, and to continue the current one.
const POLL_EVERY: Duration = Duration::from_secs(10);

/// How long a run reads. The next one continues. A run takes longer if it reads a large blob at its
/// end.
const RUN_FOR: Duration = Duration::from_secs(60 * 60);
const RUN_MAX: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// How often to follow up on damaged blobs.
const SETTLE_EVERY: Duration = Duration::from_secs(60);
const SETTLE_MAX: Duration = Duration::from_secs(60 * 60);

/// Starts the jobs.
pub(crate) fn start(node: &Arc<StorageNode>, config: &Config, scheduler: &Scheduler) {
    // The command finds damage too.
    scheduler.start(
        SettleDamaged { node: Arc::clone(node) },
        JobTiming { period: SETTLE_EVERY, run_max: SETTLE_MAX },
    );
    let Some(scrub) = config.extensions.scrub.as_ref().filter(|scrub| scrub.enable) else { return };
    let every = JobTiming { period: POLL_EVERY, run_max: RUN_MAX };
    // The stores of a cluster are either all shared or all local.
    if config.storage.default.storage_driver.is_some() {
        scheduler
            .start(ScrubStores::<true> { node: Arc::clone(node), interval: scrub.interval }, every);
    } else {
        scheduler.start(
            ScrubStores::<false> { node: Arc::clone(node), interval: scrub.interval },
            every,
        );
    }
}

/// Reads and hashes everything once per interval. One node does this for stores that several nodes
/// share.
struct ScrubStores<const SHARED: bool> {
    node: Arc<StorageNode>,
    interval: Duration,
}

impl<const SHARED: bool> Job for ScrubStores<SHARED> {
    const NAME: &'static str = "scrub";
    const SCOPE: JobScope = if SHARED { JobScope::Leader } else { JobScope::EveryNode };

    async fn run(&self, _: &JobContext) -> Result<JobReport, BoxError> {
        // One slow store must not delay the others.
        let scrubbing = join_all(self.node.stores().iter().map(|store| async {
            Scrubber::new(&store.engine).scrub(self.interval, RUN_FOR).await
        }));
        let mut all = ScrubResult::default();
        for scrubbed in scrubbing.await {
            all += scrubbed?;
        }
        let ScrubResult { read, damaged, mended } = all;
        if read == 0 {
            return Ok(JobReport::nothing());
        }
        Ok(JobReport::did(format!(
            "read {read} blobs and manifests: {damaged} are damaged, {mended} were repaired"
        )))
    }
}

/// Follows up on damaged blobs. Every node does this, because each has a cache of its own.
struct SettleDamaged {
    node: Arc<StorageNode>,
}

impl Job for SettleDamaged {
    const NAME: &'static str = "settle-damaged-blobs";
    const SCOPE: JobScope = JobScope::EveryNode;

    async fn run(&self, _: &JobContext) -> Result<JobReport, BoxError> {
        let mut settled = 0;
        for store in self.node.stores() {
            settled += Scrubber::new(&store.engine).settle_damaged().await?;
        }
        if settled == 0 {
            Ok(JobReport::nothing())
        } else {
            Ok(JobReport::did(format!("{settled} damaged blobs were repaired or removed")))
        }
    }
}
