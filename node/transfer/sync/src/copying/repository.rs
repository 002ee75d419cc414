//! Copies one repository: the images of its tags, several at a time.

use std::{
    collections::{HashMap, HashSet},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use zot_contract::{CallContext, PageRequest, RegistryError, list_pages};
use zot_oci::{Digest, RepositoryName, Tag};

use super::{
    CopyCounts, CopyOutcome, CopyProgress, IMAGES_AT_ONCE, OnCopyProgress, RegistryCopier,
    image::{ImageCopies, TagCopyOutcome},
    platforms::PlatformFilter,
};
use crate::{
    failure::UpstreamFailure, images::signed::attached_tags, upstream::UpstreamRepository,
};

/// The tags here that are read at a time.
const TAGS_AT_ONCE: usize = 1000;

/// Which tags of a repository are copied.
#[derive(Clone, Copy)]
pub(super) enum TagSelection<'a> {
    /// Those that meet the conditions of the configuration.
    Scheduled { rule: usize, checked_at: SystemTime },
    /// All, or this one.
    Requested(Option<&'a Tag>),
}

impl RegistryCopier {
    pub(super) async fn copy_repository(
        &self,
        repository: &RepositoryName,
        source: UpstreamRepository,
        wanted: TagSelection<'_>,
        on_progress: OnCopyProgress<'_>,
    ) -> CopyOutcome {
        let begun = SystemTime::now();
        let listed = match wanted {
            _ if self.images.would_expose(&source, repository) => {
                Err(UpstreamFailure::unavailable(
                    "its images would not be private below the `destination` of another upstream: give this one a `destination` too",
                ))
            }
            _ if !self.images.downloads.room.is_there() => {
                Err(UpstreamFailure::unavailable("images cannot be stored at the moment"))
            }
            TagSelection::Requested(Some(tag)) if self.copies_attached_tags => {
                attached_tags(&source, tag).await
            }
            TagSelection::Requested(Some(_)) => Ok(Vec::new()),
            TagSelection::Requested(None) | TagSelection::Scheduled { .. } => {
                source.remote.tags().await.map_err(Into::into)
            }
        };
        let tags =
            match listed {
                Ok(tags) => tags,
                Err(failure) => {
                    return CopyOutcome::failed(failure.into_error(|| {
                        RegistryError::NameUnknown { repository: repository.clone() }
                    }));
                }
            };
        let (attached, tags): (Vec<Tag>, Vec<Tag>) =
            tags.into_iter().partition(has_ending_of_cosign);
        let (tags, checked_at, platforms, is_scheduled) = match wanted {
            TagSelection::Scheduled { rule, checked_at } => {
                let admits =
                    |tag: &Tag| self.filters.get(rule).is_none_or(|filter| filter.admits(tag));
                let platforms = self.platforms.get(rule).cloned().unwrap_or_default();
                (tags.into_iter().filter(admits).collect(), checked_at, platforms, true)
            }
            TagSelection::Requested(None) => (tags, UNIX_EPOCH, PlatformFilter::default(), false),
            TagSelection::Requested(Some(tag)) => {
                (vec![tag.clone()], UNIX_EPOCH, PlatformFilter::default(), false)
            }
        };
        // A copy on request looks for all referrers anyway.
        let arrivals = if is_scheduled { self.arrivals(repository).await } else { HashMap::new() };
        let copies = ImageCopies {
            images: &self.images,
            repository,
            sources: Arc::new([source.clone()]),
            source: &source,
            attached: if self.copies_attached_tags { by_subject(attached) } else { HashMap::new() },
            checked_at,
            arrivals,
            platforms,
            seen: Mutex::new(HashSet::new()),
            is_scheduled,
            unfinished: &self.unfinished,
            bytes: AtomicU64::new(0),
        };
        let (copied, failure) = self.copy_tags(&copies, &tags, on_progress).await;
        CopyOutcome { copied, failure, checked_at: Some(begun) }
    }

    /// Returns when each tag of a repository was pointed to its image here. Tags that cannot be
    /// read are left out, and count as old.
    async fn arrivals(&self, repository: &RepositoryName) -> HashMap<Tag, SystemTime> {
        let mut pages = list_pages(PageRequest::first(TAGS_AT_ONCE), |page| async move {
            self.images.registry.list_images(&CallContext::internal(), repository, &page).await
        });
        let mut all = HashMap::new();
        while let Some(Ok(images)) = pages.next().await {
            let known = images.into_iter().filter(|image| image.pushed_unix_ms > 0);
            all.extend(known.map(|image| {
                (image.tag, UNIX_EPOCH + Duration::from_millis(image.pushed_unix_ms))
            }));
        }
        all
    }

    /// Copies the images of these tags. One that fails does not hold up the others. Returns the
    /// first failure.
    async fn copy_tags(
        &self,
        copies: &ImageCopies<'_>,
        tags: &[Tag],
        on_progress: OnCopyProgress<'_>,
    ) -> (CopyCounts, Option<RegistryError>) {
        let mut copied = CopyCounts::default();
        let mut failure = None;
        let progress = |done| CopyProgress {
            repository: copies.repository,
            done,
            all: tags.len() as u64,
            bytes: copies.bytes.load(Ordering::Relaxed),
        };
        on_progress(progress(0));
        let all = (0..tags.len()).map(|number| self.copy_in_turn(copies, &tags[number]));
        let mut all = stream::iter(all).buffer_unordered(IMAGES_AT_ONCE as usize);
        let mut done = 0;
        while let Some(outcome) = all.next().await {
            done += 1;
            match outcome {
                Ok(TagCopyOutcome::Copied) => copied.images += 1,
                Ok(TagCopyOutcome::Unchanged | TagCopyOutcome::Postponed) => copied.unchanged += 1,
                Ok(TagCopyOutcome::Unsigned) => copied.unsigned += 1,
                Ok(TagCopyOutcome::Pushed) => copied.pushed += 1,
                Ok(TagCopyOutcome::Absent) => copied.absent += 1,
                Ok(TagCopyOutcome::Waiting) => copied.waiting += 1,
                Ok(TagCopyOutcome::ListsReferrers) => {}
                Err(error) => failure = failure.or(Some(error)),
            }
            on_progress(progress(done));
        }
        copied.bytes = copies.bytes.load(Ordering::Relaxed);
        (copied, failure)
    }

    async fn copy_in_turn(
        &self,
        copies: &ImageCopies<'_>,
        tag: &Tag,
    ) -> Result<TagCopyOutcome, RegistryError> {
        let _turn = self.turns.acquire().await;
        copies.copy(tag).await
    }
}

/// Whether cosign gives such tags to signatures, attestations and SBOMs. They are copied with the
/// image that they name. Without an ending, the tag may be that of any image.
fn has_ending_of_cosign(tag: &Tag) -> bool {
    tag.digest_in_name().is_some() && tag.as_str().contains('.')
}

/// The tags of cosign, by the image that they name.
fn by_subject(tags: Vec<Tag>) -> HashMap<Digest, Vec<Tag>> {
    let mut all: HashMap<Digest, Vec<Tag>> = HashMap::new();
    for tag in tags {
        if let Some(subject) = tag.digest_in_name() {
            all.entry(subject).or_default().push(tag);
        }
    }
    all
}
