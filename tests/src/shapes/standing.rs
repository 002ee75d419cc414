//! The clusters for all tests of a binary that need no settings of their own. They end with the
//! binary.

use std::{
    collections::BTreeMap,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
};

use zot_services::guardian;

use crate::{
    cluster::{Cluster, Services},
    front::Names,
    started_once::StartedOnce,
};

static ON_DISKS: StartedOnce<Standing> = StartedOnce::new();
static SHARED: StartedOnce<Standing> = StartedOnce::new();

/// Where the nodes of a standing cluster store their data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Storage {
    /// Each node has its own directory. This needs no service.
    Disks,
    /// All nodes use S3, PostgreSQL and Redis.
    Shared,
}

/// The cluster, and the part of its logs that was checked.
pub(super) struct Standing {
    cluster: Cluster,
    tests: AtomicUsize,
    seen: Mutex<BTreeMap<String, usize>>,
}

/// Returns the standing cluster with this storage. The first test starts it.
pub(super) async fn get(storage: Storage) -> &'static Standing {
    let standing = match storage {
        Storage::Disks => &ON_DISKS,
        Storage::Shared => &SHARED,
    };
    standing.get(start(storage)).await
}

async fn start(storage: Storage) -> Standing {
    let mut builder = Cluster::builder();
    if storage == Storage::Shared {
        builder = builder.shared_with_redis(&Services::shared_with_postgresql().await);
    }
    let mut cluster = builder.prepare();
    guardian::remove(cluster.directory());
    cluster.start().await;
    // The last node takes over repositories when it joins, which should not happen during a test.
    cluster.all_nodes_up().await;
    Standing { cluster, tests: AtomicUsize::new(0), seen: Mutex::default() }
}

impl Standing {
    pub(super) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Returns names for another test.
    pub(super) fn names(&self) -> Names {
        Names::beneath(&format!("test{}", self.tests.fetch_add(1, Ordering::Relaxed)))
    }

    /// Returns the errors that were logged since the last call.
    pub(super) fn new_errors(&self) -> Vec<String> {
        // The lock is poisoned if another test failed, which has been reported.
        let mut seen = self.seen.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        self.cluster.errors_since(&mut seen)
    }

    /// Prints the last lines of the logs, for a test that fails.
    #[expect(clippy::print_stderr, reason = "shown by the test harness when the test fails")]
    pub(super) fn print_tails(&self) {
        eprintln!("the logs of the standing cluster ended:\n{}", self.cluster.tails());
    }
}
