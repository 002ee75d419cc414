//! Writes the rows of adopted images, many in each transaction.
//!
//! The store may be in use. Blobs come first and are renewed, as for a push. Every write is
//! conditional, and after a conflict the batch is read and decided again.

use std::collections::HashSet;

use bytes::Bytes;
use zot_contract::CallContext;
use zot_graph::{FindingKind, MigrationReport};
use zot_oci::RepositoryName;
use zot_ports::{
    BlobKey, Result,
    distribution::{DistributionTree, data_path},
    metadata::{
        CommitOutcome, ConflictRetries, INLINE_BYTES_MAX, RawValue, RowChange, RowCondition,
        RowKey, RowSet, Table, TableRow, Transaction,
    },
};
use zot_storage::{
    CacheSize, ContentStore, ManifestWriter,
    changes::{ChangeOrigin, PushRows, TagError, TagPlanner, TagTarget, packed},
    content::uncondemned,
    tables::{
        BlobTable, DeletedManifestTable, HolderTable, LinkTable, ManifestTable,
        ProjectionMarkTable, RepositoryTable, TagTable,
        rows::{
            BlobRow, BytesLocation, ImageArrival, ImageOrigin, LinkRow, ManifestRow, RepositoryRow,
            TagRow,
        },
    },
};

use super::images::{TreeBlob, TreeImage, WantedTag};

/// The value of the projection marks that an adoption writes. All others are empty.
pub(super) const ADOPTION_MARK: &[u8] = b"adopted";

/// The most rows in one transaction, and in one read.
const ROWS_AT_A_TIME: usize = 4000;

/// Writes the images of one repository.
pub(super) struct AdoptionWriter<'a> {
    pub(super) content: &'a ContentStore,
    pub(super) cache_size: &'a CacheSize,
    pub(super) manifest_writer: ManifestWriter,
    pub(super) tree: &'a dyn DistributionTree,
    pub(super) name: &'a RepositoryName,
    pub(super) origin: ImageOrigin,
    /// Whether manifests stay without a tag.
    pub(super) pins: bool,
}

/// Changes that are committed together, and what they add.
#[derive(Default)]
struct ChangeGroup {
    changes: Vec<RowChange>,
    added: MigrationReport,
    /// The size of bytes that the store did not have.
    new_bytes: u64,
}

impl AdoptionWriter<'_> {
    pub(super) async fn write(
        &self,
        images: &[TreeImage],
        blobs: &[TreeBlob],
        report: &mut MigrationReport,
    ) -> Result<()> {
        let mut names = Vec::new();
        for blob in blobs {
            names.extend(self.content.storing(&blob.digest).await);
        }
        let files: Vec<_> = blobs
            .iter()
            .map(|it| (data_path(&it.stored_as), BlobKey::shared(&it.digest)))
            .collect();
        let places = self.tree.keep(files).await?;
        let mut attempts = ConflictRetries::default();
        while !self.commit(self.blob_changes(blobs, &places, true).await?, None, report).await? {
            attempts.again().await?;
        }
        self.create_repository().await?;
        while !self.write_manifests(images, report).await? {
            attempts.again().await?;
        }
        // Garbage collection may have removed a blob before it saw the new link.
        while !self.commit(self.blob_changes(blobs, &places, false).await?, None, report).await? {
            attempts.again().await?;
        }
        drop(names);
        Ok(())
    }

    async fn create_repository(&self) -> Result<()> {
        let row = RepositoryRow { created_unix_ms: self.content.wall.unix_ms(), index: None };
        self.content
            .metadata
            .update(RepositoryTable::key(self.name), |found| found.is_none().then(|| row.clone()))
            .await
    }

    /// Returns the rows that blobs lack. With `renews`, also those of links that could be removed soon.
    async fn blob_changes(
        &self,
        blobs: &[TreeBlob],
        places: &[String],
        renews: bool,
    ) -> Result<Vec<ChangeGroup>> {
        let keys = blobs.iter().flat_map(|blob| {
            [BlobTable::key(&blob.digest).raw, LinkTable::key(self.name, &blob.digest).raw]
        });
        let rows = self.content.metadata.read_set(keys.collect()).await?;
        let now = self.content.wall.unix_ms();
        let mut groups = Vec::new();
        for (&TreeBlob { digest, size, .. }, place) in blobs.iter().zip(places) {
            let blob_key = BlobTable::key(&digest);
            let link_key = LinkTable::key(self.name, &digest);
            let blob_unchanged = rows.unchanged(&blob_key.raw);
            let link_unchanged = rows.unchanged(&link_key.raw);
            let stored = rows.get(blob_key.clone())?;
            let link = rows.get(link_key.clone())?.map(|row| row.value);
            let mut group = ChangeGroup::default();
            let is_own = link.as_ref().is_some_and(|link| link.location() == BytesLocation::Own);
            let blob = match &stored {
                Some(row) => row.value.clone(),
                None if size == 0 => {
                    BlobRow { location: BytesLocation::Inline.into(), ..Default::default() }
                }
                None => BlobRow { size, place: place.clone(), ..Default::default() },
            };
            if !is_own && (stored.is_none() || blob.leaving) {
                let staying = BlobRow { leaving: false, ..blob.clone() };
                group.changes.push(blob_key.put_if(blob_unchanged, &staying));
                group.new_bytes = if stored.is_none() { size } else { 0 };
            }
            match link.filter(|_| is_own || stored.is_some()) {
                Some(link) if renews && !self.content.is_fresh(link.touched_unix_ms) => {
                    let renewed = LinkRow { touched_unix_ms: now, ..link };
                    group.changes.push(link_key.put_if(link_unchanged, &renewed));
                }
                Some(_) => {}
                None => {
                    let BlobRow { size, location, place, damaged, .. } = blob;
                    let link = LinkRow { size, location, touched_unix_ms: now, place, damaged };
                    group.changes.push(link_key.put_if(link_unchanged, &link));
                    group.changes.push(HolderTable::key(&digest, self.name).put(&()));
                    (group.added.added_blobs, group.added.added_bytes) = (1, size);
                }
            }
            groups.extend((!group.changes.is_empty()).then_some(group));
        }
        Ok(groups)
    }

    /// Writes the manifests and tags that the store lacks. Returns `false` after a conflict.
    async fn write_manifests(
        &self,
        images: &[TreeImage],
        report: &mut MigrationReport,
    ) -> Result<bool> {
        let mut keys = Vec::new();
        for TreeImage { wanted, .. } in images {
            keys.extend([
                ManifestTable::key(self.name, &wanted.digest).raw,
                DeletedManifestTable::key(self.name, &wanted.digest).raw,
            ]);
            keys.extend(wanted.tags.iter().map(|it| TagTable::key(self.name, &it.tag).raw));
        }
        let rows = self.content.metadata.read_set(keys).await?;
        let cx = CallContext::internal();
        let mut planner = self.manifest_writer.tag_planner(&cx, self.name, ChangeOrigin::Adoption);
        let mut groups = Vec::new();
        for image in images {
            let stored = rows.get(ManifestTable::key(self.name, &image.wanted.digest))?;
            let mut tags = Vec::new();
            for wanted in &image.wanted.tags {
                let current = rows.get(TagTable::key(self.name, &wanted.tag))?;
                let Some(target) = self.tag_target(image, wanted, current.as_deref())? else {
                    continue;
                };
                let subject = format!("{}:{}", self.name, wanted.tag);
                match planner.set(&wanted.tag, current, &target).await {
                    Ok(changes) => tags.push(changes),
                    Err(TagError::Immutable { digest, .. }) => report.note(
                        FindingKind::ChangedHere,
                        subject,
                        format!("it is immutable, and can only point to {digest}"),
                    ),
                    Err(TagError::Store(error)) => return Err(error),
                }
            }
            // The image layout needs the blobs that an incomplete image has got since.
            let is_repaired = image.wanted.was_adopted && !image.is_incomplete;
            let is_needless = match &stored {
                Some(_) => tags.is_empty() && !is_repaired,
                None => self.stays_deleted(image, &rows, !tags.is_empty())?,
            };
            if !is_needless {
                groups.extend(self.manifest_changes(image, stored, tags).await?);
            }
        }
        self.commit(groups, Some(&planner), report).await
    }

    /// Whether an absent manifest was deleted here after Distribution last got it.
    fn stays_deleted(&self, image: &TreeImage, rows: &RowSet, has_new_tags: bool) -> Result<bool> {
        let wanted = &image.wanted;
        let deleted = rows.get(DeletedManifestTable::key(self.name, &wanted.digest))?;
        let tagged = wanted.tags.iter().map(|tag| tag.modified_unix_ms);
        let pushed = tagged.fold(wanted.link.modified_unix_ms, u64::max);
        Ok((wanted.was_adopted && !has_new_tags)
            || deleted.is_some_and(|it| it.deleted_unix_ms > pushed))
    }

    /// Returns the new value of a tag, unless it has it, or a newer push here has set it.
    fn tag_target<'i>(
        &self,
        image: &'i TreeImage,
        wanted: &WantedTag,
        current: Option<&TagRow>,
    ) -> Result<Option<TagTarget<'i>>> {
        let digest = image.wanted.digest;
        if let Some(current) = current {
            let before = current.target()?;
            let is_pushed_here =
                current.provenance() == ImageOrigin::Pushed && current.arrival.is_none();
            let is_as_adopted = wanted.adopted == Some(before) && !is_pushed_here;
            if before == digest
                || !(is_as_adopted || wanted.modified_unix_ms > current.pushed_unix_ms)
            {
                return Ok(None);
            }
        }
        let (pushed_unix_ms, arrival) = self.times(wanted.modified_unix_ms);
        let provenance = self.origin.into();
        let row = TagRow {
            digest: (&digest).into(),
            pushed_unix_ms,
            provenance,
            arrival,
            ..Default::default()
        };
        Ok(Some(TagTarget {
            digest,
            media_type: image.manifest.media_type.as_str(),
            manifest: Some(&image.parsed),
            row,
        }))
    }

    /// Returns the push time and the arrival for the time of a link.
    fn times(&self, modified_unix_ms: u64) -> (u64, Option<ImageArrival>) {
        let unix_ms = self.content.wall.unix_ms();
        let is_push_time_exact = (1..=unix_ms).contains(&modified_unix_ms);
        let pushed = if is_push_time_exact { modified_unix_ms } else { unix_ms };
        (pushed, Some(ImageArrival { unix_ms, is_push_time_exact }))
    }

    /// Returns the rows of a manifest and its tags: in one group, or in several whose order is safe.
    async fn manifest_changes(
        &self,
        image: &TreeImage,
        stored: Option<TableRow<ManifestTable>>,
        tags: Vec<Vec<RowChange>>,
    ) -> Result<Vec<ChangeGroup>> {
        let digest = image.wanted.digest;
        let key = ManifestTable::key(self.name, &digest);
        let row: ManifestRow = match &stored {
            Some(stored) => stored.value.clone(),
            None => self.new_manifest_row(image).await?,
        };
        let manifest =
            key.put_if(RowCondition::unchanged(stored.as_ref().map(|it| it.version)), &row);
        let mark = ProjectionMarkTable::key(self.name, &digest)
            .put(&RawValue(Bytes::from_static(ADOPTION_MARK)));
        let mut head =
            ChangeGroup { changes: vec![manifest.clone(), mark.clone()], ..Default::default() };
        let mut references = Vec::new();
        if stored.is_none() {
            let rows = PushRows::new(self.name, &image.parsed, &digest, &row);
            for change in
                rows.into_transaction().changes.into_iter().filter(|it| it.key != manifest.key)
            {
                let is_reference = matches!(change.key, RowKey::Reference(..));
                if is_reference { references.push(change) } else { head.changes.push(change) }
            }
            head.changes.extend(row.address(self.name, &digest).iter().map(uncondemned));
            head.added.added_manifests = 1;
        }
        let room = self.changes_max();
        if head.changes.len() + references.len() + tags.iter().map(Vec::len).sum::<usize>() <= room
        {
            head.added.added_tags = tags.len() as u64;
            head.changes.extend(references.into_iter().chain(tags.into_iter().flatten()));
            return Ok(vec![head]);
        }
        // Cleanup removes the references of a manifest that does not exist, so they are written twice.
        let group =
            |changes: &[RowChange]| ChangeGroup { changes: changes.to_vec(), ..Default::default() };
        let mut groups: Vec<ChangeGroup> = references.chunks(room).map(group).collect();
        groups.push(head);
        groups.extend(references.chunks(room).map(group));
        let present = [RowChange { expect: RowCondition::Present, ..manifest }, mark];
        for some in packed(tags, room - present.len()) {
            let mut tagging = group(&[&present[..], &some.changes].concat());
            tagging.added.added_tags =
                some.changes.iter().filter_map(|change| TagTable::id(&change.key)).count() as u64;
            groups.push(tagging);
        }
        Ok(groups)
    }

    async fn new_manifest_row(&self, image: &TreeImage) -> Result<ManifestRow> {
        let (manifest, (pushed_unix_ms, arrival)) =
            (&image.manifest, self.times(image.wanted.link.modified_unix_ms));
        let mut row = ManifestRow {
            media_type: manifest.media_type.to_string(),
            size: manifest.bytes.len() as u64,
            pushed_unix_ms,
            subject: manifest.needs.subject.as_ref().map(Into::into),
            touched_unix_ms: self.content.wall.unix_ms(),
            provenance: self.origin.into(),
            arrival,
            // A cache has to be able to evict its tagged images.
            is_pinned: self.pins
                && (self.origin != ImageOrigin::Copied || image.wanted.tags.is_empty()),
            ..Default::default()
        };
        if manifest.bytes.len() <= INLINE_BYTES_MAX {
            (row.location, row.inline) = (BytesLocation::Inline.into(), manifest.bytes.clone());
        } else {
            let key = BlobKey::own(self.name, &manifest.digest);
            row.place = self.content.store_own(&key, manifest.bytes.clone()).await?;
            row.location = BytesLocation::Own.into();
        }
        Ok(row)
    }

    fn changes_max(&self) -> usize {
        self.content.metadata.changes_max().min(ROWS_AT_A_TIME)
    }

    /// Commits groups in their order, in as few transactions as possible. Returns `false` at the first
    /// conflict.
    async fn commit(
        &self,
        groups: Vec<ChangeGroup>,
        planner: Option<&TagPlanner<'_>>,
        report: &mut MigrationReport,
    ) -> Result<bool> {
        let mut groups = groups.into_iter().peekable();
        while let Some(mut all) = groups.next() {
            // A transaction changes a row once, and the groups of a large manifest repeat rows.
            let mut keys: HashSet<RowKey> = all.changes.iter().map(|it| it.key.clone()).collect();
            while let Some(next) = groups.next_if(|next| {
                all.changes.len() + next.changes.len() <= self.changes_max()
                    && next.changes.iter().all(|change| keys.insert(change.key.clone()))
            }) {
                all.changes.extend(next.changes);
                all.added.merge(next.added);
                all.new_bytes += next.new_bytes;
            }
            let transaction = Transaction { adds_content: true, ..Transaction::of(all.changes) };
            let outcome = match planner {
                Some(planner) => planner.commit(transaction).await?,
                None => self.content.metadata.commit(transaction).await?,
            };
            if outcome == CommitOutcome::Conflict {
                return Ok(false);
            }
            report.merge(all.added);
            if self.origin == ImageOrigin::Copied {
                self.cache_size.count_copied(all.new_bytes);
            }
        }
        Ok(true)
    }
}
