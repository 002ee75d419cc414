//! Writes the changes that a merge adopts from an image layout to the rows, unless clients changed
//! the same content meanwhile.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::ready,
    time::SystemTime,
};

use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use prost::Message;
use zot_oci::{Digest, Manifest, RepositoryName, Tag, media_types};
use zot_timing::unix_ms;

use super::{
    LayoutImporter, RebuildResult, RebuildWriter,
    merge::{LayoutMergePlan, LayoutMergeResult, RecordedContent},
    repository::RepositoryRebuild,
};
use crate::{
    Result,
    attempts::ConflictRetries,
    blobs::BlobStore,
    metadata::{
        CommitOutcome, RowCondition, RowKey, Transaction,
        rows::{ManifestRow, TagRow},
    },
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
        let mut rows = RebuildWriter::new(self.metadata.as_ref(), None);
        let repository =
            RepositoryRebuild::new(self.layouts.as_ref(), name.clone(), self.dedupe, &mut rows);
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
        for some in past.chunks(self.metadata.changes_max().min(1000)) {
            let mut transaction = Transaction::new();
            some.iter().for_each(|value| value.remember(&mut transaction, name, now));
            self.metadata.commit(transaction).await?;
        }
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
        let (key, tag_key) =
            (RowKey::Manifest(name.clone(), digest), RowKey::Tag(name.clone(), tag.clone()));
        let expect = held
            .tags
            .get(&tag)
            .map_or(RowCondition::Absent, |(_, version)| RowCondition::Version(*version));
        let mut attempts = ConflictRetries::default();
        loop {
            let Some(row) = self.metadata.get(&key).await? else { return Ok(false) };
            let pushed_unix_ms = row.read::<ManifestRow>(&key)?.pushed_unix_ms;
            let value = TagRow { digest: (&digest).into(), pushed_unix_ms, ..TagRow::default() }
                .encode_to_vec();
            let mut transaction = Transaction::new();
            // As with a push, a new version of the manifest's row makes a concurrent deletion of
            // the manifest fail.
            transaction.put(key.clone(), RowCondition::Version(row.version), row.value);
            transaction.put(tag_key.clone(), expect, value);
            transaction.put(
                RowKey::Unprojected(name.clone(), digest),
                RowCondition::Anything,
                Bytes::new(),
            );
            if self.metadata.commit(transaction).await? == CommitOutcome::Committed {
                return Ok(true);
            }
            // Another change of the manifest, such as a further tag, is no reason to lose this one.
            if !expect.holds(self.metadata.get(&tag_key).await?.map(|row| row.version)) {
                return Ok(false);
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
        let mut transaction = Transaction::new();
        transaction.delete(RowKey::Tag(name.clone(), tag), RowCondition::Version(*version));
        transaction.put(
            RowKey::Unprojected(name.clone(), *digest),
            RowCondition::Anything,
            Bytes::new(),
        );
        Ok(usize::from(self.metadata.commit(transaction).await? == CommitOutcome::Committed))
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
        let key = RowKey::Manifest(name.clone(), *digest);
        let Some(row) = self.metadata.get(&key).await? else { return Ok(false) };
        let row: ManifestRow = row.read(&key)?;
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
            && RebuildWriter::new(self.metadata.as_ref(), None)
                .known(name, &entries)
                .await?
                .is_empty())
    }

    /// Marks manifests or blobs, so that the projector adds them to the layout again.
    pub(crate) async fn mark(&self, name: &RepositoryName, manifests: &[Digest]) -> Result<()> {
        for some in manifests.chunks(self.metadata.changes_max().min(1000)) {
            let mut transaction = Transaction::new();
            some.iter().for_each(|digest| {
                transaction.put(
                    RowKey::Unprojected(name.clone(), *digest),
                    RowCondition::Anything,
                    Bytes::new(),
                )
            });
            self.metadata.commit(transaction).await?;
        }
        Ok(())
    }
}

async fn sum(counts: impl Stream<Item = Result<usize>>) -> Result<usize> {
    counts.try_fold(0, |sum, count| ready(Ok(sum + count))).await
}
