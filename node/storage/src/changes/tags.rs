//! The one place that writes the row of a tag, with everything that belongs to the change: the check of
//! the immutable tag rules, the history, the event and the stamp.
//!
//! A change is conditional on the tag's row as the caller has read it, and on its tombstone. So of
//! concurrent pushes of different manifests to an immutable tag, exactly one creates it, and the others
//! start over and are refused.

use std::{collections::HashSet, sync::Arc};

use parking_lot::Mutex;
use tokio::time::Instant;
use zot_contract::{CallContext, RegistryError, TagProtection, TagPush, TagRule};
use zot_macros::boxed;
use zot_oci::{Digest, Manifest, ManifestReference, RepositoryName, Tag};
use zot_ports::metadata::{
    CommitOutcome, RowChange, RowCondition, RowKey, Table, TableKey, TableRow, Transaction,
    Writable,
};

use super::{
    checked_rules::CheckedRules,
    origin::{ChangeOrigin, ChangeStamp},
};
use crate::{
    content::ContentStore,
    events::{EventOutbox, NewEvents},
    immutable_tags::ImmutableTags,
    replication::{OwnChange, ReplicationLog},
    tables::{
        TagHistoryTable, TagTable, TombstoneTable, projection_mark,
        rows::{PastTagRow, TagRow, TombstoneRow},
    },
};

/// [`TagTable`] with writes.
enum WritableTagTable {}

impl Table for WritableTagTable {
    type Id = <TagTable as Table>::Id;
    type Value = TagRow;

    fn id(key: &RowKey) -> Option<Self::Id> {
        TagTable::id(key)
    }
}

impl Writable for WritableTagTable {}

fn writable_key(repository: &RepositoryName, tag: &Tag) -> TableKey<WritableTagTable> {
    TableKey::new(TagTable::key(repository, tag).raw)
}

/// Returns the row of a tag for a store that is being filled, which has no rules, sinks or sites yet.
pub(crate) fn first_tag(repository: &RepositoryName, tag: &Tag, row: &TagRow) -> RowChange {
    writable_key(repository, tag).put(row)
}

/// Plans the changes that one attempt makes to the tags of a repository.
#[derive(Debug, Clone)]
pub struct TagPlanner<'a> {
    content: &'a ContentStore,
    rules: &'a ImmutableTags,
    /// Absent where the origin needs neither.
    outboxes: Option<(&'a EventOutbox, &'a ReplicationLog)>,
    pub(crate) cx: &'a CallContext,
    pub(crate) repository: &'a RepositoryName,
    pub(crate) origin: ChangeOrigin<'a>,
    /// Whether the rules are new enough for deletions.
    are_rules_fresh: bool,
    /// The start of the first refresh of the rules.
    refreshed: Option<Instant>,
    /// The protection of each tag that was checked.
    protections: Vec<(Tag, TagProtection)>,
    /// The manifests that have lost a tag. A transaction may write their candidate only once.
    replaced: HashSet<Digest>,
}

/// The manifest that tags are to point to.
#[derive(Debug)]
pub struct TagTarget<'a> {
    /// Its digest.
    pub digest: Digest,
    /// Its media type.
    pub media_type: &'a str,
    /// Its content; may be absent if the repository has it.
    pub manifest: Option<&'a Manifest>,
    /// The row of each tag.
    pub row: TagRow,
}

/// A tag that the rules allow to point to a manifest.
pub(crate) struct CheckedTag {
    pub(crate) push: TagPush,
    pub(crate) current: Option<TableRow<TagTable>>,
    /// Whether a rule keeps it from moving. If it exists, it points to the manifest already, or is a
    /// signature.
    pub(crate) is_fixed: bool,
    /// The removal of its tombstone, if it is fixed and absent.
    tombstone: Option<RowChange>,
}

/// The rows for a tag that has to change in one transaction.
#[derive(Debug)]
pub(crate) struct TagChanges {
    pub(crate) push: TagPush,
    pub(crate) rows: Vec<RowChange>,
}

impl<'a> TagPlanner<'a> {
    /// Creates a planner. Without `outboxes`, no change has an event or a stamp.
    pub fn new(
        rules: &'a ImmutableTags,
        outboxes: Option<(&'a EventOutbox, &'a ReplicationLog)>,
        cx: &'a CallContext,
        repository: &'a RepositoryName,
        origin: ChangeOrigin<'a>,
    ) -> Self {
        Self {
            content: &rules.content,
            rules,
            outboxes,
            cx,
            repository,
            origin,
            are_rules_fresh: false,
            refreshed: None,
            protections: Vec::new(),
            replaced: HashSet::new(),
        }
    }

    /// Returns the rows that point one tag to a manifest, without the manifest's row and its projection
    /// mark.
    #[boxed]
    pub async fn set(
        &mut self,
        tag: &Tag,
        current: Option<TableRow<TagTable>>,
        target: &TagTarget<'_>,
    ) -> Result<Vec<RowChange>> {
        let checked = self
            .check(vec![(tag.clone().into(), current)], &target.digest, target.manifest)
            .await?;
        let events = self.events().await?;
        let (tags, _) = self.point(checked, target, &events).await?;
        Ok(tags.into_iter().flat_map(|tag| tag.rows).collect())
    }

    /// Commits planned rows. It is a conflict if the rules for one of the tags have changed.
    #[boxed]
    pub async fn commit(&self, mut transaction: Transaction) -> crate::Result<CommitOutcome> {
        let has_tag = transaction.changes.iter().any(|change| TagTable::id(&change.key).is_some());
        if let Some(refreshed) = self.refreshed.filter(|_| has_tag) {
            transaction.precondition = Some(Arc::new(CheckedRules {
                rules: self.rules.clone(),
                repository: self.repository.clone(),
                tags: self.protections.clone(),
                refreshed: Mutex::new(refreshed),
            }));
        }
        if transaction.is_outdated().await? {
            return Ok(CommitOutcome::Conflict);
        }
        self.content.metadata.commit(transaction).await
    }

    async fn refresh_rules(&mut self, is_destructive: bool) -> crate::Result<()> {
        self.refreshed.get_or_insert_with(Instant::now);
        self.rules.refresh_tag_rules(is_destructive).await
    }

    /// Returns the protection that the name of a tag has, and records it for the commit.
    fn record_protection(&mut self, tag: &Tag) -> crate::Result<TagProtection> {
        let protection = self.rules.protection_by_name(self.repository, tag)?;
        self.protections.push((tag.clone(), protection));
        Ok(protection)
    }

    /// Begins the events of the change.
    pub(crate) async fn events(&self) -> crate::Result<NewEvents<'a>> {
        match self.outboxes.filter(|_| self.origin.reports().has_event) {
            Some((events, _)) => events.new_events(self.cx, self.repository).await,
            None => Ok(NewEvents::default()),
        }
    }

    /// Fails if one of the tags is immutable and would point to another manifest.
    pub(crate) async fn check(
        &mut self,
        tags: Vec<(TagPush, Option<TableRow<TagTable>>)>,
        digest: &Digest,
        manifest: Option<&Manifest>,
    ) -> Result<Vec<CheckedTag>> {
        if !tags.is_empty() {
            let moves =
                tags.iter().flat_map(|(_, current)| current).any(|row| row.digest != digest.into());
            self.refresh_rules(moves).await?;
        }
        let mut checked = Vec::with_capacity(tags.len());
        for (push, current) in tags {
            let tag = &push.tag;
            let is_fixed = self.record_protection(tag)?.prevents_move;
            let mut tombstone = None;
            let fixed_to = match &current {
                _ if !is_fixed => None,
                Some(row) => Some(row.target()?),
                None => {
                    let (before, removal) = self.rules.tombstone(self.repository, tag).await?;
                    tombstone = Some(removal);
                    before
                }
            };
            if let Some(before) = fixed_to.filter(|before| before != digest)
                && !(current.is_some()
                    && self.replaces_signature(tag, &before, digest, manifest).await?)
            {
                let (repository, tag) = (self.repository.clone(), tag.clone());
                return Err(TagError::Immutable {
                    repository,
                    tag,
                    digest: before,
                    is_deletion: false,
                });
            }
            checked.push(CheckedTag { push, current, is_fixed, tombstone });
        }
        Ok(checked)
    }

    /// Whether a tag attaches both its manifest `before` and the new one to an image, as cosign's do.
    async fn replaces_signature(
        &self,
        tag: &Tag,
        before: &Digest,
        digest: &Digest,
        manifest: Option<&Manifest>,
    ) -> crate::Result<bool> {
        let is_attached = match manifest {
            Some(manifest) => manifest.attached_to(digest, tag).is_some(),
            None => self.rules.is_attached_by(self.repository, tag, digest).await?,
        };
        Ok(is_attached && self.rules.is_attached_by(self.repository, tag, before).await?)
    }

    /// Returns the rows that point tags to a manifest, and the stamp of the manifest.
    pub(crate) async fn point(
        &mut self,
        tags: Vec<CheckedTag>,
        target: &TagTarget<'_>,
        events: &NewEvents<'_>,
    ) -> crate::Result<(Vec<TagChanges>, Vec<RowChange>)> {
        let references = tags.iter().map(|tag| tag.push.tag.clone().into());
        let references: Vec<_> = references.chain([target.digest.into()]).collect();
        let subject = target.manifest.and_then(|manifest| Some(manifest.subject.as_ref()?.digest));
        let stamps =
            self.stamps(&references, OwnChange::Push(&target.digest, &target.row, subject)).await?;
        // Otherwise the last of concurrent pushes wins, and none starts over. Events and stamps have to be in
        // the order of the changes, and other origins must not replace what a client pushes meanwhile.
        let is_pinned = !matches!(self.origin, ChangeOrigin::Client | ChangeOrigin::Backup)
            || !events.is_empty()
            || !stamps.is_empty()
            || tags.iter().any(|tag| tag.is_fixed);
        let mut stamps = stamps.into_iter();
        let mut planned = Vec::with_capacity(tags.len());
        for CheckedTag { push, current, tombstone, .. } in tags {
            let expect = match (&current, push.rule) {
                // A row that is only created is in no cache, so no read lease has to be revoked.
                (None, _) => RowCondition::Absent,
                (Some(_), TagRule::Any) if !is_pinned => RowCondition::Anything,
                (Some(_), TagRule::Existing) if !is_pinned => RowCondition::Present,
                (Some(row), _) => RowCondition::Version(row.version),
            };
            let mut rows =
                vec![writable_key(self.repository, &push.tag).put_if(expect, &target.row)];
            rows.extend(tombstone);
            rows.extend(events.audited_push(push.tag.as_str(), &target.digest));
            let before = current.as_ref().map(|row| row.target()).transpose()?;
            if before != Some(target.digest) {
                rows.extend(current.map(|row| self.history(&push.tag, row.value, false)));
                rows.extend(before.and_then(|before| self.candidate(before)));
                rows.extend(events.image_updated(
                    push.tag.as_str(),
                    &target.digest,
                    target.media_type,
                ));
            }
            rows.extend(stamps.next().unwrap_or_default());
            planned.push(TagChanges { push, rows });
        }
        Ok((planned, stamps.next().unwrap_or_default()))
    }

    /// Returns all rows that delete a tag and leave its manifest.
    #[boxed]
    pub async fn untag(&mut self, tag: &Tag, row: TableRow<TagTable>) -> Result<Vec<RowChange>> {
        let digest = row.target()?;
        let mut rows = self.delete(tag, row).await?;
        rows.push(projection_mark(self.repository, &digest));
        rows.extend(self.content.candidate(self.repository, &digest));
        rows.extend(self.deletion_event(tag.as_str(), &digest).await?);
        Ok(rows)
    }

    /// Returns the rows that delete a tag, without those that the deletion of its manifest has too.
    pub(crate) async fn delete(
        &mut self,
        tag: &Tag,
        row: TableRow<TagTable>,
    ) -> Result<Vec<RowChange>> {
        if !self.are_rules_fresh {
            self.refresh_rules(true).await?;
            self.are_rules_fresh = true;
        }
        let digest = row.target()?;
        let mut protection = self.record_protection(tag)?;
        if protection.is_protected()
            && self.rules.is_attached_by(self.repository, tag, &digest).await?
        {
            protection = TagProtection::default();
        }
        if protection.prevents_delete {
            return Err(undeletable(self.repository, tag, &digest));
        }
        let removal =
            writable_key(self.repository, tag).delete_if(RowCondition::Version(row.version));
        let mut rows = vec![removal, self.history(tag, row.value, true)];
        if protection.prevents_move {
            rows.push(
                TombstoneTable::key(self.repository, tag)
                    .put(&TombstoneRow { digest: (&digest).into() }),
            );
        }
        rows.extend(self.deletion_stamp(tag.clone().into(), None).await?);
        Ok(rows)
    }

    /// Returns the event about a deleted tag or manifest.
    pub(crate) async fn deletion_event(
        &self,
        reference: &str,
        digest: &Digest,
    ) -> crate::Result<Vec<RowChange>> {
        match self.outboxes.filter(|_| self.origin.reports().has_event) {
            Some((events, _)) => {
                events.image_deleted(self.cx, self.repository, reference, digest).await
            }
            None => Ok(Vec::new()),
        }
    }

    /// Returns the stamp of a deleted tag, or of a deleted manifest with its `subject`.
    pub(crate) async fn deletion_stamp(
        &self,
        reference: ManifestReference,
        subject: Option<Digest>,
    ) -> crate::Result<Vec<RowChange>> {
        Ok(self.stamps(&[reference], OwnChange::Deletion(self.cx, subject)).await?.concat())
    }

    /// Returns the stamp of each reference, or nothing at all.
    async fn stamps(
        &self,
        references: &[ManifestReference],
        change: OwnChange<'_>,
    ) -> crate::Result<Vec<Vec<RowChange>>> {
        match (self.origin.reports().stamp, self.outboxes) {
            (ChangeStamp::Own(time), Some((_, log))) => {
                log.stamps(self.repository, references, change, time).await
            }
            (ChangeStamp::Received(changed, rows), _) => Ok(references
                .iter()
                .map(|it| if it == changed { rows.to_vec() } else { Vec::new() })
                .collect()),
            _ => Ok(Vec::new()),
        }
    }

    /// The entry in the history of a tag for a value that is replaced or deleted.
    fn history(&self, tag: &Tag, row: TagRow, was_deleted: bool) -> RowChange {
        let replaced_by = self.cx.subject.name().to_owned();
        let past = PastTagRow { tag: row, replaced_by, was_deleted, is_superseded: false };
        TagHistoryTable::key(self.repository, tag, &self.content.wall.unix_ms()).put(&past)
    }

    fn candidate(&mut self, digest: Digest) -> Option<RowChange> {
        self.content.candidate(self.repository, &digest).filter(|_| self.replaced.insert(digest))
    }
}

/// The error for the deletion of an immutable tag, or of its manifest.
pub(crate) fn undeletable(repository: &RepositoryName, tag: &Tag, digest: &Digest) -> TagError {
    let (repository, tag) = (repository.clone(), tag.clone());
    TagError::Immutable { repository, tag, digest: *digest, is_deletion: true }
}

/// Why a change of a tag cannot be planned.
#[derive(Debug, thiserror::Error)]
pub enum TagError {
    /// A rule forbids it.
    #[error("{repository}:{tag} is immutable")]
    Immutable {
        /// The repository of the tag.
        repository: RepositoryName,
        /// The tag.
        tag: Tag,
        /// The only manifest that the tag may point to.
        digest: Digest,
        /// Whether the tag was to be deleted, instead of moved.
        is_deletion: bool,
    },
    /// The rules or the rows cannot be read.
    #[error(transparent)]
    Store(#[from] crate::Error),
}

type Result<T> = std::result::Result<T, TagError>;

impl From<TagError> for RegistryError {
    fn from(error: TagError) -> Self {
        match error {
            TagError::Immutable { repository, tag, digest, is_deletion } => {
                Self::TagImmutable { repository, tag, digest, is_deletion }
            }
            TagError::Store(error) => error.into(),
        }
    }
}
