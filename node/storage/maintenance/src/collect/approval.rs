//! Submits the removals of manifests to the sources of images in use.

use std::collections::HashSet;

use futures::future::join_all;
use zot_oci::ManifestReference;
use zot_ports::Result;

use super::{
    CANDIDATES_AT_A_TIME,
    judge::{CandidateRows, RepositoryFacts},
};
use crate::{GarbageCollector, usage::ProposedRemoval};

impl GarbageCollector {
    /// Returns the manifests of some candidates that may go now; nothing if no approval is needed.
    pub(super) async fn approved_manifests(
        &self,
        facts: RepositoryFacts<'_>,
        candidates: &[CandidateRows],
    ) -> Result<Option<HashSet<ManifestReference>>> {
        let Some(usage) = &self.usage else { return Ok(None) };
        let stored: Vec<_> = candidates.iter().filter(|rows| rows.manifest.is_some()).collect();
        if stored.is_empty() || !usage.has_sources().await? {
            return Ok(None);
        }
        let mut proposed = Vec::new();
        for some in stored.chunks(CANDIDATES_AT_A_TIME) {
            let judging: Vec<_> =
                some.iter().map(|rows| self.judge_manifest(facts, rows)).collect();
            for (rows, judged) in some.iter().zip(join_all(judging).await) {
                // A failure is logged when the candidate is settled.
                if let Ok(Some(unneeded)) = judged
                    && unneeded.decision.due <= self.content.wall.unix_ms()
                {
                    let (digest, version) = (rows.candidate.digest, unneeded.version);
                    proposed.push(ProposedRemoval { reference: digest.into(), digest, version });
                }
            }
        }
        usage.approve(facts.name, proposed).await.map(Some)
    }
}
