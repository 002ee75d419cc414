//! Counts the bytes that the pull-through cache copies (`extensions.sync.cacheSize`).
//!
//! A blob counts when its manifest is stored. Eviction replaces the count with what manifests need,
//! so a blob that counted earlier would be forgotten while the rest of its image downloads.

use zot_oci::{Digest, Manifest};

use super::space_change::SpaceChange;
use crate::ContentStore;

/// The most blobs that wait for their manifest. That of a failed copy may never come.
const WAITING_MAX: usize = 10_000;

impl ContentStore {
    /// Whether copies of upstream images have a size.
    pub fn has_size_of_copies(&self) -> bool {
        self.copies.load().is_some()
    }

    /// Notes a new blob from an upstream.
    pub(crate) fn note_copied_blob(&self, digest: &Digest, size: u64) {
        if !self.has_size_of_copies() {
            return;
        }
        let mut waiting = self.waiting_blobs.lock();
        if waiting.len() >= WAITING_MAX {
            self.count_copied(waiting.drain().map(|(_, size)| size).sum());
        }
        waiting.insert(*digest, size);
    }

    /// Counts the new blobs of a manifest from an upstream, once it is stored.
    pub(crate) fn count_copied_image(&self, manifest: &Manifest) {
        let mut waiting = self.waiting_blobs.lock();
        let sizes = manifest.blobs.iter().filter_map(|blob| waiting.remove(&blob.digest));
        self.count_copied(sizes.sum());
    }

    /// Counts bytes that copied images need.
    pub(crate) fn count_copied(&self, bytes: u64) {
        if bytes > 0
            && let Some(copies) = self.copies.load_full()
            && let Some((counter, _)) = copies.only()
        {
            copies.gather(counter, SpaceChange { added: bytes, removed: 0 });
        }
    }
}
