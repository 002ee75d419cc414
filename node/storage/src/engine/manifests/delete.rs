//! Deletes tags and manifests.
//!
//! A manifest is deleted in one transaction if possible. If it has too many tags for that, some of
//! them are deleted first, in batches; then its row, under the condition that no client has tagged
//! it meanwhile. Its references stay for as long as it can be restored.
//!
//! - *A crash* in between leaves a manifest without some of its tags.
//! - *A client pushes the manifest again* meanwhile: its push either conflicts or is not affected.
//!   See [`super::push`].

use bytes::Bytes;
use prost::Message;
use zot_contract::{CallContext, ManifestCollisionPolicy, RegistryError, Result};
use zot_oci::{Digest, RepositoryName, Tag};

use super::{immutable::undeletable, rows::packed};
use crate::{
    content::TagDeletion,
    engine::{Engine, operations::unended},
    metadata::{
        CommitOutcome, RowChange, RowCondition, RowKey, RowRange, RowWrite, Transaction,
        rows::{DeletedRow, TagRow},
    },
    replication::{ChangeSource, OwnChange},
};

/// Tags read at a time to find those of a manifest.
const TAGS_AT_A_TIME: usize = 1000;

impl Engine {
    pub(super) async fn try_untag(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        tag: &Tag,
    ) -> Result<CommitOutcome> {
        let key = RowKey::Tag(repository.clone(), tag.clone());
        let Some(row) = self.content.metadata.get(&key).await? else {
            return Err(self.manifest_unknown(repository, &tag.clone().into()).await?);
        };
        self.content.refresh_tag_rules(true).await?;
        let Some(mut transaction) = self.content.untagging(cx, repository, tag, &row).await? else {
            let digest = Digest::try_from(&row.read::<TagRow>(&key)?.digest)?;
            return Err(undeletable(repository, tag, &digest));
        };
        transaction.changes.extend(self.ending(cx));
        Ok(self.content.metadata.commit(transaction).await?)
    }

    pub(super) async fn try_delete(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        collisions: ManifestCollisionPolicy,
    ) -> Result<CommitOutcome> {
        let Some((row, version)) = self.content.manifest_row(repository, digest).await? else {
            return Err(self.manifest_unknown(repository, &(*digest).into()).await?);
        };
        if let Some(index) = self.blocking_manifest(cx, repository, digest).await? {
            return Err(RegistryError::ManifestReferenced {
                repository: repository.clone(),
                digest: *digest,
                index,
            });
        }
        let subject = row.subject.as_ref().map(Digest::try_from).transpose()?;
        let mut transaction = Transaction::new();
        // A concurrent push of a tag writes the manifest's row, so this version no longer exists.
        transaction
            .delete(RowKey::Manifest(repository.clone(), *digest), RowCondition::Version(version));
        transaction.put(
            RowKey::Unprojected(repository.clone(), *digest),
            RowCondition::Anything,
            Bytes::new(),
        );
        // The user may want it back.
        let deleted = DeletedRow {
            manifest: row,
            deleted_unix_ms: self.content.wall.unix_ms(),
            deleted_by: cx.subject.name().to_owned(),
        };
        transaction.put(
            RowKey::Deleted(repository.clone(), *digest),
            RowCondition::Anything,
            deleted.encode_to_vec(),
        );
        transaction.changes.extend(self.content.candidate(repository, digest));
        // In zot, this event stands for its tags too.
        transaction
            .changes
            .extend(self.content.image_deleted(cx, repository, &digest.to_string(), digest).await?);
        transaction.changes.extend(self.ending(cx));
        if let Some(subject) = subject {
            transaction.delete(
                RowKey::Referrer(repository.clone(), subject, *digest),
                RowCondition::Anything,
            );
        }
        self.content.refresh_tag_rules(true).await?;
        let tags = self.tags_of(cx, repository, digest).await?;
        // A tag that is pushed from now on writes the manifest's row, so the deletion conflicts.
        // Another site deletes each tag by a change of its own. Those that are left are newer.
        let tags_max = match (&self.content.source, collisions) {
            (ChangeSource::OtherSite(_), _) => 0,
            (_, ManifestCollisionPolicy::Refused) => 1,
            (_, ManifestCollisionPolicy::Accepted) => usize::MAX,
        };
        if tags.len() > tags_max {
            return Err(RegistryError::ManifestTagged {
                repository: repository.clone(),
                digest: *digest,
                tags: tags.len(),
            });
        }
        let (reference, deletion) = ([(*digest).into()], OwnChange::Deletion(cx, subject));
        let stamps = self.content.stamps(repository, &reference, deletion).await?;
        transaction.changes.extend(stamps.concat());
        if self.delete_tags(cx, &mut transaction, repository, digest, tags).await?
            == CommitOutcome::Conflict
        {
            return Ok(CommitOutcome::Conflict);
        }
        // Its references stay, so that garbage collection keeps its blobs for as long as it can be
        // restored.
        Ok(self.content.metadata.commit(transaction).await?)
    }

    /// Adds the deletion of a manifest's tags to the transaction. Tags that do not fit are deleted
    /// before it.
    async fn delete_tags(
        &self,
        cx: &CallContext,
        transaction: &mut Transaction,
        repository: &RepositoryName,
        digest: &Digest,
        mut tags: Vec<Vec<RowChange>>,
    ) -> Result<CommitOutcome> {
        let changes_max = self.content.metadata.changes_max();
        if self.imitates_distribution {
            self.add_tag_events(cx, repository, digest, &mut tags).await?;
        }
        while let Some(tag) = tags.pop_if(|tag| transaction.len() + tag.len() <= changes_max) {
            transaction.changes.extend(tag);
        }
        if !self.imitates_distribution {
            // They may go without the manifest, so each has an event of its own.
            self.add_tag_events(cx, repository, digest, &mut tags).await?;
        }
        let unended = self.ending(cx).as_ref().map(unended);
        for mut some in packed(tags, changes_max - 2) {
            some.changes.extend(unended.clone());
            some.put(
                RowKey::Unprojected(repository.clone(), *digest),
                RowCondition::Anything,
                Bytes::new(),
            );
            if self.content.metadata.commit(some).await? == CommitOutcome::Conflict {
                return Ok(CommitOutcome::Conflict);
            }
        }
        Ok(CommitOutcome::Committed)
    }

    /// Adds an event to the deletion of each tag.
    async fn add_tag_events(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        tags: &mut [Vec<RowChange>],
    ) -> Result<()> {
        for tag in tags {
            if let Some(RowKey::Tag(_, name)) = tag.first().map(|change| change.key.clone()) {
                tag.extend(
                    self.content.image_deleted(cx, repository, name.as_str(), digest).await?,
                );
            }
        }
        Ok(())
    }

    /// Returns, for each tag of a manifest, its deletion and the rows that remember it. Fails if
    /// one of them cannot be deleted.
    async fn tags_of(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Vec<Vec<RowChange>>> {
        let mut found = Vec::new();
        let mut rows = self
            .content
            .metadata
            .scan_all(RowRange::Tags(repository.clone(), None), TAGS_AT_A_TIME);
        while let Some((key, row)) = rows.next().await? {
            let RowKey::Tag(_, tag) = &key else { continue };
            let tagged: TagRow = row.read(&key)?;
            if Digest::try_from(&tagged.digest)? == *digest {
                let TagDeletion::Allowed(tombstone) =
                    self.content.decide_tag_deletion(repository, tag, digest).await?
                else {
                    return Err(undeletable(repository, tag, digest));
                };
                let past = self.content.past_tag(cx, repository, tag, tagged, true);
                let (reference, deletion) = ([tag.clone().into()], OwnChange::Deletion(cx, None));
                let stamps = self.content.stamps(repository, &reference, deletion).await?;
                let expect = RowCondition::Version(row.version);
                let removal = RowChange { key, expect, write: RowWrite::Delete };
                found.push(
                    [vec![removal, past], Vec::from_iter(tombstone), stamps.concat()].concat(),
                );
            }
        }
        Ok(found)
    }
}
