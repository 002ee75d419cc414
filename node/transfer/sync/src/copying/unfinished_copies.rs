//! Tracks what a sync could not finish, so that the next one catches up, and what it need not fetch
//! again.

use std::{
    num::NonZeroUsize,
    time::{Duration, SystemTime},
};

use lru::LruCache;
use parking_lot::Mutex;
use zot_oci::{Digest, RepositoryName, Tag};
use zot_timing::ExpiringCache;

/// The most tags, and the most indexes, that are remembered between two copies.
const UNFINISHED_MAX: NonZeroUsize = NonZeroUsize::new(16_384).unwrap();

/// How long the parts of an image that the upstream did not have are not asked for again. A
/// cache may lack them only for a while.
const SPARSE_FOR: Duration = Duration::from_secs(6 * 60 * 60);

/// Images that a later copy has to examine again.
#[derive(Debug)]
pub(super) struct UnfinishedCopies {
    /// Tags whose last copy failed or was interrupted, each with the last time at which the image
    /// had all its referrers here.
    tags: Mutex<LruCache<(RepositoryName, Tag), SystemTime>>,
    /// Images with manifests or optional blobs that the upstream did not have.
    sparse: Mutex<ExpiringCache<Digest, ()>>,
    /// Indexes of referrers, which are not copied.
    lists_of_referrers: Mutex<LruCache<Digest, ()>>,
}

impl Default for UnfinishedCopies {
    fn default() -> Self {
        Self {
            tags: Mutex::new(LruCache::new(UNFINISHED_MAX)),
            sparse: Mutex::new(ExpiringCache::new(UNFINISHED_MAX.get())),
            lists_of_referrers: Mutex::new(LruCache::new(UNFINISHED_MAX)),
        }
    }
}

impl UnfinishedCopies {
    /// Remembers a tag until [`Self::end`]. Returns the time since which referrers may be missing:
    /// `checked_at`, or an earlier one if the copy before did not end.
    pub(super) fn begin(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
        checked_at: SystemTime,
    ) -> SystemTime {
        let mut tags = self.tags.lock();
        let key = (repository.clone(), tag.clone());
        let since = tags.peek(&key).map_or(checked_at, |before| checked_at.min(*before));
        tags.put(key, since);
        since
    }

    /// Forgets a tag whose image was copied with everything that belongs to it, or is not copied.
    pub(super) fn end(&self, repository: &RepositoryName, tag: &Tag) {
        self.tags.lock().pop(&(repository.clone(), tag.clone()));
    }

    /// Remembers an image with manifests or optional blobs that the upstream does not have.
    pub(super) fn note_sparse(&self, index: Digest) {
        self.sparse.lock().insert(index, (), SPARSE_FOR);
    }

    /// Returns whether the upstream lately lacked parts of an image.
    pub(super) fn is_sparse(&self, index: &Digest) -> bool {
        self.sparse.lock().get(index).is_some()
    }

    /// Remembers an index of referrers.
    pub(super) fn note_list_of_referrers(&self, index: Digest) {
        self.lists_of_referrers.lock().put(index, ());
    }

    /// Returns whether a manifest is known to be an index of referrers.
    pub(super) fn lists_referrers(&self, manifest: &Digest) -> bool {
        self.lists_of_referrers.lock().get(manifest).is_some()
    }
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    #[test]
    fn referrers_are_missing_since_the_last_copy_that_ended() {
        let (unfinished, repository, tag) =
            (UnfinishedCopies::default(), "app".parse().unwrap(), "v1".parse().unwrap());
        let [first, second, third] =
            [1, 2, 3].map(|day| UNIX_EPOCH + Duration::from_secs(day * 86_400));
        let begin = |checked_at| unfinished.begin(&repository, &tag, checked_at);
        assert_eq!([begin(first), begin(second)], [first, first]);
        unfinished.end(&repository, &tag);
        assert_eq!(
            [begin(third), begin(UNIX_EPOCH), begin(third)],
            [third, UNIX_EPOCH, UNIX_EPOCH]
        );
    }
    #[tokio::test(start_paused = true)]
    async fn an_index_is_looked_at_again_after_a_while() {
        let (unfinished, index) = (UnfinishedCopies::default(), Digest::sha256(b"an index"));
        unfinished.note_sparse(index);
        assert!(unfinished.is_sparse(&index));
        tokio::time::sleep(SPARSE_FOR).await;
        assert!(!unfinished.is_sparse(&index));
    }
}
