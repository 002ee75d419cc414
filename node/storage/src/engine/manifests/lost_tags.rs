//! Restores all deleted tags of a repository, or those that retention has removed since a given
//! time.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicUsize, Ordering},
};

use futures::{StreamExt, stream};
use zot_contract::{CallContext, RegistryError, Result, TagPush, TagRule};
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName, Tag};

use super::history::{TagHistory, TagRestore};
use crate::{
    RETENTION,
    tables::{
        TagHistoryTable, TagTable,
        rows::{ImageOrigin, PastTagRow},
    },
};

/// Rows read at a time.
const PAGE: usize = 1000;

/// Manifests restored at a time, so that they share syncs of the disk, or responses of a remote
/// store.
const MANIFESTS_AT_A_TIME: usize = 32;

/// Tags of a manifest that are written in one step.
const TAGS_AT_A_TIME: usize = 4;

/// The result of restoring the tags of a repository.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct RestoredTags {
    /// Tags that are back.
    pub tags: usize,
    /// Tags that exist again already, and stay as they are.
    pub present: usize,
    /// Tags whose images garbage collection has removed.
    pub lost: usize,
    /// Tags that a quota, or a rule for annotations or immutable tags, does not allow any more. The
    /// log names them.
    pub refused: usize,
    /// The time until which retention leaves the repository alone, in milliseconds since the Unix
    /// epoch. Absent if it had removed none of these tags.
    pub held_until_unix_ms: Option<u64>,
}

/// Tags that pointed to one manifest when they were deleted.
#[derive(Debug, Default)]
struct LostTags {
    tags: Vec<Tag>,
    /// Whether retention has removed one of them.
    by_retention: bool,
}

/// Lost tags by manifest, and by whether they were copied from an upstream.
type LostByManifest = BTreeMap<(Digest, bool), LostTags>;

impl TagHistory {
    /// Points all deleted tags of a repository to their last manifests again, or only those that
    /// retention has removed since a time. Leaves tags alone that exist. Reports how many manifests
    /// are done, of how many.
    ///
    /// Retention then leaves the repository alone for a while, so that its next run does not remove
    /// them again.
    #[boxed]
    pub async fn restore_tags(
        &self,
        cx: &CallContext,
        name: &RepositoryName,
        removed_since_unix_ms: Option<u64>,
        on_progress: &(dyn Fn(usize, usize) + Send + Sync),
    ) -> Result<RestoredTags> {
        let (lost, present) = self.lost_tags(name, removed_since_unix_ms).await?;
        let mut restored = RestoredTags { present, ..RestoredTags::default() };
        if lost.values().any(|lost| lost.by_retention) {
            // First, because a run may begin meanwhile.
            restored.held_until_unix_ms = Some(self.note_restored(name).await?);
        }
        let (done, all) = (AtomicUsize::new(0), lost.len());
        let restoring = lost.into_iter().map(|((digest, is_copy), LostTags { tags, .. })| {
            let done = &done;
            // A copy from an upstream stays one, so that later copies may move it.
            let cx = CallContext { is_internal: is_copy, ..cx.clone() };
            async move {
                let restored = self.restore_lost(&cx, name, digest, &tags).await;
                on_progress(done.fetch_add(1, Ordering::Relaxed) + 1, all);
                restored
            }
        });
        let mut restoring = std::pin::pin!(
            stream::iter(restoring.collect::<Vec<_>>()).buffer_unordered(MANIFESTS_AT_A_TIME)
        );
        while let Some(some) = restoring.next().await {
            let RestoredTags { tags, present, lost, refused, .. } = some?;
            restored.tags += tags;
            restored.present += present;
            restored.lost += lost;
            restored.refused += refused;
        }
        Ok(restored)
    }

    /// Returns the deleted tags of a repository that do not exist, and the number of those that
    /// exist again.
    async fn lost_tags(
        &self,
        name: &RepositoryName,
        removed_since_unix_ms: Option<u64>,
    ) -> crate::Result<(LostByManifest, usize)> {
        let mut last = BTreeMap::<Tag, (u64, PastTagRow)>::new();
        let mut rows = self.content.metadata.rows(TagHistoryTable::after(name, None), PAGE);
        while let Some(((_, tag, until), past)) = rows.next().await? {
            // The last value of a tag comes last.
            last.insert(tag, (until, past.value));
        }
        last.retain(|_, (until, past)| {
            let is_wanted = removed_since_unix_ms
                .is_none_or(|since| past.replaced_by == RETENTION && *until >= since);
            past.was_deleted && is_wanted
        });
        let (mut lost, mut present) = (LostByManifest::new(), 0);
        let current = self
            .content
            .metadata
            .read_many(last.keys().map(|tag| TagTable::key(name, tag)))
            .await?;
        for ((tag, (_, past)), current) in last.into_iter().zip(current) {
            if current.is_some() {
                present += 1;
                continue;
            }
            let manifest = (past.tag.target()?, past.tag.provenance() == ImageOrigin::Copied);
            let tags = lost.entry(manifest).or_default();
            tags.tags.push(tag);
            tags.by_retention |= past.replaced_by == RETENTION;
        }
        Ok((lost, present))
    }

    /// Points tags to a manifest again, unless clients have pushed them meanwhile.
    async fn restore_lost(
        &self,
        cx: &CallContext,
        name: &RepositoryName,
        digest: Digest,
        tags: &[Tag],
    ) -> Result<RestoredTags> {
        let mut restored = RestoredTags::default();
        let mut left: Vec<&[Tag]> = tags.chunks(TAGS_AT_A_TIME).collect();
        while let Some(some) = left.pop() {
            let pushes =
                some.iter().map(|tag| TagPush { tag: tag.clone(), rule: TagRule::New }).collect();
            match self.restore(cx, name, TagRestore::new(cx, digest, pushes)).await {
                Ok(_) => restored.tags += some.len(),
                // One of them exists, or is immutable. The others come one at a time.
                Err(RegistryError::TagExists { .. } | RegistryError::TagImmutable { .. })
                    if some.len() > 1 =>
                {
                    left.extend(some.chunks(1))
                }
                Err(RegistryError::TagExists { .. }) => restored.present += 1,
                Err(
                    RegistryError::ManifestUnknown { .. }
                    | RegistryError::ManifestBlobUnknown { .. }
                    | RegistryError::BlobUnknown { .. },
                ) => {
                    restored.lost += some.len();
                }
                Err(
                    error @ (RegistryError::AnnotationsMissing { .. }
                    | RegistryError::TagImmutable { .. }
                    | RegistryError::QuotaExceeded { .. }),
                ) => {
                    tracing::warn!(repository = %name, tags = ?some, %digest, %error, "could not restore tags");
                    restored.refused += some.len();
                }
                Err(error) => return Err(error),
            }
        }
        Ok(restored)
    }
}
