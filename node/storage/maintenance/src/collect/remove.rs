//! Removes rows of unneeded content.

use std::collections::{BTreeSet, HashSet};

use zot_contract::CallContext;
use zot_oci::{Digest, ManifestReference, RepositoryName};
use zot_ports::{
    BlobKey, Result,
    metadata::{RowChange, RowCondition, RowKey, RowRange, RowWrite, retry_conflicts},
};
use zot_storage::{
    DeletionId, RETENTION,
    content::unlink,
    tables::{
        CandidateTable, FindingsTable, ManifestTable, PullsTable, ReferenceTable, ReferrerTable,
        RepositoryTable, RetentionTable, ScanTable, TagHistoryTable, TagTable, projection_mark,
        rows::{BytesLocation, LinkRow, ManifestRow, PastTagRow},
    },
};

use super::settle::GarbageCandidateOutcome;
use crate::{GarbageCollector, garbage::GarbageCandidate, reaper::BytesRemovalOutcome};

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
        let mut removal = Vec::new();
        if matches!(key, RowKey::Deleted(..)) {
            settled.deletion = DeletionId::of_manifest(&digest, row);
            // If it was pushed again, the references are those of the new manifest.
            removal.push(ManifestTable::key(name, &digest).expect_absent());
        } else {
            removal.extend(
                self.events
                    .image_deleted(&CallContext::internal(), name, &digest.to_string(), &digest)
                    .await?,
            );
        }
        removal.push(RowChange {
            key,
            expect: RowCondition::Version(version),
            write: RowWrite::Delete,
        });
        removal.push(projection_mark(name, &digest));
        if let Some(subject) = &row.subject {
            removal.push(ReferrerTable::key(name, &subject.try_into()?, &digest).delete());
        }
        if self.are_scanned {
            // If another repository has the manifest too, it is scanned again.
            removal
                .extend([FindingsTable::key(&digest).delete(), ScanTable::key(&digest).delete()]);
        }
        // Candidates first: if this process dies in between, they do no harm.
        let mut candidates: Vec<_> = targets
            .iter()
            .map(|target| CandidateTable::key(&since, name, target).put(&()))
            .collect();
        let room = self.content.metadata.changes_max() - removal.len();
        if candidates.len() * 2 <= room {
            removal.append(&mut candidates);
        }
        self.content.metadata.apply_each(candidates).await?;
        let (here, rest) = targets
            .split_at(targets.len().min(self.content.metadata.changes_max() - removal.len()));
        removal
            .extend(here.iter().map(|target| ReferenceTable::key(name, target, &digest).delete()));
        if !self.content.metadata.apply(removal).await? {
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
            self.reaper.remove_own(name, &at).await?;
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
        if !self.content.metadata.apply(unlink(name, &digest, version)).await? {
            settled.later = Some(self.content.wall.unix_ms());
            return Ok(());
        }
        self.quotas.count_removed(name, &digest, link).await;
        settled.collected.blobs += 1;
        self.release(settled, name, Some(link)).await
    }

    /// Removes the bytes of a blob after a repository's link to it was removed. Without the link,
    /// removes whatever that link left.
    pub(super) async fn release(
        &self,
        settled: &mut GarbageCandidateOutcome,
        name: &RepositoryName,
        link: Option<&LinkRow>,
    ) -> Result<()> {
        let digest = settled.candidate.digest;
        let own = match link {
            Some(link) if link.location() == BytesLocation::Own => link.address(name, &digest),
            Some(link) => {
                if let Some(at) = link.address(name, &digest)
                    && self.reaper.remove_copy(&digest, &at).await?
                {
                    settled.collected.bytes += link.size;
                }
                None
            }
            None => self
                .content
                .blobs
                .staging()
                .reuses_names
                .then(|| BlobKey::own(name, &digest).into()),
        };
        if let Some(at) = own
            && self.reaper.remove_own(name, &at).await?
        {
            settled.collected.bytes += link.map_or(0, |link| link.size);
        }
        match self.reaper.release_shared(&digest).await? {
            BytesRemovalOutcome::Freed(bytes) => settled.collected.bytes += bytes,
            BytesRemovalOutcome::Needless => {}
            BytesRemovalOutcome::Busy => settled.is_busy = true,
        }
        Ok(())
    }

    /// Removes a repository from the catalog if it has nothing left.
    pub(super) async fn forget_repository(&self, name: &RepositoryName) -> Result<()> {
        // The projector changes the row too, each time it has written the image layout.
        retry_conflicts(|| self.try_forget(name)).await
    }

    /// Returns `false` after a conflict.
    async fn try_forget(&self, name: &RepositoryName) -> Result<bool> {
        let Some(row) = self.content.metadata.read(RepositoryTable::key(name)).await? else {
            return Ok(true);
        };
        if self.has_content(name).await? {
            return Ok(true);
        }
        // The projector removes the image layout.
        let mark = projection_mark(name, &Digest::sha256(b""));
        if !self
            .content
            .metadata
            .apply([row.delete(), RetentionTable::key(name).delete(), mark])
            .await?
        {
            return Ok(false);
        }
        if self.has_content(name).await? {
            // A push had found the row before it was deleted. If this process dies now, the next
            // sweep adds the row.
            self.content.metadata.apply([row.key.create(&row.value)]).await?;
        }
        self.layouts.wake();
        Ok(true)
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
        let mut forgotten = Vec::new();
        let mut tags = BTreeSet::new();
        // A removal by retention must not look like the last change of its tag afterwards, or a
        // report of images in use would undo it.
        let mut superseded = None;
        let mut rows = self.content.metadata.rows(TagHistoryTable::after(name, None), PAGE);
        while let Some(((_, tag, _), past)) = rows.next().await? {
            if manifests.contains(&past.tag.target()?) {
                deleted.extend(DeletionId::of_past_tag(&tag, &past)?);
                forgotten.extend(
                    superseded.take().and_then(|(of, change)| (of == tag).then_some(change)),
                );
                tags.insert(tag);
                forgotten.push(past.key.delete());
            } else {
                superseded = (past.replaced_by == RETENTION && !past.is_superseded).then(|| {
                    (tag, past.key.put(&PastTagRow { is_superseded: true, ..past.value }))
                });
            }
        }
        if self.remembers_deletions.load(std::sync::atomic::Ordering::Relaxed) {
            self.client_deletions.remember_deletions(name, &deleted).await?;
        }
        let found = self
            .content
            .metadata
            .read_many(tags.iter().map(|tag| TagTable::key(name, tag)))
            .await?;
        let gone = tags
            .into_iter()
            .zip(found)
            .filter(|(_, row)| row.is_none())
            .map(|(tag, _)| ManifestReference::Tag(tag));
        let pulled = gone.chain(manifests.iter().map(|digest| ManifestReference::Digest(*digest)));
        forgotten.extend(pulled.map(|reference| PullsTable::key(name, &reference).delete()));
        self.content.metadata.apply_each(forgotten).await
    }
}
