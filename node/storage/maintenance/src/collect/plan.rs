//! A dry run of garbage collection: lists what it would remove, and when.
//!
//! The decisions are those of a collection. A plan also examines candidates that are not old enough
//! yet, and at what they refer to, as if the manifests that go first were gone.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    time::Duration,
};

use futures::{StreamExt, TryStreamExt, stream};
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName};
use zot_ports::{Result, metadata::RowKey};
use zot_runtime::telemetry::chain;
use zot_storage::tables::{
    BlobTable, CandidateTable, HolderTable, LinkTable, ReferenceTable, rows::BytesLocation,
};

use super::{
    CANDIDATES_AT_A_TIME, PAGE, REPOSITORIES_AT_A_TIME, ROWS_AT_A_TIME, RemovalReason,
    judge::{CandidateRows, RepositoryFacts, UnneededManifest},
    next_round,
    removals::{PlannedRemoval, RepositoryPlan},
};
use crate::{
    GarbageCollector,
    garbage::{GarbageCandidate, UntaggedRules},
    rules::RetentionRules,
};

/// The most removals that a plan names: 50 MB at some 250 bytes each.
const REMOVALS_MAX: usize = 200_000;

/// References and holders read at a time. The first ones mostly decide.
const REFERENCES_AT_A_TIME: usize = 16;

/// The removals of garbage collection, if nothing changes until then.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct GarbageCollectionPlan {
    /// The removals, ordered by repository and time.
    pub removals: Vec<PlannedRemoval>,
    /// Whether there are more removals than a plan can name.
    pub has_more: bool,
}

impl GarbageCollector {
    /// Plans the garbage collection of the repositories that this process `owns`. Names what is
    /// due, and what is going to be.
    ///
    /// Returns nothing where [`Self::collect`] does nothing yet: without
    /// [`zot_storage::Engine::with_collection`], and before the first [sweep](crate::Sweeper::sweep) of a store of
    /// an older release.
    #[boxed]
    pub async fn plan_collection(
        &self,
        rules: &dyn RetentionRules,
        owns: &(dyn Fn(&RepositoryName) -> bool + Send + Sync),
    ) -> Result<Option<GarbageCollectionPlan>> {
        if self.content.kept_for.is_none() || !self.layouts.is_indexed().await? {
            return Ok(None);
        }
        let mut plans: BTreeMap<RepositoryName, RepositoryPlan> = BTreeMap::new();
        let has_kept_untagged = self.has_kept_untagged().await?;
        let mut pages = self.content.metadata.ids(CandidateTable::after(None), PAGE);
        let has_more = loop {
            let page = pages.page().await?;
            let is_full = page.len() == PAGE;
            let mut candidates: BTreeMap<RepositoryName, Vec<GarbageCandidate>> = BTreeMap::new();
            for (since, name, digest) in page {
                if owns(&name) {
                    candidates.entry(name).or_default().push(GarbageCandidate { since, digest });
                }
            }
            let planning = candidates.into_iter().map(|(name, candidates)| {
                let plan = plans.remove(&name).unwrap_or_default();
                async move {
                    let untagged = self.untagged_rules(rules, &name, has_kept_untagged).await?;
                    let plan = self.plan_repository(&name, untagged, candidates, plan).await?;
                    Ok::<_, zot_storage::Error>((name, plan))
                }
            });
            let planned: Vec<_> = stream::iter(planning.collect::<Vec<_>>())
                .buffer_unordered(REPOSITORIES_AT_A_TIME)
                .try_collect()
                .await?;
            plans.extend(planned);
            let is_long =
                plans.values().map(|plan| plan.removals.len()).sum::<usize>() >= REMOVALS_MAX;
            if !is_full || is_long {
                break is_full;
            }
        };
        let mut removals: Vec<_> = plans.into_values().flat_map(|plan| plan.removals).collect();
        self.count_shared_bytes(&mut removals).await?;
        removals.sort_by(|one, other| {
            (&one.repository, one.due_unix_ms).cmp(&(&other.repository, other.due_unix_ms))
        });
        Ok(Some(GarbageCollectionPlan { removals, has_more }))
    }

    /// Adds the removals that follow from some candidates to the plan of a repository.
    pub(super) async fn plan_repository(
        &self,
        name: &RepositoryName,
        rules: UntaggedRules,
        mut candidates: Vec<GarbageCandidate>,
        mut plan: RepositoryPlan,
    ) -> Result<RepositoryPlan> {
        while !candidates.is_empty() {
            let mut next = Vec::new();
            for some in candidates.chunks(ROWS_AT_A_TIME) {
                let mut found = self.find_candidates(name, some).await?;
                if let Some(usage) = self.usage.as_ref().filter(|_| plan.tagged.is_none())
                    && found.rows.iter().any(|rows| rows.manifest.is_some())
                {
                    let used = usage.used_manifests(name).await?;
                    found.tagged.extend(used.workloads.into_keys());
                    if used.unreachable_site.is_some() {
                        found.tagged.extend(some.iter().map(|candidate| candidate.digest));
                    }
                }
                let tagged = plan.tagged.as_ref().unwrap_or(&found.tagged);
                let facts = RepositoryFacts { name, tagged, rules, planned: Some(&plan) };
                let planning =
                    stream::iter(found.rows).map(|rows| self.plan_candidate(facts, rows));
                let planned: Vec<_> =
                    planning.buffer_unordered(CANDIDATES_AT_A_TIME).collect().await;
                for (removals, referred) in planned {
                    removals.into_iter().for_each(|removal| plan.add(removal));
                    next.extend(referred);
                }
            }
            candidates = next_round(next);
        }
        Ok(plan)
    }

    /// The removals that follow from a candidate, and what a removed manifest refers to.
    async fn plan_candidate(
        &self,
        facts: RepositoryFacts<'_>,
        rows: CandidateRows,
    ) -> (Vec<PlannedRemoval>, Vec<GarbageCandidate>) {
        let digest = rows.candidate.digest;
        self.try_plan(facts, rows).await.unwrap_or_else(|error| {
            tracing::warn!(repository = %facts.name, %digest, error = %chain(&error), "could not decide about content: garbage collection keeps it");
            Default::default()
        })
    }

    async fn try_plan(
        &self,
        facts: RepositoryFacts<'_>,
        rows: CandidateRows,
    ) -> Result<(Vec<PlannedRemoval>, Vec<GarbageCandidate>)> {
        let (name, GarbageCandidate { since, digest }) = (facts.name, rows.candidate);
        let (mut removals, mut referred) = (Vec::new(), Vec::new());
        let removal = |is_manifest, reason, due_unix_ms, bytes| PlannedRemoval {
            repository: name.clone(),
            digest,
            is_manifest,
            reason,
            due_unix_ms,
            bytes,
        };
        let is_known =
            facts.planned.is_some_and(|planned| planned.manifest_goes_at(&digest).is_some());
        if !is_known
            && let Some(UnneededManifest { decision, row, .. }) =
                self.judge_manifest(facts, &rows).await?
        {
            let targets = self.content.targets_of(name, &digest, &row).await?;
            referred.extend(targets.into_iter().map(|digest| GarbageCandidate { since, digest }));
            removals.push(removal(true, decision.reason, decision.due, row.size));
        }
        if let Some(row) = &rows.link {
            let link = LinkTable::key(name, &digest).decode(row.clone())?;
            if let Some(decision) = self.judge_link(facts, rows.candidate, &link).await? {
                let own = if link.location() == BytesLocation::Own { link.size } else { 0 };
                removals.push(removal(false, decision.reason, decision.due, own));
            }
        }
        // The repository had it, and may have been the last one.
        if rows.is_gone() && self.shared_bytes(&digest, &HashSet::new()).await? > 0 {
            removals.push(removal(
                false,
                RemovalReason::Unused,
                self.due(rows.candidate, 0, Duration::ZERO),
                0,
            ));
        }
        Ok((removals, referred))
    }

    /// Whether a manifest that the repository has, or that a user can restore, needs some content.
    /// Changes nothing.
    pub(crate) async fn is_needed(&self, name: &RepositoryName, target: &Digest) -> Result<bool> {
        Ok(self.unneeded_once(name, target, &RepositoryPlan::default()).await?.is_none())
    }

    /// Since when no manifest needs some content, if those of a plan are removed. Returns nothing
    /// if another manifest needs it.
    pub(super) async fn unneeded_once(
        &self,
        name: &RepositoryName,
        target: &Digest,
        planned: &RepositoryPlan,
    ) -> Result<Option<u64>> {
        let mut since = 0;
        let mut references = self
            .content
            .metadata
            .ids(ReferenceTable::after(name, target, None), REFERENCES_AT_A_TIME);
        while let page = references.page().await?
            && !page.is_empty()
        {
            let mut others = Vec::new();
            for (_, _, manifest) in page {
                match planned.manifest_goes_at(&manifest) {
                    Some(gone) => since = since.max(gone),
                    None => others.extend([
                        RowKey::Manifest(name.clone(), manifest),
                        RowKey::Deleted(name.clone(), manifest),
                    ]),
                }
            }
            // Interrupted pushes leave references of manifests that do not exist.
            if self.content.metadata.get_many(&others).await?.iter().any(Option::is_some) {
                return Ok(None);
            }
        }
        Ok(Some(since))
    }

    /// Adds the bytes of shared blobs that no repository keeps to the last removal of each.
    pub(super) async fn count_shared_bytes(&self, removals: &mut [PlannedRemoval]) -> Result<()> {
        let mut last: BTreeMap<Digest, usize> = BTreeMap::new();
        let mut leaving: HashMap<Digest, HashSet<RepositoryName>> = HashMap::new();
        for (index, removal) in
            removals.iter().enumerate().filter(|(_, removal)| !removal.is_manifest)
        {
            leaving.entry(removal.digest).or_default().insert(removal.repository.clone());
            let last = last.entry(removal.digest).or_insert(index);
            if removals[*last].due_unix_ms < removal.due_unix_ms {
                *last = index;
            }
        }
        let counting = last.into_iter().map(|(digest, index)| {
            let leaving = leaving.remove(&digest).unwrap_or_default();
            async move {
                Ok::<_, zot_storage::Error>((index, self.shared_bytes(&digest, &leaving).await?))
            }
        });
        let counted: Vec<_> = stream::iter(counting.collect::<Vec<_>>())
            .buffer_unordered(CANDIDATES_AT_A_TIME)
            .try_collect()
            .await?;
        counted.into_iter().for_each(|(index, bytes)| removals[index].bytes += bytes);
        Ok(())
    }

    /// The bytes of a shared blob that become free once these repositories no longer have it.
    async fn shared_bytes(
        &self,
        digest: &Digest,
        leaving: &HashSet<RepositoryName>,
    ) -> Result<u64> {
        let Some(blob) = self.content.metadata.value(BlobTable::key(digest)).await? else {
            return Ok(0);
        };
        let mut holders =
            self.content.metadata.ids(HolderTable::of_blob(digest), REFERENCES_AT_A_TIME);
        while let page = holders.page().await?
            && !page.is_empty()
        {
            let others = page
                .iter()
                .filter(|(_, name)| !leaving.contains(name))
                .map(|(_, name)| LinkTable::key(name, digest));
            if self.content.metadata.read_many(others).await?.iter().any(Option::is_some) {
                return Ok(0);
            }
        }
        Ok(blob.size)
    }
}
