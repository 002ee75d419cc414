//! Disk space for this node's cluster state. Without it, a node cannot take part in its cluster.

use std::{path::PathBuf, sync::Arc, time::Duration};

use tokio::time::{Instant, sleep};
use zot_blob_cache::BlobCache;
use zot_consensus::BeforeWrites;
use zot_metrics::DiskSpace;
use zot_runtime::tasks::spawn_blocking;

/// The free space that a node needs. It is more than the state takes up.
const FREE_BYTES_MIN: u64 = 4 << 20;

/// How often a node that waits for space looks for it.
const POLL_EVERY: Duration = Duration::from_secs(1);

/// How often it says that it waits.
const LOG_EVERY: Duration = Duration::from_secs(60);

/// The disk with this node's part of the state.
#[derive(Debug, Clone)]
pub(super) struct StateDisk {
    directory: PathBuf,
    cache: Option<Arc<BlobCache>>,
}

impl StateDisk {
    /// The blob cache gives room back if it is on the same disk.
    pub(super) fn new(directory: PathBuf, cache: Option<Arc<BlobCache>>) -> Self {
        Self { directory, cache }
    }

    /// Has the cache give room back before a write that may find none.
    pub(super) fn before_writes(&self) -> BeforeWrites {
        let disk = self.clone();
        BeforeWrites::call(move || {
            // Without space, the write fails and says so.
            disk.has_space();
        })
    }

    /// Waits until there is space. If the process ended instead, its supervisor would restart it
    /// without end.
    pub(super) async fn wait_for_space(&self) {
        let mut logged: Option<Instant> = None;
        loop {
            let disk = self.clone();
            // If the disk cannot be measured, the error of the first write says more.
            if spawn_blocking(move || disk.has_space()).await.unwrap_or(true) {
                return;
            }
            if logged.is_none_or(|logged| logged.elapsed() > LOG_EVERY) {
                logged = Some(Instant::now());
                let (directory, needed) = (self.directory.display(), FREE_BYTES_MIN >> 20);
                tracing::warn!(
                    "the disk of `{directory}` is full: this node waits until {needed} MiB are free, then takes part in its cluster"
                );
            }
            sleep(POLL_EVERY).await;
        }
    }

    /// Whether there is space, at least after the cache has given some back.
    fn has_space(&self) -> bool {
        let is_there =
            || DiskSpace::of(&self.directory).map_or(true, |disk| disk.free >= FREE_BYTES_MIN);
        is_there() || self.cache.as_ref().is_some_and(|cache| cache.make_room()) && is_there()
    }
}
