//! Counts the bytes that the pull-through cache copies (`extensions.sync.cacheSize`).
//!
//! A blob counts when its manifest is stored. Eviction replaces the count with what manifests need,
//! so a blob that counted earlier would be forgotten while the rest of its image downloads.

use std::{collections::HashMap, sync::Arc};

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use zot_macros::boxed;
use zot_oci::{Digest, Manifest};

use super::{
    saving::{keep_saving, save_last},
    space_change::SpaceChange,
    usage::QuotaCounters,
};
use crate::ContentStore;

/// The most blobs that wait for their manifest. That of a failed copy may never come.
const WAITING_MAX: usize = 10_000;

/// The space that copies of upstream images use. Clones share it.
#[derive(Debug, Clone)]
pub struct CacheSize {
    pub(crate) content: ContentStore,
    /// Copies may use any space without it.
    pub copies: Arc<ArcSwapOption<QuotaCounters>>,
    /// The sizes of the blobs that this process has copied, and that no manifest needs yet.
    waiting_blobs: Arc<Mutex<HashMap<Digest, u64>>>,
}

impl CacheSize {
    pub(crate) fn new(content: ContentStore, size: Option<u64>) -> Self {
        let copies = Arc::new(ArcSwapOption::from_pointee(size.map(QuotaCounters::of_copies)));
        Self { content, copies, waiting_blobs: Arc::default() }
    }

    /// Replaces the size, in all handles.
    #[boxed]
    pub async fn replace(&self, size: Option<u64>) {
        let replaced = self.copies.swap(size.map(QuotaCounters::of_copies).map(Arc::new));
        save_last(replaced, self.content.metadata.as_ref()).await;
    }

    /// Stores what is counted, as [`Quotas::keep_saving_usage`](super::Quotas::keep_saving_usage) does.
    #[boxed]
    pub async fn keep_saving_usage(&self) {
        keep_saving(self.copies.load_full(), self.content.metadata.as_ref()).await;
    }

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
    pub fn count_copied(&self, bytes: u64) {
        if bytes > 0
            && let Some(copies) = self.copies.load_full()
            && let Some((counter, _)) = copies.only()
        {
            copies.gather(counter, SpaceChange { added: bytes, removed: 0 });
        }
    }
}
