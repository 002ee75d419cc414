//! Cached images without a tag: those that clients pin by digest, and those whose tag has moved on.
//!
//! Garbage collection keeps such an image for a week after its last use, or until the cache is full
//! if it has a size. *Releasing* the image ends that, until a client uses it again: eviction and
//! retention release what they remove, and so does a client's deletion.

use std::{collections::HashSet, sync::Arc, time::Duration};

use zot_oci::{Digest, ManifestKind, ManifestReference, RepositoryName};

use super::ContentStore;
use crate::{
    Result,
    pulls::PullLog,
    quota::CacheSize,
    tables::rows::{ImageOrigin, ManifestRow},
};

/// How long a cached image without a tag stays after its last use, if the cache has no size.
const KEPT_FOR: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// The most manifests that are released with one image. Further ones expire or are evicted later.
const RELEASED_MAX: usize = 256;

/// How long the cache keeps a manifest that has no tag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CopyLifetime {
    /// Until this time, in milliseconds since the Unix epoch; zero if it is no used copy.
    Until(u64),
    /// Until it is evicted.
    WhileThereIsRoom,
}

/// The cached images of a store that have no tag.
#[derive(Debug, Clone)]
pub struct UntaggedCopies {
    pub(crate) content: ContentStore,
    pub(crate) cache_size: Arc<CacheSize>,
    pub(crate) pulls: Arc<PullLog>,
}

impl UntaggedCopies {
    /// Returns how long the cache keeps a manifest that has no tag.
    pub async fn copy_lifetime(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        row: &ManifestRow,
    ) -> Result<CopyLifetime> {
        if !is_copied_image(row) {
            return Ok(CopyLifetime::Until(0));
        }
        Ok(match self.pulls.last_use_since_release(repository, digest).await? {
            None => CopyLifetime::Until(0),
            Some(_) if self.cache_size.has_size_of_copies() => CopyLifetime::WhileThereIsRoom,
            Some(used) => CopyLifetime::Until(used.saturating_add(KEPT_FOR.as_secs() * 1000)),
        })
    }

    /// Releases the image of a tag or a digest that a client deletes, if it is a cached one.
    pub(crate) async fn release_deleted_copy(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<()> {
        let digest = match reference {
            ManifestReference::Digest(digest) => Some(*digest),
            ManifestReference::Tag(tag) => self.content.tagged_digest(repository, tag).await?,
        };
        let Some(digest) = digest else { return Ok(()) };
        self.release_copy(repository, &digest, self.content.wall.unix_ms()).await.map(drop)
    }

    /// Lets garbage collection remove a cached image and its platforms, unless they have a tag or a
    /// use after `until_unix_ms`. Returns whether it is a cached image.
    pub async fn release_copy(
        &self,
        repository: &RepositoryName,
        image: &Digest,
        until_unix_ms: u64,
    ) -> Result<bool> {
        let (mut released, mut left) = (HashSet::new(), vec![*image]);
        while let Some(digest) = left.pop().filter(|_| released.len() < RELEASED_MAX) {
            let row = self.content.manifest_row(repository, &digest).await?;
            let Some(row) = row.filter(is_copied_image) else { continue };
            if !released.insert(digest) {
                continue;
            }
            self.pulls.note_release(repository, &digest, until_unix_ms).await?;
            if ManifestKind::of(&row.info(digest)?.media_type) == Some(ManifestKind::Index) {
                left.extend(self.content.targets_of(repository, &digest, &row).await?);
            }
        }
        Ok(!released.is_empty())
    }

    /// Evicts a cached image without a tag, unless it has a use after `used_unix_ms`.
    pub async fn evict_copy(
        &self,
        repository: &RepositoryName,
        image: &Digest,
        used_unix_ms: u64,
    ) -> Result<()> {
        if self.release_copy(repository, image, used_unix_ms).await? {
            self.content
                .metadata
                .apply_each(Vec::from_iter(self.content.candidate(repository, image)))
                .await?;
        }
        Ok(())
    }
}

/// Whether a manifest comes from an upstream, and does not go with a subject.
fn is_copied_image(row: &ManifestRow) -> bool {
    row.provenance() == ImageOrigin::Copied && row.subject.is_none()
}
