//! Removes the candidates that a repository does not need.

use std::{collections::HashSet, time::Duration};

use zot_oci::{Digest, ManifestReference};
use zot_ports::{Result, metadata::RowCondition};
use zot_runtime::telemetry::{AUDITED, AUDITED_ONLY, chain};
use zot_storage::{
    DeletionId,
    tables::{DeletedManifestTable, LinkTable},
};
use zot_timing::milliseconds;

use super::{
    RemovalReason,
    judge::{CandidateRows, RepositoryFacts, UnneededManifest},
};
use crate::{
    GarbageCollector,
    garbage::{GarbageCandidate, GarbageCollectionResult},
};

/// A candidate after the decision about it was carried out.
pub(super) struct GarbageCandidateOutcome {
    pub(super) candidate: GarbageCandidate,
    /// When the candidate should count as unneeded since, if it has to be examined again.
    pub(super) later: Option<u64>,
    /// Whether a push was using the name of its bytes, so that they are still there.
    pub(super) is_busy: bool,
    /// The content that a removed manifest referred to.
    pub(super) referred: Vec<GarbageCandidate>,
    /// The manifest, if it can no longer be restored.
    pub(super) forgotten: Option<Digest>,
    /// Its deletion, if a client had deleted it.
    pub(super) deletion: Option<DeletionId>,
    pub(super) collected: GarbageCollectionResult,
}

impl GarbageCandidateOutcome {
    fn kept(candidate: GarbageCandidate) -> Self {
        Self {
            candidate,
            later: None,
            is_busy: false,
            referred: Vec::new(),
            forgotten: None,
            deletion: None,
            collected: GarbageCollectionResult::default(),
        }
    }
}

impl GarbageCollector {
    /// Removes a candidate if the repository no longer needs it. If that fails, the candidate is
    /// examined again later.
    pub(super) async fn settle_candidate(
        &self,
        facts: RepositoryFacts<'_>,
        approved: Option<&HashSet<ManifestReference>>,
        rows: CandidateRows,
    ) -> GarbageCandidateOutcome {
        let candidate = rows.candidate;
        self.try_settle(facts, approved, rows).await.unwrap_or_else(|error| {
            tracing::warn!(
                repository = %facts.name, digest = %candidate.digest, error = %chain(&error),
                "garbage collection could not decide about content; it stays, and is checked again later"
            );
            GarbageCandidateOutcome { later: Some(self.content.wall.unix_ms()), ..GarbageCandidateOutcome::kept(candidate) }
        })
    }

    async fn try_settle(
        &self,
        facts: RepositoryFacts<'_>,
        approved: Option<&HashSet<ManifestReference>>,
        rows: CandidateRows,
    ) -> Result<GarbageCandidateOutcome> {
        let name = facts.name;
        let candidate = rows.candidate;
        let mut settled = GarbageCandidateOutcome::kept(candidate);
        // It was pushed again. Or it is being deleted: a remote store reads one row after the
        // other.
        if let (Some(_), Some(deleted)) = (&rows.manifest, &rows.deleted)
            && self.content.manifest_row(name, &candidate.digest).await?.is_some()
        {
            let stale = DeletedManifestTable::key(name, &candidate.digest);
            self.content
                .metadata
                .apply([stale.delete_if(RowCondition::Version(deleted.version))])
                .await?;
        }
        if let Some(UnneededManifest { decision, key, version, row }) =
            self.judge_manifest(facts, &rows).await?
            && self.is_due(&mut settled, decision.due, facts.rules.kept_for)
        {
            if rows.manifest.is_some()
                && approved.is_some_and(|approved| !approved.contains(&candidate.digest.into()))
            {
                // Every run examines it again. With this time, the candidates that sweeps add become one.
                settled.later = Some(row.pushed_unix_ms.min(candidate.since));
                return Ok(settled);
            }
            self.remove_manifest(&mut settled, name, (key, version), &row).await?;
            let reference = &candidate.digest;
            match rule(decision.reason) {
                _ if settled.forgotten.is_none() => {}
                Some(reason) => {
                    tracing::info!(target: AUDITED, module = "gc", repository = %name, %reference, decision = "delete", reason, "removed untagged manifest");
                }
                None => {
                    tracing::info!(target: AUDITED_ONLY, module = "gc", repository = %name, %reference, decision = "delete", "removed manifest")
                }
            }
        }
        match &rows.link {
            Some(row) => {
                let link = LinkTable::key(name, &candidate.digest).decode(row.clone())?;
                if let Some(decision) = self.judge_link(facts, candidate, &link).await?
                    && self.is_due(&mut settled, decision.due, Duration::ZERO)
                {
                    self.remove_link(&mut settled, name, row.version, &link).await?;
                    if settled.collected.blobs > 0 {
                        let digest = &candidate.digest;
                        let bytes = link.size;
                        tracing::info!(target: AUDITED_ONLY, module = "gc", repository = %name, %digest, bytes, decision = "delete", "removed blob");
                    }
                } else if settled.later.is_some()
                    && self.pushed_until(name, candidate, &link) > self.content.wall.unix_ms()
                {
                    // With a later time, it would look like the layer of a removed image.
                    settled.later = settled.later.min(Some(link.touched_unix_ms));
                }
            }
            // Another repository may have removed it at the same time, and left the bytes to this
            // one.
            None if rows.is_gone() => self.release(&mut settled, name, None).await?,
            None => {}
        }
        Ok(settled)
    }

    /// Whether a time has come. If not, the candidate waits for it. The next decision adds
    /// `kept_for` to the candidate's time again.
    fn is_due(&self, settled: &mut GarbageCandidateOutcome, due: u64, kept_for: Duration) -> bool {
        if due <= self.content.wall.unix_ms() {
            return true;
        }
        // Collection waits for its own time from then on.
        let waits = kept_for.max(self.content.kept_for.unwrap_or_default());
        let waits = milliseconds(waits);
        settled.later = Some(due.saturating_sub(waits).max(settled.candidate.since));
        false
    }
}

/// The setting that removes manifests for this reason, as in zot's log.
fn rule(reason: RemovalReason) -> Option<&'static str> {
    match reason {
        RemovalReason::Untagged => Some("deleteUntagged"),
        RemovalReason::SubjectGone => Some("deleteReferrers"),
        RemovalReason::Deleted | RemovalReason::Unused => None,
    }
}
