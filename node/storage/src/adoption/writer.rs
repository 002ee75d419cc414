//! Writes the rows of adopted images, many in each transaction.
//!
//! The store may be in use. Blobs come first and are renewed, as for a push. Every write is
//! conditional, and after a conflict the batch is read and decided again.

use std::collections::{BTreeSet, HashSet};

use bytes::Bytes;
use prost::Message;
use zot_contract::CallContext;
use zot_graph::{FindingKind, MigrationReport};
use zot_oci::{Digest, RepositoryName, Tag};

use super::{
    images::{TreeBlob, TreeImage, WantedTag},
    tree::{DistributionTree, data_path},
};
use crate::{
    BlobKey, ContentStore, ImageArrival, Result,
    attempts::ConflictRetries,
    content::uncondemned,
    engine::PushRows,
    metadata::{
        CommitOutcome, INLINE_BYTES_MAX, Row, RowChange, RowCondition, RowKey, RowWrite,
        Transaction,
        rows::{
            BlobRow, BytesLocation, DeletedRow, ImageOrigin, LinkRow, ManifestRow, RepositoryRow,
            TagRow,
        },
    },
};

/// The value of the projection marks that an adoption writes. All others are empty.
pub(super) const ADOPTION_MARK: &[u8] = b"adopted";

/// The most rows in one transaction, and in one read.
const ROWS_AT_A_TIME: usize = 4000;

/// Writes the images of one repository.
pub(super) struct AdoptionWriter<'a> {
    pub(super) content: &'a ContentStore,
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
        while !self.commit(self.blob_changes(blobs, &places, true).await?, report).await? {
            attempts.again().await?;
        }
        self.create_repository().await?;
        while !self.write_manifests(images, report).await? {
            attempts.again().await?;
        }
        // Garbage collection may have removed a blob before it saw the new link.
        while !self.commit(self.blob_changes(blobs, &places, false).await?, report).await? {
            attempts.again().await?;
        }
        drop(names);
        Ok(())
    }

    async fn create_repository(&self) -> Result<()> {
        let key = RowKey::Repository(self.name.clone());
        if self.content.metadata.get(&key).await?.is_none() {
            let row = RepositoryRow { created_unix_ms: self.content.wall.unix_ms(), index: None };
            let creation = vec![put(key, None, row.encode_to_vec())];
            // After a conflict, a client has created it.
            self.content.metadata.commit(Transaction::of(creation)).await?;
        }
        Ok(())
    }

    async fn read(&self, keys: &[RowKey]) -> Result<Vec<Option<Row>>> {
        let mut rows = Vec::with_capacity(keys.len());
        for some in keys.chunks(ROWS_AT_A_TIME) {
            rows.extend(self.content.metadata.get_many(some).await?);
        }
        Ok(rows)
    }

    /// Returns the rows that blobs lack. With `renews`, also those of links that could be removed soon.
    async fn blob_changes(
        &self,
        blobs: &[TreeBlob],
        places: &[String],
        renews: bool,
    ) -> Result<Vec<ChangeGroup>> {
        let keys_of = |digest| [RowKey::Blob(digest), RowKey::Link(self.name.clone(), digest)];
        let keys: Vec<RowKey> = blobs.iter().flat_map(|blob| keys_of(blob.digest)).collect();
        let mut rows = self.read(&keys).await?.into_iter();
        let (now, mut groups) = (self.content.wall.unix_ms(), Vec::new());
        for (&TreeBlob { digest, size, .. }, place) in blobs.iter().zip(places) {
            let ([blob_key, link_key], mut group) = (keys_of(digest), ChangeGroup::default());
            let (stored, linked) = (rows.next().flatten(), rows.next().flatten());
            let link = linked.as_ref().map(|row| row.read::<LinkRow>(&link_key)).transpose()?;
            let is_own = link.as_ref().is_some_and(|link| link.location() == BytesLocation::Own);
            let blob = match &stored {
                Some(row) => row.read(&blob_key)?,
                None if size == 0 => {
                    BlobRow { location: BytesLocation::Inline.into(), ..Default::default() }
                }
                None => BlobRow { size, place: place.clone(), ..Default::default() },
            };
            if !is_own && (stored.is_none() || blob.leaving) {
                let staying = BlobRow { leaving: false, ..blob.clone() };
                group.changes.push(put(blob_key, stored.as_ref(), staying.encode_to_vec()));
                group.new_bytes = if stored.is_none() { size } else { 0 };
            }
            match link.filter(|_| is_own || stored.is_some()) {
                Some(link) if renews && !self.content.is_fresh(link.touched_unix_ms) => {
                    let renewed = LinkRow { touched_unix_ms: now, ..link };
                    group.changes.push(put(link_key, linked.as_ref(), renewed.encode_to_vec()));
                }
                Some(_) => {}
                None => {
                    let BlobRow { size, location, place, damaged, .. } = blob;
                    let link = LinkRow { size, location, touched_unix_ms: now, place, damaged };
                    group.changes.push(put(link_key, linked.as_ref(), link.encode_to_vec()));
                    group
                        .changes
                        .push(set(RowKey::Holder(digest, self.name.clone()), Bytes::new()));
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
            keys.push(RowKey::Manifest(self.name.clone(), wanted.digest));
            keys.push(RowKey::Deleted(self.name.clone(), wanted.digest));
            keys.extend(
                wanted.tags.iter().map(|it| RowKey::Tag(self.name.clone(), it.tag.clone())),
            );
        }
        let mut rows = self.read(&keys).await?.into_iter();
        let (mut groups, mut untagged) = (Vec::new(), BTreeSet::new());
        for image in images {
            let (stored, deleted) = (rows.next().flatten(), rows.next().flatten());
            let mut tags = Vec::new();
            for tag in &image.wanted.tags {
                let current = rows.next().flatten();
                let moves = current.is_some();
                let Some(changes) = self.tag_changes(image, tag, current, &mut untagged)? else {
                    continue;
                };
                self.content.refresh_tag_rules(moves).await?;
                if !self.is_immutable(image, &tag.tag, report).await? {
                    tags.push(changes);
                }
            }
            // The image layout needs the blobs that an incomplete image has got since.
            let is_repaired = image.wanted.was_adopted && !image.is_incomplete;
            let is_needless = match &stored {
                Some(_) => tags.is_empty() && !is_repaired,
                None => self.stays_deleted(image, deleted, !tags.is_empty())?,
            };
            if !is_needless {
                groups.extend(self.manifest_changes(image, stored, tags).await?);
            }
        }
        let candidates = untagged.iter().filter_map(|it| self.content.candidate(self.name, it));
        let candidates = Transaction::of(candidates.collect());
        let is_committed = self.commit(groups, report).await?;
        self.content.commit_each(candidates).await?;
        Ok(is_committed)
    }

    /// Whether a tag must not point to an image, which the report then says.
    async fn is_immutable(
        &self,
        image: &TreeImage,
        tag: &Tag,
        report: &mut MigrationReport,
    ) -> Result<bool> {
        if !self.content.protection_by_name(self.name, tag)?.prevents_move {
            return Ok(false);
        }
        let current = self.content.tagged_digest(self.name, tag).await?;
        let fixed = self.content.fixed_digest(self.name, tag, current).await?;
        let Some(fixed) = fixed.filter(|it| *it != image.wanted.digest) else { return Ok(false) };
        let detail = format!("it is immutable, and can only point to {fixed}");
        report.note(FindingKind::ChangedHere, format!("{}:{tag}", self.name), detail);
        Ok(true)
    }

    /// Whether an absent manifest was deleted here after Distribution last got it.
    fn stays_deleted(
        &self,
        image: &TreeImage,
        deleted: Option<Row>,
        has_new_tags: bool,
    ) -> Result<bool> {
        let wanted = &image.wanted;
        let key = RowKey::Deleted(self.name.clone(), wanted.digest);
        let deleted = deleted.map(|row| row.read::<DeletedRow>(&key)).transpose()?;
        let tagged = wanted.tags.iter().map(|tag| tag.modified_unix_ms);
        let pushed = tagged.fold(wanted.link.modified_unix_ms, u64::max);
        Ok((wanted.was_adopted && !has_new_tags)
            || deleted.is_some_and(|it| it.deleted_unix_ms > pushed))
    }

    /// Returns the rows that point a tag to an image, unless it does, or a newer push here has set it.
    fn tag_changes(
        &self,
        image: &TreeImage,
        wanted: &WantedTag,
        stored: Option<Row>,
        untagged: &mut BTreeSet<Digest>,
    ) -> Result<Option<Vec<RowChange>>> {
        let (key, digest) =
            (RowKey::Tag(self.name.clone(), wanted.tag.clone()), image.wanted.digest);
        let mut changes = Vec::new();
        if let Some(stored) = &stored {
            let current: TagRow = stored.read(&key)?;
            let before = Digest::try_from(&current.digest)?;
            let is_pushed_here =
                current.provenance() == ImageOrigin::Pushed && current.arrival.is_none();
            let is_as_adopted = wanted.adopted == Some(before) && !is_pushed_here;
            if before == digest
                || !(is_as_adopted || wanted.modified_unix_ms > current.pushed_unix_ms)
            {
                return Ok(None);
            }
            untagged.insert(before);
            let cx = CallContext::internal();
            changes.push(self.content.past_tag(&cx, self.name, &wanted.tag, current, false));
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
        changes.push(put(key, stored.as_ref(), row.encode_to_vec()));
        Ok(Some(changes))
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
        stored: Option<Row>,
        tags: Vec<Vec<RowChange>>,
    ) -> Result<Vec<ChangeGroup>> {
        let digest = image.wanted.digest;
        let key = RowKey::Manifest(self.name.clone(), digest);
        let row: ManifestRow = match &stored {
            Some(stored) => stored.read(&key)?,
            None => self.new_manifest_row(image).await?,
        };
        let manifest = put(key.clone(), stored.as_ref(), row.encode_to_vec());
        let mark =
            set(RowKey::Unprojected(self.name.clone(), digest), Bytes::from_static(ADOPTION_MARK));
        let mut head =
            ChangeGroup { changes: vec![manifest.clone(), mark.clone()], ..Default::default() };
        let mut references = Vec::new();
        if stored.is_none() {
            let rows = PushRows::new(self.name, &image.parsed, &image.manifest.to_push(), &row)?;
            for change in rows.into_transaction().changes.into_iter().filter(|it| it.key != key) {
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
        for some in tags.chunks((room - present.len()) / 2) {
            let mut tagging = group(&[present.to_vec(), some.concat()].concat());
            tagging.added.added_tags = some.len() as u64;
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
    async fn commit(&self, groups: Vec<ChangeGroup>, report: &mut MigrationReport) -> Result<bool> {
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
            let transaction = Transaction { changes: all.changes, adds_content: true };
            if self.content.metadata.commit(transaction).await? == CommitOutcome::Conflict {
                return Ok(false);
            }
            report.merge(all.added);
            if self.origin == ImageOrigin::Copied {
                self.content.count_copied(all.new_bytes);
            }
        }
        Ok(true)
    }
}

/// Writes a row on the condition that it is as it was `found`.
pub(super) fn put(key: RowKey, found: Option<&Row>, value: impl Into<Bytes>) -> RowChange {
    let expect = found.map_or(RowCondition::Absent, |row| RowCondition::Version(row.version));
    RowChange { key, expect, write: RowWrite::Put(value.into()) }
}

fn set(key: RowKey, value: Bytes) -> RowChange {
    RowChange { key, expect: RowCondition::Anything, write: RowWrite::Put(value) }
}
