//! Counts the space that becomes free if retention removes tags.

use std::collections::HashMap;

use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName};
use zot_ports::Result;

use super::removals::RepositoryPlan;
use crate::{
    GarbageCollector,
    garbage::{GarbageCandidate, UntaggedRules},
    rules::{RetentionRules, TagDecision},
};

impl GarbageCollector {
    /// Returns the bytes that become free by each decision about a repository, in their order, once
    /// garbage collection has removed what they leave.
    ///
    /// A layer of several removed tags counts for the last of them. One that another repository has
    /// counts for none.
    #[boxed]
    pub async fn freed_by(
        &self,
        rules: &dyn RetentionRules,
        name: &RepositoryName,
        decisions: &[TagDecision],
    ) -> Result<Vec<u64>> {
        let mut tags: HashMap<Digest, usize> = HashMap::new();
        decisions
            .iter()
            .filter(|decision| decision.tag.is_some())
            .for_each(|decision| *tags.entry(decision.digest).or_default() += 1);
        // Retention releases the cached images that it removes.
        let releasing = Self { keeps_used_copies: false, ..self.clone() };
        let untagged = rules.untagged(name);
        let untagged = UntaggedRules {
            are_removed: untagged.are_removed || rules.limits_untagged(name),
            ..untagged
        };
        let mut plan = RepositoryPlan::with_tagged(tags.keys().copied());
        let mut ends = Vec::with_capacity(decisions.len());
        for TagDecision { tag, digest, keeps, .. } in decisions {
            if !keeps {
                if let Some(tags) = tags.get_mut(digest).filter(|_| tag.is_some()) {
                    *tags -= 1;
                    if *tags == 0 {
                        plan.untag(digest);
                    }
                }
                let candidate =
                    GarbageCandidate { since: self.content.wall.unix_ms(), digest: *digest };
                plan = releasing.plan_repository(name, untagged, vec![candidate], plan).await?;
            }
            ends.push(plan.removals.len());
        }
        self.count_shared_bytes(&mut plan.removals).await?;
        let mut begin = 0;
        let freed = ends.into_iter().map(|end| {
            plan.removals[std::mem::replace(&mut begin, end)..end]
                .iter()
                .map(|removal| removal.bytes)
                .sum()
        });
        Ok(freed.collect())
    }
}
