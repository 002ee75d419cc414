//! Serializes removals and pushes of the same blob, in a store that reuses names.
//!
//! A push puts its file in place before it commits the rows. A removal of the same name at that
//! moment would take the new file instead of the old one. Removals never wait, and a push only
//! waits while a file with the same digest, or a few others, is being removed.

use tokio::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use zot_oci::Digest;

/// The number of locks. Digests share them.
const LOCKS: usize = 256;

/// Locks for the names of blobs.
#[derive(Debug)]
pub struct NameLocks([RwLock<()>; LOCKS]);

impl Default for NameLocks {
    fn default() -> Self {
        Self(std::array::from_fn(|_| RwLock::default()))
    }
}

impl NameLocks {
    /// Keeps the name of a blob from being removed, until the guard is dropped.
    pub(crate) async fn store(&self, digest: &Digest) -> RwLockReadGuard<'_, ()> {
        self.lock_for(digest).read().await
    }

    /// Keeps pushes from using the name of a blob, until the guard is dropped. Returns nothing if a
    /// push is using it.
    pub fn remove(&self, digest: &Digest) -> Option<RwLockWriteGuard<'_, ()>> {
        self.lock_for(digest).try_write().ok()
    }

    fn lock_for(&self, digest: &Digest) -> &RwLock<()> {
        let [first, ..] = &self.0;
        digest.value().first().and_then(|byte| self.0.get(usize::from(*byte))).unwrap_or(first)
    }
}
