//! Deletes tags and manifests.
//!
//! A manifest is deleted in one transaction if possible. If it has too many tags for that, some of
//! them are deleted first, in batches; then its row, under the condition that no client has tagged
//! it meanwhile. Its references stay for as long as it can be restored.
//!
//! - *A crash* in between leaves a manifest without some of its tags.
//! - *A client pushes the manifest again* meanwhile: its push either conflicts or is not affected.
//!   See [`super::push`].

use zot_contract::{CallContext, ManifestCollisionPolicy, RegistryError, Result};
use zot_oci::{Digest, RepositoryName, Tag};
use zot_ports::metadata::{CommitOutcome, RowChange, Transaction};

use super::writer::ManifestWriter;
use crate::{
    changes::{ChangeOrigin, TagPlanner, packed},
    operations::unended,
    tables::{
        DeletedManifestTable, ManifestTable, ReferrerTable, TagTable, projection_mark,
        rows::DeletedRow,
    },
};

/// Tags read at a time to find those of a manifest.
const TAGS_AT_A_TIME: usize = 1000;

impl ManifestWriter {
    pub(super) async fn try_untag(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        origin: ChangeOrigin<'_>,
        tag: &Tag,
    ) -> Result<CommitOutcome> {
        let Some(row) = self.content.metadata.read(TagTable::key(repository, tag)).await? else {
            return Err(self.content.manifest_unknown(repository, &tag.clone().into()).await?);
        };
        let mut planner = self.tag_planner(cx, repository, origin);
        let mut transaction = Transaction::of(planner.untag(tag, row).await?);
        transaction.changes.extend(self.operations.ending(cx));
        Ok(planner.commit(transaction).await?)
    }

    pub(super) async fn try_delete(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        origin: ChangeOrigin<'_>,
        digest: &Digest,
        collisions: ManifestCollisionPolicy,
    ) -> Result<CommitOutcome> {
        let Some(row) = self.content.metadata.read(ManifestTable::key(repository, digest)).await?
        else {
            return Err(self.content.manifest_unknown(repository, &(*digest).into()).await?);
        };
        if let Some(index) =
            self.reference_check.blocking_manifest(origin, repository, digest).await?
        {
            return Err(RegistryError::ManifestReferenced {
                repository: repository.clone(),
                digest: *digest,
                index,
            });
        }
        let subject = row.subject.as_ref().map(Digest::try_from).transpose()?;
        let mut planner = self.tag_planner(cx, repository, origin);
        // A concurrent push of a tag writes the manifest's row, so this version no longer exists.
        let mut transaction =
            Transaction::of(vec![row.delete(), projection_mark(repository, digest)]);
        // The user may want it back.
        let deleted = DeletedRow {
            manifest: row.value,
            deleted_unix_ms: self.content.wall.unix_ms(),
            deleted_by: cx.subject.name().to_owned(),
        };
        transaction.push(DeletedManifestTable::key(repository, digest).put(&deleted));
        transaction.changes.extend(self.content.candidate(repository, digest));
        // In zot, this event stands for its tags too.
        transaction.changes.extend(planner.deletion_event(&digest.to_string(), digest).await?);
        transaction.changes.extend(self.operations.ending(cx));
        if let Some(subject) = subject {
            transaction.push(ReferrerTable::key(repository, &subject, digest).delete());
        }
        let mut tags = Vec::new();
        let mut rows =
            self.content.metadata.rows(TagTable::in_repository(repository), TAGS_AT_A_TIME);
        while let Some(((_, tag), row)) = rows.next().await? {
            if row.target()? == *digest {
                let deletion = planner.delete(&tag, row).await?;
                tags.push((tag, deletion));
            }
        }
        // A tag that is pushed from now on writes the manifest's row, so the deletion conflicts.
        // Another site deletes each tag by a change of its own. Those that are left are newer.
        let tags_max = match (origin, collisions) {
            (ChangeOrigin::Site(..), _) => 0,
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
        transaction.changes.extend(planner.deletion_stamp((*digest).into(), subject).await?);
        if self.delete_tags(&planner, &mut transaction, digest, tags).await?
            == CommitOutcome::Conflict
        {
            return Ok(CommitOutcome::Conflict);
        }
        // Its references stay, so that garbage collection keeps its blobs for as long as it can be
        // restored.
        Ok(planner.commit(transaction).await?)
    }

    /// Adds the deletion of a manifest's tags to the transaction. Tags that do not fit are deleted
    /// before it.
    async fn delete_tags(
        &self,
        planner: &TagPlanner<'_>,
        transaction: &mut Transaction,
        digest: &Digest,
        tags: Vec<(Tag, Vec<RowChange>)>,
    ) -> Result<CommitOutcome> {
        let changes_max = self.content.metadata.changes_max();
        let has_tag_events = self.reference_check.imitates_distribution;
        let mut earlier = Vec::new();
        for (tag, mut deletion) in tags {
            // A tag that may go without the manifest has an event of its own.
            let is_earlier = transaction.len() + deletion.len() > changes_max;
            if has_tag_events || is_earlier {
                deletion.extend(planner.deletion_event(tag.as_str(), digest).await?);
            }
            if transaction.len() + deletion.len() > changes_max {
                earlier.push(deletion);
            } else {
                transaction.changes.extend(deletion);
            }
        }
        let unended = self.operations.ending(planner.cx).as_ref().map(unended);
        for mut some in packed(earlier, changes_max - 2) {
            some.changes.extend(unended.clone());
            some.push(projection_mark(planner.repository, digest));
            if planner.commit(some).await? == CommitOutcome::Conflict {
                return Ok(CommitOutcome::Conflict);
            }
        }
        Ok(CommitOutcome::Committed)
    }
}
