//! Reports the free space on the disks of log files. Nodes report that of their stores themselves.

use std::{path::PathBuf, time::Duration};

use tokio::time::sleep;
use zot_config::Config;
use zot_metrics::DiskSpace;
use zot_runtime::tasks::{BackgroundTasks, spawn_blocking};

/// How often to measure.
const MEASURE_EVERY: Duration = Duration::from_secs(30);

/// Starts to measure, if metrics are on and there are log files.
pub(crate) fn measure(config: &Config, tasks: &BackgroundTasks) {
    let directories: Vec<PathBuf> = config.log.directories().collect();
    if directories.is_empty()
        || config.extensions.metrics.as_ref().is_none_or(|metrics| !metrics.enable)
    {
        return;
    }
    let stop = tasks.stop();
    tasks.spawn("measure-disks", async move {
        let measuring = async {
            loop {
                let directories = directories.clone();
                // A disk that cannot be measured now may be mounted later.
                spawn_blocking(move || DiskSpace::show(&directories)).await.ok();
                sleep(MEASURE_EVERY).await;
            }
        };
        stop.run_until_cancelled(measuring).await;
    });
}
