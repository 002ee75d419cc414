//! Writes the changes that a merge adopts from an image layout to the rows, unless clients changed
//! the same content meanwhile.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::SystemTime,
};

use futures::{StreamExt, TryStreamExt, stream};
use zot_contract::CallContext;
use zot_oci::{Digest, Manifest, RepositoryName, Tag, media_types};
use zot_ports::{
    blobs::BlobStore,
    metadata::{CommitOutcome, ConflictRetries, Transaction},
};
use zot_timing::unix_ms;

use super::{
    LayoutImporter, RebuildResult, RebuildWriter,
    merge::{LayoutMergePlan, LayoutMergeResult, RecordedContent},
    past_value::PastValue,
    repository::RepositoryRebuild,
};
use crate::{
    Result,
    changes::{ChangeOrigin, TagError, TagPlanner, TagTarget},
    tables::{ManifestTable, TagTable, projection_mark, rows::TagRow},
};

/// Tags written at a time: concurrent commits share one sync to disk.
const WRITES_AT_A_TIME: usize = 32;

/// The outcome of a tag's change in a layout.
enum TagImport {
    Changed,
    /// A client has changed the tag or its manifest meanwhile, or it is no deletion by a user.
    Skipped,
    /// The tag can only point to `kept`. The layout points it to `refused`, or lacks it.
    Refused {
        tag: Tag,
        kept: Digest,
        refused: Option<Digest>,
    },
}

impl TagImport {
    /// Returns the refusal in an error, and fails with any other error.
    fn refusal(error: TagError, refused: Option<Digest>) -> Result<Self> {
        match error {
            TagError::Immutable { tag, digest, .. } => {
                Ok(Self::Refused { tag, kept: digest, refused })
            }
            TagError::Store(error) => Err(error),
        }
    }
}

impl LayoutImporter {
    /// Applies a plan. `blobs` is the store with the bytes, if the rows are older than the layout.
    pub(super) async fn apply(
        &self,
        name: &RepositoryName,
        plan: LayoutMergePlan,
        held: &RecordedContent,
        unusable: usize,
        blobs: Option<&dyn BlobStore>,
    ) -> Result<LayoutMergeResult> {
        let LayoutMergePlan { manifests, tags, deleted, mut unshown, mut past } = plan;
        if !tags.is_empty() || !deleted.is_empty() {
            // Fails before the first write: a later merge would not move tags to manifests that the rows have.
            self.immutable_tags.refresh_tag_rules(false).await?;
        }
        let mut rows = RebuildWriter::new(self.content.metadata.as_ref(), None);
        let repository = RepositoryRebuild::new(
            self.layouts.as_ref(),
            name.clone(),
            self.content.dedupe,
            &mut rows,
        );
        let RebuildResult { manifests, blobs, damaged, .. } =
            repository.add(manifests, unusable, &held.manifests, blobs).await?;
        let mut tags_of: BTreeMap<Digest, Vec<Tag>> = BTreeMap::new();
        tags.into_iter().for_each(|(tag, digest)| tags_of.entry(digest).or_default().push(tag));
        let set =
            stream::iter(tags_of).map(|(digest, tags)| self.set_tags(name, digest, tags, held));
        let set: Vec<TagImport> = set.buffer_unordered(WRITES_AT_A_TIME).try_concat().await?;
        let gone: BTreeSet<Digest> = unshown.iter().copied().collect();
        let deleted = stream::iter(deleted).map(|tag| self.delete_tag(name, tag, held, &gone));
        let deleted: Vec<TagImport> =
            deleted.buffer_unordered(WRITES_AT_A_TIME).try_collect().await?;
        let [tags, deleted_tags] = [&set, &deleted]
            .map(|imports| imports.iter().filter(|it| matches!(it, TagImport::Changed)).count());
        let now = unix_ms(SystemTime::now());
        for import in set.into_iter().chain(deleted) {
            let TagImport::Refused { tag, kept, refused } = import else { continue };
            tracing::warn!(
                repository = %name, %tag, digest = %kept, refused = refused.map(tracing::field::display),
                "ignored the change of an immutable tag in an image layout; the tag history has a refused image. Check what else writes to the storage"
            );
            // The marks have the projector correct the layout, and keep merges from trying again until then.
            unshown.extend([kept].into_iter().chain(refused));
            if let Some(digest) = refused {
                // A client may have pushed it before the rule existed, if the rows are a backup.
                past.retain(|value| value.tag != tag);
                past.push(PastValue { tag, digest, pushed_unix_ms: now });
            }
        }
        unshown.sort_unstable();
        unshown.dedup();
        self.content
            .metadata
            .apply_each(past.iter().map(|value| value.remember(name, now)).collect())
            .await?;
        self.mark(name, &unshown).await?;
        Ok(LayoutMergeResult {
            manifests,
            tags,
            deleted_tags,
            blobs,
            damaged,
            marked: !unshown.is_empty(),
        })
    }

    /// Points tags to a manifest, one after the other, because each changes the manifest's row.
    async fn set_tags(
        &self,
        name: &RepositoryName,
        digest: Digest,
        tags: Vec<Tag>,
        held: &RecordedContent,
    ) -> Result<Vec<TagImport>> {
        let mut set = Vec::new();
        for tag in tags {
            set.push(self.set_tag(name, tag, digest, held).await?);
        }
        Ok(set)
    }

    /// Points a tag to a manifest, unless a client changed the tag or deleted the manifest
    /// meanwhile.
    async fn set_tag(
        &self,
        name: &RepositoryName,
        tag: Tag,
        digest: Digest,
        held: &RecordedContent,
    ) -> Result<TagImport> {
        let cx = CallContext::internal();
        let mut attempts = ConflictRetries::default();
        // Another change of the manifest, such as a further tag, is no reason to lose this one.
        loop {
            let Some(manifest) =
                self.content.metadata.read(ManifestTable::key(name, &digest)).await?
            else {
                return Ok(TagImport::Skipped);
            };
            let current = self.content.metadata.read(TagTable::key(name, &tag)).await?;
            if current.as_ref().map(|row| row.version)
                != held.tags.get(&tag).map(|(_, version)| *version)
            {
                return Ok(TagImport::Skipped);
            }
            let row = TagRow {
                digest: (&digest).into(),
                pushed_unix_ms: manifest.pushed_unix_ms,
                ..TagRow::default()
            };
            let target =
                TagTarget { digest, media_type: &manifest.media_type, manifest: None, row };
            let mut planner = self.planner(&cx, name);
            let mut changes = match planner.set(&tag, current, &target).await {
                Ok(changes) => changes,
                Err(error) => return TagImport::refusal(error, Some(digest)),
            };
            // As with a push, a new version of the manifest's row makes a concurrent deletion of
            // the manifest fail.
            changes.extend([manifest.replace(&manifest), projection_mark(name, &digest)]);
            if planner.commit(Transaction::of(changes)).await? == CommitOutcome::Committed {
                return Ok(TagImport::Changed);
            }
            attempts.again().await?;
        }
    }

    /// Deletes a tag, unless a client changed it meanwhile. `gone` are the manifests that the index lacks.
    async fn delete_tag(
        &self,
        name: &RepositoryName,
        tag: Tag,
        held: &RecordedContent,
        gone: &BTreeSet<Digest>,
    ) -> Result<TagImport> {
        let Some((digest, version)) = held.tags.get(&tag) else { return Ok(TagImport::Skipped) };
        if self.is_garbage_to_zot(name, digest, gone.contains(digest)).await? {
            return Ok(TagImport::Skipped);
        }
        let cx = CallContext::internal();
        let mut attempts = ConflictRetries::default();
        loop {
            let row = self.content.metadata.read(TagTable::key(name, &tag)).await?;
            let Some(row) = row.filter(|row| row.version == *version) else {
                return Ok(TagImport::Skipped);
            };
            let mut planner = self.planner(&cx, name);
            let changes = match planner.untag(&tag, row).await {
                Ok(changes) => changes,
                Err(error) => return TagImport::refusal(error, None),
            };
            if planner.commit(Transaction::of(changes)).await? == CommitOutcome::Committed {
                return Ok(TagImport::Changed);
            }
            attempts.again().await?;
        }
    }

    fn planner<'a>(&'a self, cx: &'a CallContext, name: &'a RepositoryName) -> TagPlanner<'a> {
        TagPlanner::new(&self.immutable_tags, None, cx, name, ChangeOrigin::Layout)
    }

    /// Whether zot's garbage collection may have dropped the tag of a manifest by itself, which is
    /// not a deletion by a user. It drops indexes if the repository has none of their entries.
    /// Releases before 2.1.2 also remove every image in Docker's formats.
    async fn is_garbage_to_zot(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        is_gone: bool,
    ) -> Result<bool> {
        let Some(row) = self.content.manifest_row(name, digest).await? else { return Ok(false) };
        let media_type = row.info(*digest)?.media_type;
        if is_gone
            && [media_types::DOCKER_MANIFEST, media_types::DOCKER_MANIFEST_LIST]
                .contains(&media_type)
        {
            return Ok(true);
        }
        // An index that is too large for its row has many entries, so some of them exist.
        let Ok(manifest) = Manifest::parse_served(&media_type, &row.inline) else {
            return Ok(false);
        };
        let entries: Vec<Digest> = manifest.children.iter().map(|child| child.digest).collect();
        Ok(!entries.is_empty()
            && RebuildWriter::new(self.content.metadata.as_ref(), None)
                .known(name, &entries)
                .await?
                .is_empty())
    }

    /// Marks manifests or blobs, so that the projector adds them to the layout again.
    pub(crate) async fn mark(&self, name: &RepositoryName, manifests: &[Digest]) -> Result<()> {
        self.content
            .metadata
            .apply_each(manifests.iter().map(|digest| projection_mark(name, digest)).collect())
            .await
    }
}
