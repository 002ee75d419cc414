//! Reports the free space on the disks of log files. Nodes report that of their stores themselves.

use std::{path::PathBuf, time::Duration};

use tokio::time::sleep;
use zot_admin::HealthFinding;
use zot_cluster::LimitedSpace;
use zot_config::Config;
use zot_metrics::DiskSpace;
use zot_runtime::tasks::{BackgroundTasks, spawn_blocking};

use crate::health;

/// How often to measure.
const MEASURE_EVERY: Duration = Duration::from_secs(30);

/// Starts to measure, if there are log files.
pub(crate) fn measure(config: &Config, tasks: &BackgroundTasks) {
    let directories: Vec<PathBuf> = config.log.directories().collect();
    if directories.is_empty() {
        return;
    }
    let stop = tasks.stop();
    tasks.spawn("measure-disks", async move {
        let measuring = async {
            loop {
                let directories = directories.clone();
                spawn_blocking(move || measure_now(&directories)).await.ok();
                sleep(MEASURE_EVERY).await;
            }
        };
        stop.run_until_cancelled(measuring).await;
    });
}

fn measure_now(directories: &[PathBuf]) {
    // A disk that cannot be measured now may be mounted later.
    DiskSpace::show(directories).ok();
    let findings = directories.iter().filter_map(|directory| {
        let DiskSpace { free, size } = DiskSpace::of(directory).ok()?;
        let name = directory.display().to_string();
        let used = Some(size.saturating_sub(free));
        HealthFinding::of_space(&LimitedSpace { name, is_quota: false, used, limit: size })
    });
    health::note_findings("log disks", findings.collect());
}
