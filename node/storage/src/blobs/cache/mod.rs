//! The blob cache: frequently pulled blobs on the local disk, in front of a remote store.
//!
//! - It keeps only blobs that are read as a whole. Once it is full, it only admits a blob that is
//!   requested a second time, so that a client that reads everything once does not evict what is
//!   read all day.
//! - While a blob is being fetched, all requests for it read along: one read of the remote store
//!   serves them all.
//! - It never has the only copy of anything and acknowledges nothing. If it fails, reads continue
//!   from the remote store.
//! - It leaves a part of its disk free, and evicts blobs when others need the space (`disk`).

mod directory;
mod disk;
mod eviction;
mod fetch;
mod pause;
mod remote;
mod shared_fetch;

#[cfg(test)]
mod tests;

use std::{
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use zot_contract::{BlobUrl, GrowingFile, UploadId};
use zot_metrics::MeasuredCache;
use zot_oci::{ByteRange, Digest};

use super::{BlobStore, Opened, StagedBytes, StagingProperties, filesystem::read};
use crate::{BlobAddress, BlobKey, Result, StoredFile, error::chain};
use directory::BlobCacheDirectory;
use eviction::EvictionPolicy;
use fetch::BlobFetch;
use pause::BlobCachePause;
use remote::RemoteBlob;
use shared_fetch::{SharedFetch, SharedFetches};

/// The most blobs fetched at the same time. Others are read from the remote store directly.
const FETCHES_MAX: usize = 32;

/// The name of a blob in the cache: a digest of its store's name and its address.
type Name = Digest;

/// A cache of hot blobs in a directory, for one or several stores.
#[derive(Debug)]
pub struct BlobCache {
    directory: BlobCacheDirectory,
    state: Mutex<CacheState>,
    fetches: Arc<Semaphore>,
    /// Set once the directory has been listed. Nothing is fetched before.
    loaded: OnceLock<()>,
    /// Held while the cache adapts to its disk. Contains the time at which the log last said that
    /// others need the disk.
    adapting: Mutex<Option<Instant>>,
}

#[derive(Debug)]
struct CacheState {
    shelf: EvictionPolicy,
    flights: SharedFetches,
    rest: BlobCachePause,
}

/// How to read a whole blob that is not in the cache.
enum CacheMissAction {
    /// Read along with a fetch in progress.
    Follow(SharedFetch),
    /// Fetch it into the cache.
    Fetch(BlobFetch),
    /// Read it from the remote store, without the cache.
    Pass,
}

impl BlobCache {
    /// Opens the cache in `directory`, creating it when absent, for up to `bytes_max` bytes of
    /// blobs. Lists existing content in the background, so call it within a runtime.
    ///
    /// # Errors
    /// The directory cannot be created, or another process uses it.
    pub fn open(directory: PathBuf, bytes_max: u64) -> Result<Arc<Self>> {
        let directory = BlobCacheDirectory::open(directory)?;
        let state = CacheState {
            shelf: EvictionPolicy::new(bytes_max),
            flights: SharedFetches::default(),
            rest: BlobCachePause::default(),
        };
        let (fetches, loaded, adapting) =
            (Arc::new(Semaphore::new(FETCHES_MAX)), OnceLock::new(), Mutex::default());
        let cache =
            Arc::new(Self { directory, state: Mutex::new(state), fetches, loaded, adapting });
        let loading = cache.clone();
        tokio::task::spawn_blocking(move || loading.load());
        tokio::spawn(disk::monitor(Arc::downgrade(&cache)));
        Ok(cache)
    }

    /// Adds the blobs in the directory, unless that has been done. Waits if another thread does it.
    fn load(&self) {
        self.loaded.get_or_init(|| self.take_up());
    }

    /// Adds the blobs in the directory, in the order in which they were written.
    fn take_up(&self) {
        let found = self.directory.list().unwrap_or_else(|error| {
            tracing::warn!(
                error = chain(&error),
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

    /// Reads a blob from the cache, if it is there.
    async fn held(&self, name: Name, source: &RemoteBlob, range: ByteRange) -> Option<Opened> {
        let size = self.state.lock().shelf.touch(&name)?;
        if size != source.size {
            // One of the sizes is wrong. The remote store knows which.
            return None;
        }
        match read::read(self.directory.path(&name), size, range).await {
            Ok(opened) => Some(remote::or_else_remote(opened, source.clone(), range, |_| true)),
            Err(error) => {
                tracing::warn!(
                    error = chain(&error),
                    "could not read a blob from the cache; removing it and reading from the remote store"
                );
                self.forget(name).await;
                None
            }
        }
    }

    /// Whether a blob is in the cache or being fetched.
    fn has(&self, name: &Name) -> bool {
        let mut state = self.state.lock();
        state.flights.get(name).is_some() || state.shelf.touch(name).is_some()
    }

    /// Decides how to read a whole blob that is not in the cache.
    fn plan(self: &Arc<Self>, name: Name, size: u64) -> CacheMissAction {
        let mut evicted = Vec::new();
        let mut state = self.state.lock();
        if let Some(flight) = state.flights.get(&name) {
            return CacheMissAction::Follow(flight);
        }
        if self.loaded.get().is_none() || state.rest.resting(Instant::now()) {
            return CacheMissAction::Pass;
        }
        let Ok(permit) = self.fetches.clone().try_acquire_owned() else {
            return CacheMissAction::Pass;
        };
        if !state.shelf.admits(&name, size) || !state.shelf.reserve(size, &mut evicted) {
            return CacheMissAction::Pass;
        }
        let growing = Arc::new(GrowingFile::default());
        let (number, flight) = state.flights.depart(name, &growing);
        CacheMissAction::Fetch(BlobFetch {
            cache: self.clone(),
            name,
            number,
            size,
            evicted,
            growing,
            flight,
            kept: false,
            _permit: permit,
        })
    }

    /// Removes a blob from the cache. If it is being fetched, the result will not be kept.
    async fn forget(&self, name: Name) {
        let held = {
            let mut state = self.state.lock();
            state.flights.cancel(&name);
            state.shelf.remove(&name)
        };
        if held {
            let path = self.directory.path(&name);
            // No read finds the file any more. If it cannot be removed, the next start does it.
            tokio::task::spawn_blocking(move || super::filesystem::remove(&path)).await.ok();
        }
    }
}

/// A remote store with a cache in front of it.
#[derive(Debug)]
pub struct CachedBlobs {
    remote: Arc<dyn BlobStore>,
    cache: Arc<BlobCache>,
    store: String,
}

impl CachedBlobs {
    /// Puts `cache` in front of `remote`. Stores that share a cache have different names.
    pub fn new(
        remote: Arc<dyn BlobStore>,
        cache: Arc<BlobCache>,
        store: impl Into<String>,
    ) -> Self {
        Self { remote, cache, store: store.into() }
    }

    fn name(&self, at: &BlobAddress) -> Name {
        Digest::sha256(format!("{}\n{}", self.store, at.as_str()).as_bytes())
    }
}

#[deny(clippy::missing_trait_methods)]
#[async_trait::async_trait]
impl BlobStore for CachedBlobs {
    fn staging(&self) -> StagingProperties {
        self.remote.staging()
    }

    async fn stage(&self, upload: UploadId) -> Result<Box<dyn StagedBytes>> {
        self.remote.stage(upload).await
    }

    async fn resume(
        &self,
        upload: UploadId,
        size: u64,
        state: &[u8],
    ) -> Result<Option<Box<dyn StagedBytes>>> {
        self.remote.resume(upload, size, state).await
    }

    async fn put(&self, key: &BlobKey, bytes: Bytes) -> Result<()> {
        self.remote.put(key, bytes).await
    }

    async fn sync(&self) -> Result<bool> {
        self.remote.sync().await
    }

    async fn read(&self, at: &BlobAddress, size: u64, range: ByteRange) -> Result<Opened> {
        let (name, source) =
            (self.name(at), RemoteBlob { remote: self.remote.clone(), at: at.clone(), size });
        let held = self.cache.held(name, &source, range).await;
        MeasuredCache::Disk.read(held.is_some());
        if let Some(held) = held {
            return Ok(held);
        }
        if range.length() != size {
            return self.remote.read(at, size, range).await;
        }
        match self.cache.plan(name, size) {
            CacheMissAction::Follow(flight) => flight.follow(source, range).await,
            CacheMissAction::Fetch(fetch) => {
                fetch.start(source.clone()).follow(source, range).await
            }
            CacheMissAction::Pass => self.remote.read(at, size, range).await,
        }
    }

    async fn read_original(&self, at: &BlobAddress, size: u64) -> Result<Opened> {
        self.remote.read_original(at, size).await
    }

    async fn read_copy(&self, at: &BlobAddress, size: u64) -> Result<Option<Opened>> {
        let name = self.name(at);
        let is_held = self.cache.state.lock().shelf.touch(&name) == Some(size);
        match ByteRange::full(size).filter(|_| is_held) {
            Some(range) => {
                read::read(self.cache.directory.path(&name), size, range).await.map(Some)
            }
            None => Ok(None),
        }
    }

    async fn url(
        &self,
        at: &BlobAddress,
        size: u64,
        valid_for: Duration,
    ) -> Result<Option<BlobUrl>> {
        if self.cache.has(&self.name(at)) {
            Ok(None)
        } else {
            self.remote.url(at, size, valid_for).await
        }
    }

    async fn size(&self, at: &BlobAddress) -> Result<Option<u64>> {
        self.remote.size(at).await
    }

    async fn delete(&self, at: &BlobAddress) -> Result<()> {
        self.remote.delete(at).await?;
        self.cache.forget(self.name(at)).await;
        Ok(())
    }

    async fn folders(&self) -> Result<Vec<String>> {
        self.remote.folders().await
    }

    async fn files(&self, folder: &str) -> Result<Vec<StoredFile>> {
        self.remote.files(folder).await
    }

    async fn staged(&self) -> Result<Vec<UploadId>> {
        self.remote.staged().await
    }

    async fn discard(&self, upload: UploadId, state: &[u8]) -> Result<Vec<String>> {
        self.remote.discard(upload, state).await
    }
}
