//! Evaluates candidates. It changes nothing: a [collection](super::settle) executes the decisions,
//! and a [plan](super::plan) reports them.

use std::{collections::HashSet, time::Duration};

use zot_oci::{Digest, RepositoryName};
use zot_ports::{
    Result,
    metadata::{Row, RowKey, TableRow},
};
use zot_storage::{
    CopyLifetime, SCANNER,
    tables::{
        DeletedManifestTable, ManifestTable,
        rows::{LinkRow, ManifestRow},
    },
};

use super::removals::{RemovalReason, RepositoryPlan};
use crate::{
    GarbageCollector,
    garbage::{GarbageCandidate, UntaggedRules, after, tagged_manifests},
};

/// The shortest time until a manifest that another site has yet to fetch is examined again.
const AWAITED_MIN: Duration = Duration::from_secs(1);

/// Candidates of a repository with their rows, and the manifests that tags point to.
pub(super) struct FoundCandidates {
    pub(super) rows: Vec<CandidateRows>,
    /// Read after the rows, so that a removal conflicts with a tag that is pushed later.
    pub(super) tagged: HashSet<Digest>,
}

/// The rows that a repository has for the digest of a candidate. They are decoded later, so that a
/// damaged one does not stop the other candidates.
pub(super) struct CandidateRows {
    pub(super) candidate: GarbageCandidate,
    pub(super) manifest: Option<Row>,
    pub(super) deleted: Option<Row>,
    pub(super) link: Option<Row>,
}

impl CandidateRows {
    pub(super) fn is_gone(&self) -> bool {
        self.manifest.is_none() && self.deleted.is_none() && self.link.is_none()
    }
}

/// The facts about a repository on which decisions are based.
#[derive(Clone, Copy)]
pub(super) struct RepositoryFacts<'a> {
    pub(super) name: &'a RepositoryName,
    /// The manifests that tags point to.
    pub(super) tagged: &'a HashSet<Digest>,
    pub(super) rules: UntaggedRules,
    /// The removals of a plan. Absent in a collection, which has removed the rows.
    pub(super) planned: Option<&'a RepositoryPlan>,
}

/// The decision that a repository does not need some content.
#[derive(Debug, Clone, Copy)]
pub(super) struct RemovalDecision {
    /// When it may be removed, in milliseconds since the Unix epoch.
    pub(super) due: u64,
    pub(super) reason: RemovalReason,
}

/// A manifest that a repository does not need, by its row.
pub(super) struct UnneededManifest {
    pub(super) decision: RemovalDecision,
    pub(super) key: RowKey,
    pub(super) version: u64,
    pub(super) row: ManifestRow,
}

impl GarbageCollector {
    pub(super) async fn find_candidates(
        &self,
        name: &RepositoryName,
        candidates: &[GarbageCandidate],
    ) -> Result<FoundCandidates> {
        let keys = candidates.iter().flat_map(|GarbageCandidate { digest, .. }| {
            [
                RowKey::Manifest(name.clone(), *digest),
                RowKey::Deleted(name.clone(), *digest),
                RowKey::Link(name.clone(), *digest),
            ]
        });
        let mut found =
            self.content.metadata.get_many(&keys.collect::<Vec<_>>()).await?.into_iter();
        let mut next = || found.next().flatten();
        let rows = candidates.iter().map(|candidate| CandidateRows {
            candidate: *candidate,
            manifest: next(),
            deleted: next(),
            link: next(),
        });
        let rows: Vec<_> = rows.collect();
        let tagged = if rows.iter().any(|rows| rows.manifest.is_some()) {
            tagged_manifests(&self.content, name).await?
        } else {
            HashSet::new()
        };
        Ok(FoundCandidates { rows, tagged })
    }

    /// Decides about the manifest of a candidate, or about the one that a client deleted. Returns
    /// nothing if there is none, or if it stays.
    pub(super) async fn judge_manifest(
        &self,
        facts: RepositoryFacts<'_>,
        rows: &CandidateRows,
    ) -> Result<Option<UnneededManifest>> {
        let candidate = rows.candidate;
        if let Some(row) = rows.manifest.clone() {
            let TableRow { key, value: row, version } =
                ManifestTable::key(facts.name, &candidate.digest).decode(row)?;
            let decision = self.judge_stored(facts, candidate, &row).await?;
            return Ok(decision.map(|decision| UnneededManifest {
                decision,
                key: key.raw,
                version,
                row,
            }));
        }
        let Some(row) = rows.deleted.clone() else { return Ok(None) };
        let TableRow { key, value: deleted, version } =
            DeletedManifestTable::key(facts.name, &candidate.digest).decode(row)?;
        let due =
            self.due(candidate, deleted.deleted_unix_ms, self.content.kept_for.unwrap_or_default());
        let decision = RemovalDecision { due, reason: RemovalReason::Deleted };
        Ok(Some(UnneededManifest { decision, key: key.raw, version, row: deleted.manifest }))
    }

    /// Decides about a manifest that the repository has.
    async fn judge_stored(
        &self,
        facts: RepositoryFacts<'_>,
        candidate: GarbageCandidate,
        row: &ManifestRow,
    ) -> Result<Option<RemovalDecision>> {
        if facts.tagged.contains(&candidate.digest) {
            return Ok(None);
        }
        if row.is_pinned && self.holds_pinned().await? {
            return Ok(None);
        }
        // What the registry attached itself goes with its image, whatever the policy says about the
        // referrers of clients.
        let removes_referrers = facts.rules.removes_referrers || row.pushed_by == SCANNER;
        let facts =
            RepositoryFacts { rules: UntaggedRules { removes_referrers, ..facts.rules }, ..facts };
        let (allowed, reason) = match &row.subject {
            Some(subject) => (
                self.subject_gone_since(facts, &subject.try_into()?).await?,
                RemovalReason::SubjectGone,
            ),
            None => {
                ((facts.rules.are_removed && !row.is_pinned).then_some(0), RemovalReason::Untagged)
            }
        };
        let Some(allowed) = allowed else { return Ok(None) };
        let Some(unneeded) = self.unneeded_since(facts, &candidate.digest).await? else {
            return Ok(None);
        };
        let due =
            self.due(candidate, row.pushed_unix_ms.max(row.touched_unix_ms), facts.rules.kept_for);
        let due = due.max(self.awaited_until(facts.name, candidate).await?);
        let due =
            match self.untagged_copies.copy_lifetime(facts.name, &candidate.digest, row).await? {
                _ if !self.keeps_used_copies => due,
                CopyLifetime::Until(until) => due.max(until),
                CopyLifetime::WhileThereIsRoom => return Ok(None),
            };
        Ok(Some(RemovalDecision { due: due.max(allowed).max(unneeded), reason }))
    }

    /// When to re-examine a manifest that another site has yet to fetch; zero for any other.
    async fn awaited_until(
        &self,
        name: &RepositoryName,
        candidate: GarbageCandidate,
    ) -> Result<u64> {
        let is_awaited = self.replication.is_awaited(name, &candidate.digest.into()).await?;
        let kept_for = self.content.kept_for.unwrap_or_default().max(AWAITED_MIN);
        Ok(if is_awaited { after(self.content.wall.unix_ms(), kept_for) } else { 0 })
    }

    /// Decides about the blob of a candidate. Returns nothing if it stays.
    pub(super) async fn judge_link(
        &self,
        facts: RepositoryFacts<'_>,
        candidate: GarbageCandidate,
        link: &LinkRow,
    ) -> Result<Option<RemovalDecision>> {
        let Some(unneeded) = self.unneeded_since(facts, &candidate.digest).await? else {
            return Ok(None);
        };
        let due =
            self.due(candidate, link.touched_unix_ms, self.content.kept_for.unwrap_or_default());
        let due = due.max(self.pushed_until(facts.name, candidate, link));
        Ok(Some(RemovalDecision { due: due.max(unneeded), reason: RemovalReason::Unused }))
    }

    /// The time at which content that was last needed at `touched` may be removed.
    pub(super) fn due(&self, candidate: GarbageCandidate, touched: u64, kept_for: Duration) -> u64 {
        // Collection examines a candidate only after its own time.
        after(touched.max(candidate.since), kept_for)
            .max(after(candidate.since, self.content.kept_for.unwrap_or_default()))
    }

    /// Since when no manifest needs some content; zero if none needs it. Returns nothing if one
    /// goes on needing it.
    async fn unneeded_since(
        &self,
        facts: RepositoryFacts<'_>,
        digest: &Digest,
    ) -> Result<Option<u64>> {
        match facts.planned {
            Some(planned) => self.unneeded_once(facts.name, digest, planned).await,
            None => Ok(self.content.needs(facts.name, digest).await?.is_none().then_some(0)),
        }
    }

    /// Since when a subject is gone, if its referrers may go too.
    async fn subject_gone_since(
        &self,
        facts: RepositoryFacts<'_>,
        subject: &Digest,
    ) -> Result<Option<u64>> {
        if !facts.rules.removes_referrers {
            return Ok(None);
        }
        if let Some(gone) = facts.planned.and_then(|planned| planned.manifest_goes_at(subject)) {
            return Ok(Some(gone));
        }
        if self.content.manifest_row(facts.name, subject).await?.is_some() {
            return Ok(None);
        }
        let Some(deleted) =
            self.content.metadata.value(DeletedManifestTable::key(facts.name, subject)).await?
        else {
            return Ok(Some(0));
        };
        // Until then it can be restored, and needs its signatures again.
        Ok(Some(after(deleted.deleted_unix_ms, self.content.kept_for.unwrap_or_default())))
    }
}
