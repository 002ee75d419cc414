//! Measures repository sizes and free disk space, for the metrics.

use std::{path::PathBuf, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;
use zot_config::Config;
use zot_metrics::DiskSpace;
use zot_runtime::{
    schedule::{BoxError, Job, JobContext, JobReport, JobScope, JobTiming, Scheduler},
    tasks::spawn_blocking,
};

use crate::{StorageNode, metrics, stores::disks};

/// How often to measure.
const MEASURE_EVERY: Duration = Duration::from_secs(30);

/// The longest that one run may take.
const RUN_MAX: Duration = Duration::from_secs(60 * 60);

/// After repositories were measured, this many times the duration passes until the next time. So
/// large stores spend at most a hundredth of a CPU on it.
const REST: u32 = 100;

/// Starts to measure, if metrics are on.
pub(crate) fn start(node: &Arc<StorageNode>, config: &Config, scheduler: &Scheduler) {
    let Some(settings) = config.extensions.metrics.as_ref().filter(|metrics| metrics.enable) else {
        return;
    };
    let disks = disks::directories(config).into_iter().collect();
    let next = Mutex::new(Instant::now());
    let job = MeasureStores {
        node: Arc::clone(node),
        disks,
        repositories_max: settings.repositories_max,
        next,
    };
    scheduler.start(job, JobTiming { period: MEASURE_EVERY, run_max: RUN_MAX }).now();
}

struct MeasureStores {
    node: Arc<StorageNode>,
    /// The local directories of this process.
    disks: Vec<PathBuf>,
    repositories_max: usize,
    /// When to measure repositories again.
    next: Mutex<Instant>,
}

impl Job for MeasureStores {
    const NAME: &'static str = "measure-stores";
    const SCOPE: JobScope = JobScope::EveryNode;

    async fn run(&self, _: &JobContext) -> Result<JobReport, BoxError> {
        let disks = self.disks.clone();
        spawn_blocking(move || DiskSpace::show(&disks)).await??;
        // The metrics keep their values during an outage, which has its own alert.
        self.node.image_use.sources().await.ok();
        self.measure_repositories().await.map(|()| JobReport::nothing())
    }
}

impl MeasureStores {
    /// Measures the repositories, unless it is too early for that.
    async fn measure_repositories(&self) -> Result<(), BoxError> {
        let begun = Instant::now();
        if begun < *self.next.lock() {
            return Ok(());
        }
        let mut sizes = Vec::new();
        for store in self.node.stores() {
            sizes.extend(store.engine.content.repository_sizes().await?.into_iter().flatten());
        }
        sizes.sort_by_key(|(_, size)| std::cmp::Reverse(*size));
        metrics::sizes(&sizes, self.repositories_max);
        // An empty store is slow only on a busy machine, and its first repositories should not wait.
        if !sizes.is_empty() {
            *self.next.lock() = Instant::now() + begun.elapsed() * REST;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use zot_runtime::tasks::BackgroundTasks;

    use super::*;

    #[tokio::test]
    async fn measuring_an_empty_store_does_not_delay_the_next_measurement() {
        let directory = tempfile::tempdir().unwrap();
        let text = json!({"storage": {"rootDirectory": directory.path()}}).to_string();
        let config = Config::parse("c.json".as_ref(), &text).unwrap().config;
        let tasks = BackgroundTasks::new();
        let node = Arc::new(StorageNode::open(&config, None, &|_, _| {}, &tasks).await.unwrap());
        let due = Instant::now();
        let job =
            MeasureStores { node, disks: Vec::new(), repositories_max: 1, next: Mutex::new(due) };
        job.measure_repositories().await.unwrap();
        assert_eq!(*job.next.lock(), due);
    }
}
