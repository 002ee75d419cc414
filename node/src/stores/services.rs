//! The services that all remote stores of a process share.

use std::sync::Arc;

use zot_blob_cache::BlobCache;
use zot_config::{Config, storage::BlobCacheConfig};
use zot_metrics::DiskSpace;
use zot_redis::RedisConnection;
use zot_runtime::telemetry::chain;

use crate::OpenStoreError;

/// The services that all remote stores of a process share.
#[derive(Debug)]
pub(crate) struct SharedStoreServices {
    pub(super) cache: Option<Arc<BlobCache>>,
    pub(crate) redis: Option<RedisConnection>,
}

impl SharedStoreServices {
    /// Opens the services that the configuration names. Redis need not respond yet.
    pub(crate) fn open(config: &Config) -> Result<Self, OpenStoreError> {
        let redis = config
            .cluster
            .as_ref()
            .and_then(|cluster| cluster.redis.as_ref())
            .map(RedisConnection::open)
            .transpose();
        let redis = redis.map_err(|error| OpenStoreError::new("cluster.redis", error))?;
        Ok(Self { cache: config.storage.all.blob_cache.as_ref().and_then(cache), redis })
    }

    /// The cache of remote blobs, if there is one.
    pub(crate) fn cache(&self) -> Option<Arc<BlobCache>> {
        self.cache.clone()
    }
}

/// The cache of hot blobs. It is optional: if it cannot be opened, reads cost more and stay
/// correct.
fn cache(config: &BlobCacheConfig) -> Option<Arc<BlobCache>> {
    if let Some(problem) = too_large(config) {
        tracing::warn!("`storage.blobCache.size` {problem}");
    }
    let opened = BlobCache::open(config.directory.clone(), config.size.bytes());
    let warn = |error: &zot_storage::Error| tracing::warn!(error = %chain(error), "could not open `storage.blobCache`, continuing without it");
    opened.inspect_err(warn).ok()
}

/// Describes the problem of a cache that is larger than its disk.
pub(crate) fn too_large(cache: &BlobCacheConfig) -> Option<String> {
    let bytes_max = BlobCache::bytes_max_in(&cache.directory).ok()?;
    let disk = DiskSpace::of(&cache.directory).ok()?;
    (cache.size.bytes() > bytes_max).then(|| {
        let [size, disk, used] = [cache.size.bytes(), disk.size, bytes_max].map(mebibytes);
        format!("is {size} MiB, but the disk of `{}` has {disk} MiB: the cache will hold at most {used} MiB", cache.directory.display())
    })
}

fn mebibytes(bytes: u64) -> u64 {
    bytes >> 20
}
