//! The time that writes wait for each other.

use std::path::Path;

use zot_metrics::{Histogram, Histograms, SECONDS};

static LOCKS: Histograms<2> = Histograms::new(
    "zot_storage_lock_latency_seconds",
    "Time that writes to local metadata waited for other writes, by directory.",
    ["storageName", "lockType"],
    SECONDS,
);

/// The time for which changes to the metadata file at `path` wait for others. Reads never wait.
pub(crate) fn waits(path: &Path) -> Histogram {
    LOCKS.of([&path.parent().unwrap_or(path).display().to_string(), "RWLock"])
}
