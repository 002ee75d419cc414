//! Remembers how far blobs that could not be stored have been hashed. A download that was paused
//! then continues with a range request, and its end is still checked against the digest.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use zot_oci::{Digest, DigestHasher};
use zot_timing::ExpiringCache;

use super::Key;

const BLOBS_MAX: usize = 256;
/// How long a blob is remembered after a read has begun.
const REMEMBERED_FOR: Duration = Duration::from_secs(30 * 60);
/// A blob is divided into sections, each of which keeps its first and its newest checkpoint.
const SECTIONS_MAX: u64 = 256;
const SECTION_BYTES_MIN: u64 = 256 << 10;

/// The blobs that have recently passed through without being stored.
pub(super) struct UncachedBlobs(Mutex<ExpiringCache<Key, Arc<UncachedBlob>>>);

/// One of them.
pub(super) struct UncachedBlob {
    pub(super) digest: Digest,
    pub(super) size: u64,
    /// The hash of the bytes before each of some offsets.
    checkpoints: Mutex<BTreeMap<u64, DigestHasher>>,
    is_discarded: AtomicBool,
}

impl Default for UncachedBlobs {
    fn default() -> Self {
        Self(Mutex::new(ExpiringCache::new(BLOBS_MAX)))
    }
}

impl UncachedBlobs {
    pub(super) fn get(&self, key: &Key) -> Option<Arc<UncachedBlob>> {
        let mut blobs = self.0.lock();
        let blob = blobs.get(key).filter(|blob| !blob.is_discarded.load(Relaxed)).cloned()?;
        blobs.insert(key.clone(), Arc::clone(&blob), REMEMBERED_FOR);
        Some(blob)
    }

    pub(super) fn get_or_insert(&self, key: &Key, size: u64) -> Arc<UncachedBlob> {
        self.get(key).filter(|blob| blob.size == size).unwrap_or_else(|| {
            let (checkpoints, is_discarded) = Default::default();
            let blob = Arc::new(UncachedBlob { digest: key.1, size, checkpoints, is_discarded });
            self.0.lock().insert(key.clone(), Arc::clone(&blob), REMEMBERED_FOR);
            blob
        })
    }
}

impl UncachedBlob {
    /// Returns the last checkpoint that is not after `offset`.
    pub(super) fn checkpoint_before(&self, offset: u64) -> (u64, DigestHasher) {
        match self.checkpoints.lock().range(..=offset).next_back() {
            Some((offset, hasher)) => (*offset, hasher.clone()),
            None => (0, DigestHasher::new(self.digest.algorithm())),
        }
    }

    /// Records the hash of the bytes before `offset`.
    pub(super) fn add_checkpoint(&self, offset: u64, hasher: &DigestHasher) {
        if offset >= self.size {
            return;
        }
        let section_bytes = self.size.div_ceil(SECTIONS_MAX).max(SECTION_BYTES_MIN);
        let start = offset - offset % section_bytes;
        let mut checkpoints = self.checkpoints.lock();
        let second = checkpoints.range(start..start.saturating_add(section_bytes)).nth(1);
        if let Some((&second, _)) = second {
            checkpoints.remove(&second);
        }
        checkpoints.insert(offset, hasher.clone());
    }

    /// Keeps later reads from using the checkpoints, because some bytes were wrong.
    pub(super) fn discard(&self) {
        self.is_discarded.store(true, Relaxed);
    }
}
