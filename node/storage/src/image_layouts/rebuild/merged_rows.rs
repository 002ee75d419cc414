//! Writes the changes that a merge adopts from an image layout to the rows, unless clients changed
//! the same content meanwhile.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::ready,
    time::SystemTime,
};

use futures::{Stream, StreamExt, TryStreamExt, stream};
use zot_contract::CallContext;
use zot_oci::{Digest, Manifest, RepositoryName, Tag, media_types};
use zot_ports::{
    blobs::BlobStore,
    metadata::{ConflictRetries, RowChange},
};
use zot_timing::unix_ms;

use super::{
    LayoutImporter, RebuildResult, RebuildWriter,
    merge::{LayoutMergePlan, LayoutMergeResult, RecordedContent},
    repository::RepositoryRebuild,
};
use crate::{
    Result,
    changes::{ChangeOrigin, TagError, TagPlanner, TagTarget},
    tables::{ManifestTable, TagTable, projection_mark, rows::TagRow},
};

/// Tags written at a time: concurrent commits share one sync to disk.
const WRITES_AT_A_TIME: usize = 32;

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
        let LayoutMergePlan { manifests, tags, deleted, unshown, past } = plan;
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
        let tags = sum(set.buffer_unordered(WRITES_AT_A_TIME)).await?;
        let gone: BTreeSet<Digest> = unshown.iter().copied().collect();
        let deleted = stream::iter(deleted).map(|tag| self.delete_tag(name, tag, held, &gone));
        let deleted_tags = sum(deleted.buffer_unordered(WRITES_AT_A_TIME)).await?;
        let now = unix_ms(SystemTime::now());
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
    /// Returns how many it changed.
    async fn set_tags(
        &self,
        name: &RepositoryName,
        digest: Digest,
        tags: Vec<Tag>,
        held: &RecordedContent,
    ) -> Result<usize> {
        let mut set = 0;
        for tag in tags {
            set += usize::from(self.set_tag(name, tag, digest, held).await?);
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
    ) -> Result<bool> {
        let cx = CallContext::internal();
        let mut attempts = ConflictRetries::default();
        // Another change of the manifest, such as a further tag, is no reason to lose this one.
        loop {
            let Some(manifest) =
                self.content.metadata.read(ManifestTable::key(name, &digest)).await?
            else {
                return Ok(false);
            };
            let current = self.content.metadata.read(TagTable::key(name, &tag)).await?;
            if current.as_ref().map(|row| row.version)
                != held.tags.get(&tag).map(|(_, version)| *version)
            {
                return Ok(false);
            }
            let row = TagRow {
                digest: (&digest).into(),
                pushed_unix_ms: manifest.pushed_unix_ms,
                ..TagRow::default()
            };
            let target =
                TagTarget { digest, media_type: &manifest.media_type, manifest: None, row };
            let planned = self.planner(&cx, name).set(&tag, current, &target).await;
            let Some(mut changes) = self.unless_immutable(name, planned).await? else {
                return Ok(false);
            };
            // As with a push, a new version of the manifest's row makes a concurrent deletion of
            // the manifest fail.
            changes.extend([manifest.replace(&manifest), projection_mark(name, &digest)]);
            if self.content.metadata.apply(changes).await? {
                return Ok(true);
            }
            attempts.again().await?;
        }
    }

    /// Deletes a tag, unless a client changed it meanwhile. Returns the number of deleted tags.
    /// `gone` are the manifests that the index lacks.
    async fn delete_tag(
        &self,
        name: &RepositoryName,
        tag: Tag,
        held: &RecordedContent,
        gone: &BTreeSet<Digest>,
    ) -> Result<usize> {
        let Some((digest, version)) = held.tags.get(&tag) else { return Ok(0) };
        if self.is_garbage_to_zot(name, digest, gone.contains(digest)).await? {
            return Ok(0);
        }
        let row = self.content.metadata.read(TagTable::key(name, &tag)).await?;
        let Some(row) = row.filter(|row| row.version == *version) else { return Ok(0) };
        let cx = CallContext::internal();
        let planned = self.planner(&cx, name).untag(&tag, row).await;
        let Some(changes) = self.unless_immutable(name, planned).await? else { return Ok(0) };
        Ok(usize::from(self.content.metadata.apply(changes).await?))
    }

    fn planner<'a>(&'a self, cx: &'a CallContext, name: &'a RepositoryName) -> TagPlanner<'a> {
        TagPlanner::new(&self.immutable_tags, None, cx, name, ChangeOrigin::Layout)
    }

    /// Returns the rows of a tag change. If the tag is immutable, has the projector correct the layout instead.
    async fn unless_immutable(
        &self,
        name: &RepositoryName,
        planned: std::result::Result<Vec<RowChange>, TagError>,
    ) -> Result<Option<Vec<RowChange>>> {
        match planned {
            Ok(changes) => Ok(Some(changes)),
            Err(TagError::Immutable { tag, digest, .. }) => {
                tracing::warn!(repository = %name, %tag, %digest, "ignored the change of an immutable tag in an image layout. Check what else writes to the storage");
                self.mark(name, &[digest]).await.map(|()| None)
            }
            Err(TagError::Store(error)) => Err(error),
        }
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

async fn sum(counts: impl Stream<Item = Result<usize>>) -> Result<usize> {
    counts.try_fold(0, |sum, count| ready(Ok(sum + count))).await
}
