//! Removes rows of unneeded content.

use std::collections::{BTreeSet, HashSet};

use bytes::Bytes;
use zot_contract::CallContext;
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};
use zot_ports::metadata::{
    CommitOutcome, ConflictRetries, RowCondition, RowKey, RowRange, Transaction,
};

use super::settle::GarbageCandidateOutcome;
use crate::{
    GarbageCollector, Result,
    cleanup::{garbage::GarbageCandidate, retention::hold::repository_key},
    client_deletions::DeletionId,
    content::unlink,
    tables::{
        ScanTable,
        rows::{BytesLocation, LinkRow, ManifestRow, PastTagRow},
    },
};

/// Rows read at a time.
const PAGE: usize = 1000;

impl GarbageCollector {
    /// Removes a manifest, or one that a client had deleted, by its row in the given version. The
    /// content that it needed becomes candidates.
    pub(super) async fn remove_manifest(
        &self,
        settled: &mut GarbageCandidateOutcome,
        name: &RepositoryName,
        (key, version): (RowKey, u64),
        row: &ManifestRow,
    ) -> Result<()> {
        let GarbageCandidate { since, digest } = settled.candidate;
        let targets = self.content.targets_of(name, &digest, row).await?;
        let mut removal = Transaction::new();
        if matches!(key, RowKey::Deleted(..)) {
            settled.deletion = DeletionId::of_manifest(&digest, row);
            // If it was pushed again, the references are those of the new manifest.
            removal.delete(RowKey::Manifest(name.clone(), digest), RowCondition::Absent);
        } else {
            removal.changes.extend(
                self.events
                    .image_deleted(&CallContext::internal(), name, &digest.to_string(), &digest)
                    .await?,
            );
        }
        removal.delete(key, RowCondition::Version(version));
        removal.put(
            RowKey::Unprojected(name.clone(), digest),
            RowCondition::Anything,
            Bytes::new(),
        );
        if let Some(subject) = row.subject.as_ref().map(Digest::try_from).transpose()? {
            removal.delete(RowKey::Referrer(name.clone(), subject, digest), RowCondition::Anything);
        }
        if self.are_scanned {
            // If another repository has the manifest too, it is scanned again.
            removal.delete(RowKey::Findings(digest), RowCondition::Anything);
            removal.delete(ScanTable::key(&digest).raw, RowCondition::Anything);
        }
        // Candidates first: if this process dies in between, they do no harm.
        let mut candidates = Transaction::new();
        targets.iter().for_each(|target| {
            candidates.put(
                RowKey::Candidate(since, name.clone(), *target),
                RowCondition::Anything,
                Bytes::new(),
            )
        });
        let room = self.content.metadata.changes_max() - removal.len();
        if candidates.len() * 2 <= room {
            removal.changes.append(&mut candidates.changes);
        }
        self.content.metadata.apply_each(candidates.changes).await?;
        let (here, rest) = targets
            .split_at(targets.len().min(self.content.metadata.changes_max() - removal.len()));
        here.iter().for_each(|target| {
            removal.delete(RowKey::Reference(name.clone(), *target, digest), RowCondition::Anything)
        });
        if self.content.metadata.commit(removal).await? == CommitOutcome::Conflict {
            // A client needs it again.
            (settled.later, settled.deletion) = (Some(self.content.wall.unix_ms()), None);
            return Ok(());
        }
        self.quotas.count_removed_manifest(name, row.size);
        self.content.drop_references(name, &digest, rest).await?;
        settled.forgotten = Some(digest);
        settled.collected.manifests += 1;
        settled.collected.bytes += row.size;
        settled.referred =
            targets.into_iter().map(|digest| GarbageCandidate { since, digest }).collect();
        // After a rebuild, manifests of several repositories may share their bytes.
        if let Some(at) =
            row.address(name, &digest).filter(|_| row.location() == BytesLocation::Own)
        {
            self.remove_own(name, &at).await?;
        }
        Ok(())
    }

    /// Removes a repository's link to a blob, and the blob's bytes if no other repository has it.
    pub(super) async fn remove_link(
        &self,
        settled: &mut GarbageCandidateOutcome,
        name: &RepositoryName,
        version: u64,
        link: &LinkRow,
    ) -> Result<()> {
        let digest = settled.candidate.digest;
        let removal = Transaction::of(unlink(name, &digest, version));
        if self.content.metadata.commit(removal).await? == CommitOutcome::Conflict {
            settled.later = Some(self.content.wall.unix_ms());
            return Ok(());
        }
        self.quotas.count_removed(name, &digest, link).await;
        settled.collected.blobs += 1;
        self.release(settled, name, Some(link)).await
    }

    /// Removes a repository from the catalog if it has nothing left.
    pub(super) async fn forget_repository(&self, name: &RepositoryName) -> Result<()> {
        let mut attempts = ConflictRetries::default();
        // The projector changes the row too, each time it has written the image layout.
        while self.try_forget(name).await? == CommitOutcome::Conflict {
            attempts.again().await?;
        }
        Ok(())
    }

    async fn try_forget(&self, name: &RepositoryName) -> Result<CommitOutcome> {
        let key = RowKey::Repository(name.clone());
        let Some(row) = self.content.metadata.get(&key).await? else {
            return Ok(CommitOutcome::Committed);
        };
        if self.has_content(name).await? {
            return Ok(CommitOutcome::Committed);
        }
        let mut removal = Transaction::new();
        removal.delete(key.clone(), RowCondition::Version(row.version));
        removal.delete(repository_key(name), RowCondition::Anything);
        // The projector removes the image layout.
        removal.put(
            RowKey::Unprojected(name.clone(), Digest::sha256(b"")),
            RowCondition::Anything,
            Bytes::new(),
        );
        if self.content.metadata.commit(removal).await? == CommitOutcome::Conflict {
            return Ok(CommitOutcome::Conflict);
        }
        if self.has_content(name).await? {
            // A push had found the row before it was deleted. If this process dies now, the next
            // sweep adds the row.
            self.add_repository(name, row.value).await?;
        }
        self.manifest_writer.wake();
        Ok(CommitOutcome::Committed)
    }

    /// Adds a repository to the catalog, if it is not there.
    pub(in crate::cleanup) async fn add_repository(
        &self,
        name: &RepositoryName,
        row: Bytes,
    ) -> Result<()> {
        let mut addition = Transaction::new();
        addition.put(RowKey::Repository(name.clone()), RowCondition::Absent, row);
        self.content.metadata.commit(addition).await.map(drop)
    }

    async fn has_content(&self, name: &RepositoryName) -> Result<bool> {
        for scan in [
            RowRange::Manifests(name.clone(), None),
            RowRange::Links(name.clone(), None),
            RowRange::Deleted(name.clone(), None),
        ] {
            if !self.content.metadata.keys(&scan, 1).await?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Forgets earlier values of tags that pointed to manifests which are gone, and how often both
    /// were pulled. `deleted` are those that clients had deleted.
    pub(super) async fn forget_history(
        &self,
        name: &RepositoryName,
        manifests: &HashSet<Digest>,
        mut deleted: Vec<DeletionId>,
    ) -> Result<()> {
        if manifests.is_empty() {
            return Ok(());
        }
        let (mut forgotten, mut tags) = (Transaction::new(), BTreeSet::new());
        let mut rows = self.content.metadata.scan_all(RowRange::PastTags(name.clone(), None), PAGE);
        while let Some((key, row)) = rows.next().await? {
            let past: PastTagRow = row.read(&key)?;
            if manifests.contains(&Digest::try_from(&past.tag.digest)?) {
                if let RowKey::PastTag(_, tag, _) = &key {
                    deleted.extend(DeletionId::of_past_tag(tag, &past)?);
                    tags.insert(tag.clone());
                }
                forgotten.delete(key, RowCondition::Anything);
            }
        }
        if self.remembers_deletions.load(std::sync::atomic::Ordering::Relaxed) {
            self.client_deletions.remember_deletions(name, &deleted).await?;
        }
        let tags: Vec<Tag> = tags.into_iter().collect();
        let found = self
            .content
            .metadata
            .get_many(
                &tags.iter().map(|tag| RowKey::Tag(name.clone(), tag.clone())).collect::<Vec<_>>(),
            )
            .await?;
        let gone = tags
            .into_iter()
            .zip(found)
            .filter(|(_, row)| row.is_none())
            .map(|(tag, _)| ManifestReference::Tag(tag));
        let pulled = gone.chain(manifests.iter().map(|digest| ManifestReference::Digest(*digest)));
        pulled.for_each(|reference| {
            forgotten.delete(RowKey::Pulls(name.clone(), reference), RowCondition::Anything)
        });
        self.content.metadata.apply_each(forgotten.changes).await
    }
}
