//! The disk of the cache, which it shares with others: logs, the metadata of the node, its part of
//! the cluster's state.
//!
//! The cache leaves a part of the disk free. If others need that part, it removes blobs until as
//! much is free again. It checks every few seconds and before each fetch, and at once when a write
//! fails for lack of space.

use std::{
    path::Path,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use zot_metrics::{DiskSpace, MeasuredCache};
use zot_ports::{Error, Result};
use zot_runtime::{tasks::spawn_blocking, telemetry::chain};

use super::BlobCache;

/// The cache leaves one part in this many of its disk free. That is more than the tenth below which
/// kubelet removes pods, and alerts fire.
const PARTS_OF_DISK: u64 = 8;

/// After a write failed for lack of space, the cache removes at least one part in this many of its
/// content. The system may not count the space that is missing: a quota, for example.
const PARTS_OF_CONTENT: u64 = 8;

/// How often the cache checks how full its disk is.
const POLL_EVERY: Duration = Duration::from_secs(5);

/// How often the log says that others need the disk.
const LOG_EVERY: Duration = Duration::from_secs(10 * 60);

impl BlobCache {
    /// Returns the most bytes that a cache in `directory` may fill, however large it is configured.
    /// Less, if others use the disk too.
    ///
    /// # Errors
    /// The disk cannot be measured.
    pub fn bytes_max_in(directory: &Path) -> Result<u64> {
        let size =
            DiskSpace::of(directory).map_err(Error::file("measure the disk of", directory))?.size;
        Ok(size - size / PARTS_OF_DISK)
    }

    /// Removes blobs because a write to the disk failed, or is going to fail, for lack of space.
    /// Waits for the disk. Returns whether that gave space back.
    pub fn make_room(&self) -> bool {
        self.load();
        let held = self.state.lock().shelf.bytes();
        let adapted = self.adapt(0, held - held / PARTS_OF_CONTENT);
        adapted.is_ok() && self.state.lock().shelf.bytes() < held
    }

    /// Adapts the cache to the space that others leave on the disk. Returns whether everything
    /// fits, with the next `coming` bytes, for which the cache has reserved room already.
    pub(super) fn fit(&self, coming: u64) -> Result<bool> {
        self.adapt(coming, u64::MAX)
    }

    fn adapt(&self, coming: u64, bytes_max: u64) -> Result<bool> {
        // Another thread would not see the space that this one frees, and free as much again.
        let mut logged = self.adapting.lock();
        let disk = self.directory.space()?;
        let mut evicted = Vec::new();
        let (fits, bytes) = {
            let shelf = &mut self.state.lock().shelf;
            let room =
                (shelf.bytes() + disk.free).saturating_sub(coming + disk.size / PARTS_OF_DISK);
            (shelf.fit(room.min(bytes_max), &mut evicted), shelf.bytes())
        };
        MeasuredCache::Disk.holds(bytes);
        if !evicted.is_empty() {
            self.directory.remove(&evicted);
            self.directory.give_back();
        }
        // Before a fetch, the cache itself needs the room.
        if !evicted.is_empty()
            && coming == 0
            && logged.is_none_or(|logged| logged.elapsed() > LOG_EVERY)
        {
            *logged = Some(Instant::now());
            tracing::warn!(
                removed = evicted.len(),
                bytes,
                "the disk of the blob cache is getting full: evicting blobs to free space"
            );
        }
        Ok(fits)
    }
}

/// Checks how full the disk is until the cache is dropped.
pub(super) async fn monitor(cache: Weak<BlobCache>) {
    loop {
        tokio::time::sleep(POLL_EVERY).await;
        let Some(cache) = cache.upgrade() else { return };
        let checked = spawn_blocking(move || check_free_space(&cache)).await;
        if checked.is_err() {
            return;
        }
    }
}

fn check_free_space(cache: &Arc<BlobCache>) {
    cache.load();
    if let Err(error) = cache.fit(0) {
        tracing::debug!(error = %chain(&error), "could not measure the disk of the blob cache");
    }
}
