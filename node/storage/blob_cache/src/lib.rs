//! The blob cache: segments of blobs on the local disk, in front of a remote store.
//! `docs/design/blob-cache.md` explains the design.
//!
//! - A read of any byte fetches its whole segment. Meanwhile, all requests for that segment read
//!   along: one read of the remote store serves them all.
//! - It never has the only copy of anything and acknowledges nothing. If it fails, reads continue
//!   from the remote store.
//! - It leaves a part of its disk free, and evicts segments when others need the space (`disk`).

mod cached_blobs;
mod directory;
mod disk;
mod eviction;
mod fetch;
mod pause;
mod peers;
mod remote;
mod segment;
mod shared_fetch;

#[cfg(test)]
mod tests;

use std::{
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::{Duration, Instant, SystemTime},
};

use parking_lot::Mutex;
use tokio::{
    sync::{OnceCell, watch},
    time::timeout,
};
use zot_contract::{GrowingFile, SEGMENT_BYTES};
use zot_local::blobs::read;
use zot_metrics::MeasuredCache;
use zot_oci::ByteRange;
use zot_ports::{
    Error, Result,
    blobs::{Opened, SegmentSource},
    blocking,
};
use zot_runtime::{
    fairness::{FairLimits, FairSemaphore},
    tasks::{spawn, spawn_blocking},
    telemetry::chain,
};
use zot_timing::ExpiringCache;

use directory::BlobCacheDirectory;
use eviction::EvictionPolicy;
use fetch::SegmentFetch;
use pause::BlobCachePause;
use remote::or_else_remote;
use segment::{BlobSegment, SegmentKey};
use shared_fetch::{SharedFetch, SharedFetches};

pub use cached_blobs::CachedBlobs;
pub use peers::SegmentPeers;

/// The most segments that are fetched from the remote store at the same time.
const FETCHES_MAX: usize = 64;
/// The most fetches that run or wait. Further segments are read from the remote store directly.
const PENDING_FETCHES_MAX: usize = 512;
/// How long a read waits for the listing of the directory, and a fetch for its turn. After that,
/// the read goes to the remote store.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// How long a file is served before it is compared with its checksum again. For that long, the
/// kernel usually keeps the verified bytes in memory, where a failing disk cannot change them.
const VERIFIED_FOR: Duration = Duration::from_secs(10);
/// The most files that are remembered as verified.
const VERIFIED_MAX: usize = 1 << 17;

/// A cache of hot blobs in a directory, for one or several stores.
#[derive(Debug)]
pub struct BlobCache {
    directory: BlobCacheDirectory,
    state: Mutex<CacheState>,
    fetches: FairSemaphore,
    /// Set once the directory has been listed. Nothing is fetched before.
    loaded: OnceLock<()>,
    /// Wakes the reads that wait for `loaded`.
    is_loaded: watch::Sender<bool>,
    peers: OnceLock<Arc<dyn SegmentPeers>>,
    /// Held while the cache adapts to its disk. Contains the time at which the log last said that
    /// others need the disk.
    adapting: Mutex<Option<Instant>>,
}

#[derive(Debug)]
struct CacheState {
    shelf: EvictionPolicy,
    flights: SharedFetches,
    rest: BlobCachePause,
    /// The files that were written or compared with their checksum recently, with the time of their
    /// last change.
    verified: ExpiringCache<SegmentKey, (SystemTime, FileVerification)>,
}

/// Is set once a file has matched its checksum. Concurrent reads wait for the same comparison.
type FileVerification = Arc<OnceCell<()>>;

/// How to read a segment.
enum SegmentLookup {
    /// From its file.
    Cached,
    /// Along with a fetch in progress.
    Follow(SharedFetch),
    /// Along with a new fetch, for which the files of other segments have to go.
    Fetch(Box<SegmentFetch>, SharedFetch, Vec<SegmentKey>),
    /// From the remote store, without the cache.
    Pass,
}

impl BlobCache {
    /// Opens the cache in `directory`, creating it when absent, for up to `bytes_max` bytes of
    /// blobs. Lists existing content in the background, so call it within a runtime.
    ///
    /// # Errors
    /// The directory cannot be created, or another process uses it.
    pub fn open(directory: PathBuf, bytes_max: u64) -> Result<Arc<Self>> {
        let state = CacheState {
            shelf: EvictionPolicy::new(bytes_max),
            flights: SharedFetches::default(),
            rest: BlobCachePause::default(),
            verified: ExpiringCache::new(VERIFIED_MAX),
        };
        let cache = Arc::new(Self {
            directory: BlobCacheDirectory::open(directory)?,
            state: Mutex::new(state),
            fetches: FairSemaphore::new(
                "segment_fetches",
                FairLimits::new(FETCHES_MAX).reserving(FETCHES_MAX / 8).lending_reserve(),
            ),
            loaded: OnceLock::new(),
            is_loaded: watch::Sender::new(false),
            peers: OnceLock::new(),
            adapting: Mutex::default(),
        });
        let loading = cache.clone();
        spawn_blocking(move || loading.load());
        spawn(disk::monitor(Arc::downgrade(&cache)));
        Ok(cache)
    }

    /// Lets the cache fill replicas from other nodes. Only the first call has an effect.
    pub fn connect(&self, peers: Arc<dyn SegmentPeers>) {
        self.peers.get_or_init(|| peers);
    }

    /// Adds the files in the directory, unless that has been done. Waits if another thread does it.
    fn load(&self) {
        self.loaded.get_or_init(|| self.take_up());
        self.is_loaded.send_replace(true);
    }

    /// Waits until the directory is listed, so that a restart sends no reads to the remote store.
    async fn wait_until_loaded(&self) {
        if self.loaded.get().is_none() {
            let mut is_loaded = self.is_loaded.subscribe();
            timeout(WAIT_MAX, is_loaded.wait_for(|is_loaded| *is_loaded)).await.ok();
        }
    }

    /// Adds the files in the directory, in the order in which they were written.
    fn take_up(&self) {
        let found = self.directory.list().unwrap_or_else(|error| {
            tracing::warn!(
                error = %chain(&error),
                "could not list the blob cache; starting with an empty one"
            );
            Vec::new()
        });
        let mut evicted = Vec::new();
        let mut state = self.state.lock();
        for (name, size) in found {
            if state.shelf.reserve(size, &mut evicted) {
                state.shelf.keep(name, size);
            } else {
                evicted.push(name);
            }
        }
        drop(state);
        self.directory.remove(&evicted);
    }

    /// Reads a range of a blob that lies in one segment.
    async fn read(
        self: &Arc<Self>,
        segment: &BlobSegment,
        range: ByteRange,
        source: Option<SegmentSource>,
    ) -> Result<Opened> {
        let mut lookup = self.look_up(segment);
        if matches!(lookup, SegmentLookup::Cached) {
            if let Some(opened) = self.read_file(segment, range).await {
                MeasuredCache::Disk.read(true);
                return Ok(opened);
            }
            lookup = self.look_up(segment);
        }
        MeasuredCache::Disk.read(false);
        let flight = match lookup {
            SegmentLookup::Follow(flight) => flight,
            SegmentLookup::Fetch(fetch, flight, evicted) => {
                let cache = self.clone();
                spawn(async move {
                    cache.remove_files(evicted).await;
                    fetch.run(source).await;
                });
                flight
            }
            SegmentLookup::Cached | SegmentLookup::Pass => return segment.blob.read(range).await,
        };
        match flight.follow(segment.span.length(), segment.in_file(range)).await? {
            Some(pieces) => {
                Ok(or_else_remote(pieces, segment.blob.clone(), range, shared_fetch::is_own))
            }
            None => segment.blob.read(range).await,
        }
    }

    /// Decides how to read a segment.
    fn look_up(self: &Arc<Self>, segment: &BlobSegment) -> SegmentLookup {
        let key = segment.key;
        let size = segment.file_bytes();
        let mut evicted = Vec::new();
        let mut state = self.state.lock();
        if state.shelf.touch(&key, size, segment.blob.size) {
            return SegmentLookup::Cached;
        }
        if let Some(flight) = state.flights.get(&key) {
            return SegmentLookup::Follow(flight);
        }
        if self.loaded.get().is_none()
            || state.rest.resting(Instant::now())
            || state.flights.count() >= PENDING_FETCHES_MAX
            || !state.shelf.reserve(size, &mut evicted)
        {
            return SegmentLookup::Pass;
        }
        let growing = Arc::new(GrowingFile::default());
        let (number, flight) = state.flights.depart(key, &growing);
        let cache = self.clone();
        let segment = segment.clone();
        let fetch = SegmentFetch { cache, segment, number, growing, kept: false };
        SegmentLookup::Fetch(Box::new(fetch), flight, evicted)
    }

    /// Returns whether a segment is in the cache.
    fn has(&self, segment: &BlobSegment) -> bool {
        self.state.lock().shelf.touch(&segment.key, segment.file_bytes(), segment.blob.size)
    }

    /// Reads a range of a blob from the file of its segment. Removes a file that is damaged.
    async fn read_file(
        self: &Arc<Self>,
        segment: &BlobSegment,
        range: ByteRange,
    ) -> Option<Opened> {
        match self.open_verified(segment, range).await {
            Ok(opened) => Some(or_else_remote(opened, segment.blob.clone(), range, |_| true)),
            Err(error) => {
                // Otherwise it was evicted meanwhile.
                let was_cached = self.state.lock().shelf.remove(&segment.key);
                if was_cached {
                    tracing::warn!(
                        error = %chain(&error),
                        "could not read a blob from the cache; removing it and reading from the remote store"
                    );
                    self.remove_files(vec![segment.key]).await;
                }
                None
            }
        }
    }

    async fn open_verified(&self, segment: &BlobSegment, range: ByteRange) -> Result<Opened> {
        let path = self.directory.path(&segment.key);
        // This rarely waits: the kernel has the inodes of hot files in memory.
        let modified = path.metadata().and_then(|file| file.modified());
        let modified = modified.map_err(Error::file("stat", &path))?;
        // The whole blobs of older releases are too large to be hashed before the first byte.
        if segment.span.length() <= SEGMENT_BYTES {
            let verify = || {
                let verified = segment.clone();
                let file = path.clone();
                blocking(move || verified.verify(&file))
            };
            self.verification(segment.key, modified).get_or_try_init(verify).await?;
        }
        read::read(path, segment.file_bytes(), segment.in_file(range)).await
    }

    /// Returns the recent verification of a file that has not changed since, or a new one.
    fn verification(&self, key: SegmentKey, modified: SystemTime) -> FileVerification {
        let verified = &mut self.state.lock().verified;
        if let Some((_, known)) = verified.get(&key).filter(|(time, _)| *time == modified) {
            return Arc::clone(known);
        }
        let new = FileVerification::default();
        verified.insert(key, (modified, Arc::clone(&new)), VERIFIED_FOR);
        new
    }

    /// Removes all segments of a blob. Those that are being fetched will not be kept.
    async fn forget(self: &Arc<Self>, blob: SegmentKey) {
        let keys = {
            let mut state = self.state.lock();
            state.flights.cancel(blob);
            let keys = state.shelf.segments_of(blob);
            for key in &keys {
                state.shelf.remove(key);
            }
            keys
        };
        self.remove_files(keys).await;
    }

    /// Removes files that no read finds any more. If that fails, the next start finds them again.
    async fn remove_files(self: &Arc<Self>, keys: Vec<SegmentKey>) {
        if !keys.is_empty() {
            let cache = self.clone();
            spawn_blocking(move || cache.directory.remove(&keys)).await.ok();
        }
    }
}
