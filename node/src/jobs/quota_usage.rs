//! Keeps the usage of quotas up to date.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use zot_runtime::{
    schedule::{BoxError, Job, JobContext, JobReport, JobScope, JobTiming, Scheduler},
    tasks::BackgroundTasks,
};

use crate::{StorageNode, retention};

/// How often everything is counted again.
const COUNT_EVERY: Duration = Duration::from_secs(24 * 60 * 60);

/// The longest pause between two checks whether a count is due or was interrupted.
const POLL_EVERY: Duration = Duration::from_secs(60 * 60);

/// The longest that one count may take.
const COUNT_MAX: Duration = Duration::from_secs(12 * 60 * 60);

/// Starts what keeps the usage of quotas up to date, if there are any. If they `have_changed`, it
/// counts everything anew: a quota may return after a time in which nothing counted for it.
pub(super) fn start(
    node: &Arc<StorageNode>,
    scheduler: &Scheduler,
    tasks: &BackgroundTasks,
    have_changed: bool,
) {
    let engines = || node.stores().iter().map(|store| &store.engine);
    for engine in
        engines().filter(|it| it.quotas.has_quotas() || it.cache_size.has_size_of_copies())
    {
        let (engine, stop) = (engine.clone(), tasks.stop());
        tasks.spawn("save-quota-usage", async move {
            let saving = futures::future::join3(
                engine.quotas.keep_saving_usage(),
                engine.quotas.keep_announcing(&engine.events),
                engine.cache_size.keep_saving_usage(),
            );
            stop.run_until_cancelled(saving).await;
        });
    }
    for store in node.stores().iter().filter(|store| store.engine.quotas.counts_open_uploads()) {
        let (engine, stop) = (store.engine.clone(), tasks.stop());
        tasks.spawn("count-open-uploads", async move {
            stop.run_until_cancelled(engine.upload_manager().keep_counting_open_uploads()).await;
        });
    }
    if engines().any(|engine| engine.quotas.has_quotas()) {
        retention::start_upgrading(node, scheduler);
        // At once, because a new quota refuses nothing before its first count.
        scheduler
            .start(
                CountQuotas { node: Arc::clone(node), is_due: have_changed.into() },
                JobTiming { period: POLL_EVERY, run_max: COUNT_MAX },
            )
            .now();
    }
}

/// Counts what the repositories of each quota have.
struct CountQuotas {
    node: Arc<StorageNode>,
    /// Whether the next run counts, however recent the last count is.
    is_due: AtomicBool,
}

impl Job for CountQuotas {
    const NAME: &'static str = "count-quotas";
    const SCOPE: JobScope = JobScope::Leader;

    async fn run(&self, _: &JobContext) -> Result<JobReport, BoxError> {
        let every = if self.is_due.load(Ordering::Relaxed) { Duration::ZERO } else { COUNT_EVERY };
        let mut counted = 0;
        for store in self.node.stores() {
            store.engine.quotas.count_new_projects().await?;
            if store.engine.layouts.is_indexed().await? {
                counted += usize::from(store.engine.quotas.recount_quotas(every).await?);
            }
        }
        self.is_due.store(false, Ordering::Relaxed);
        Ok(match counted {
            0 => JobReport::nothing(),
            1 => JobReport::did("counted the content of 1 store"),
            _ => JobReport::did(format!("counted the content of {counted} stores")),
        })
    }
}
