//! Tag history and deleted manifests: what users can restore until garbage collection removes the
//! content.

use std::{collections::HashSet, time::Duration};

use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use zot_contract::{
    CallContext, ManifestOrigin, ManifestPush, OriginalPush, PAST_TAGS_MAX, PastTag, RegistryError,
    Result, TagPush,
};
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName, Tag};
use zot_timing::milliseconds;

use super::writer::ManifestWriter;
use crate::{
    RETENTION,
    content::ContentStore,
    engine::uploads::detached,
    tables::{
        RetentionTable, TagHistoryTable,
        rows::{ManifestRow, PastTagRow, RetentionRow, TagRow},
    },
};

/// How long retention leaves a repository alone after a user has restored tags that it had removed.
pub const RESTORED_FOR: Duration = Duration::from_secs(72 * 60 * 60);

/// Tags that are to point to an earlier manifest again.
pub(super) struct TagRestore {
    digest: Digest,
    tags: Vec<TagPush>,
    pub(super) pushed_by: String,
    /// The push time that the tags keep. Without it, they count as pushed now.
    pub(super) original: Option<OriginalPush>,
    /// Whether retention had removed them. Its next run would do so again, unless a hold begins.
    pub(super) holds_retention: bool,
}

impl TagRestore {
    /// A restore that counts as a new push by the call's subject.
    pub(super) fn new(cx: &CallContext, digest: Digest, tags: Vec<TagPush>) -> Self {
        let pushed_by = cx.subject.name().to_owned();
        Self { digest, tags, pushed_by, original: None, holds_retention: false }
    }
}

pub(super) fn was_removed_by_retention(past: &PastTagRow) -> bool {
    past.was_deleted && past.replaced_by == RETENTION
}

/// The earlier values of the tags of a store.
#[derive(Debug, Clone)]
pub struct TagHistory {
    pub(crate) content: ContentStore,
    pub(crate) manifest_writer: ManifestWriter,
}

impl TagHistory {
    /// Notes that a user restores tags that retention had removed. Returns the time until which it
    /// leaves the repository alone, in milliseconds since the Unix epoch.
    #[boxed]
    pub(super) async fn note_restored(&self, name: &RepositoryName) -> crate::Result<u64> {
        let restored_unix_ms = self.content.wall.unix_ms();
        let restored = |known: Option<RetentionRow>| {
            Some(RetentionRow {
                restored_unix_ms,
                is_fault_confirmed: false,
                ..known.unwrap_or_default()
            })
        };
        self.content.metadata.update(RetentionTable::key(name), restored).await?;
        Ok(restored_unix_ms.saturating_add(milliseconds(RESTORED_FOR)))
    }

    /// Returns the earlier values of all tags of a repository, or of those after `after`: the
    /// oldest of each tag first, at most 1000.
    #[boxed]
    pub async fn past_tags(
        &self,
        repository: &RepositoryName,
        after: Option<(Tag, u64)>,
    ) -> crate::Result<Vec<PastTag>> {
        let rows = self
            .content
            .metadata
            .rows(TagHistoryTable::after(repository, after), PAST_TAGS_MAX)
            .page()
            .await?;
        let mut found = Vec::with_capacity(rows.len());
        for ((_, tag, replaced_unix_ms), row) in rows {
            let digest = row.tag.target()?;
            let PastTagRow {
                tag: TagRow { pushed_unix_ms, pushed_by, .. },
                replaced_by,
                was_deleted,
                ..
            } = row.value;
            found.push(PastTag {
                tag,
                digest,
                pushed_unix_ms,
                pushed_by,
                replaced_unix_ms,
                replaced_by,
                was_deleted,
            });
        }
        Ok(found)
    }

    /// Lists the earlier values of one tag, or of all, in result pages of [`Self::past_tags`].
    pub fn pages<'a>(
        &'a self,
        repository: &'a RepositoryName,
        tag: Option<&'a Tag>,
    ) -> BoxStream<'a, crate::Result<Vec<PastTag>>> {
        let start = tag.map(|tag| (tag.clone(), 0));
        let pages = stream::try_unfold(Some(start), move |next| async move {
            let Some(after) = next else { return Ok(None) };
            let mut page = self.past_tags(repository, after).await?;
            page.retain(|past| tag.is_none_or(|tag| past.tag == *tag));
            let last = page.last().filter(|_| page.len() == PAST_TAGS_MAX);
            let next = last.map(|last| Some((last.tag.clone(), last.replaced_unix_ms)));
            Ok(Some((page, next)))
        });
        pages.boxed()
    }

    /// Points a tag to a manifest that the repository has, or had until a client deleted it. The
    /// deleted images of an index come back with it.
    ///
    /// # Errors
    /// Fails if garbage collection has removed the manifest or one of its blobs.
    #[boxed]
    pub async fn restore_tag(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        tag: &Tag,
        digest: &Digest,
    ) -> Result<()> {
        self.restore(cx, repository, TagRestore::new(cx, *digest, vec![tag.clone().into()]))
            .await
            .map(drop)
    }

    /// Does the same with the last earlier value of the tag, unless `digest` names another manifest.
    /// Returns the manifest, and the end of the retention hold if that began; nothing if the tag has
    /// no earlier value.
    #[boxed]
    pub async fn restore_earlier(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        tag: &Tag,
        digest: Option<Digest>,
    ) -> Result<Option<(Digest, Option<u64>)>> {
        let last = self.content.tag_history(repository, tag).await?.pop();
        let earlier = last.as_ref().map(|last| last.tag.target()).transpose()?;
        let Some(digest) = digest.or(earlier) else { return Ok(None) };
        let mut restore = TagRestore::new(cx, digest, vec![tag.clone().into()]);
        restore.holds_retention = last.is_some_and(|last| was_removed_by_retention(&last));
        Ok(Some((digest, self.restore(cx, repository, restore).await?)))
    }

    /// Carries out every restore, whether of a client or of a command: they only differ in how they
    /// choose it. Returns the end of the retention hold, if that began.
    #[boxed]
    pub(super) async fn restore(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        restore: TagRestore,
    ) -> Result<Option<u64>> {
        let TagRestore { digest, tags, pushed_by, original, holds_retention } = restore;
        let mut images = self.restoring_pushes(repository, &digest, tags).await?;
        let own = images.pop().map(|push| ManifestPush { original, ..push });
        let held_until_unix_ms =
            if holds_retention { Some(self.note_restored(repository).await?) } else { None };
        let writer = self.manifest_writer.clone();
        let cx = cx.clone();
        let repository = repository.clone();
        detached(async move {
            // Only the last push completes the operation.
            let step = CallContext { operation: None, ..cx.clone() };
            for image in images {
                writer.push_manifest(&step, &repository, image, pushed_by.clone()).await?;
            }
            if let Some(push) = own {
                writer.push_manifest(&cx, &repository, push, pushed_by).await?;
            }
            Ok(held_until_unix_ms)
        })
        .await
    }

    /// Returns the pushes that restore a manifest with its deleted images. Its own is the last.
    #[boxed]
    async fn restoring_pushes(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        tags: Vec<TagPush>,
    ) -> Result<Vec<ManifestPush>> {
        let row = self.content.restorable_manifest(repository, digest).await?;
        let row = row.ok_or_else(|| RegistryError::ManifestUnknown {
            repository: repository.clone(),
            reference: (*digest).into(),
        })?;
        let mut pushes = vec![self.push_again(repository, digest, &row, tags).await?];
        let (mut looked_at, mut seen) = (0, HashSet::new());
        while let Some(push) = pushes.get(looked_at) {
            let children = push.parse()?.children;
            looked_at += 1;
            for child in children {
                // Nested indexes may list a manifest many times.
                if seen.insert(child.digest)
                    && self.content.manifest_row(repository, &child.digest).await?.is_none()
                    && let Some(row) =
                        self.content.deleted_manifest(repository, &child.digest).await?
                {
                    pushes
                        .push(self.push_again(repository, &child.digest, &row, Vec::new()).await?);
                }
            }
        }
        // An index comes after its images, so that its tag never leads to one that is missing.
        pushes.reverse();
        Ok(pushes)
    }

    /// Returns the push that stores a manifest of the repository again.
    async fn push_again(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        row: &ManifestRow,
        tags: Vec<TagPush>,
    ) -> crate::Result<ManifestPush> {
        let bytes = self.content.manifest_bytes(repository, digest, row).await?;
        Ok(ManifestPush {
            digest: *digest,
            tags,
            media_type: row.info(*digest)?.media_type,
            bytes,
            origin: ManifestOrigin::Registry,
            original: None,
        })
    }
}
