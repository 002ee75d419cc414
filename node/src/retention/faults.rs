//! Marks the removals that a fault in the policies may cause, so that they wait for a confirmation.
//!
//! `zot_config` finds the faults. A removal is marked if the faulty rule, as its author meant it,
//! could keep the image.

use zot_config::{
    RepositoryPatternList,
    rule_analysis::{RetentionRisk, RuleFault},
    storage::RetentionPolicyConfig,
};
use zot_maintenance::RetentionDecision;

/// The faults of one policy.
#[derive(Debug, Default)]
pub(super) struct PolicyFaults {
    risks: Vec<RetentionRisk>,
    /// The repositories that it is meant for, and may not get.
    missed: Option<RepositoryPatternList>,
}

impl PolicyFaults {
    /// Those among the `faults` of a list that belong to the policy at `place`.
    pub(super) fn of(policy: &RetentionPolicyConfig, place: usize, faults: &[RuleFault]) -> Self {
        let all = faults.iter().filter_map(|fault| fault.retention.as_ref());
        let risks: Vec<RetentionRisk> =
            all.filter(|(at, _)| *at == place).map(|(_, risk)| risk.clone()).collect();
        let mut missed = Vec::new();
        for risk in &risks {
            match risk {
                RetentionRisk::ShadowedPolicy if policy.repositories.is_empty() => {
                    missed.push("**".to_owned());
                }
                RetentionRisk::ShadowedPolicy => missed.extend_from_slice(&policy.repositories),
                RetentionRisk::MissedRepositories(meant) => missed.extend_from_slice(meant),
                _ => {}
            }
        }
        let missed = Some(missed).filter(|patterns| !patterns.is_empty());
        Self { risks, missed: missed.and_then(|it| RepositoryPatternList::new(&it).ok()) }
    }

    /// Whether the policy has a fault with this effect.
    pub(super) fn has(&self, risk: &RetentionRisk) -> bool {
        self.risks.contains(risk)
    }

    /// Whether the policy at `place` was meant for a repository that has the one at `applied`.
    pub(super) fn misses(&self, name: &str, place: usize, applied: Option<usize>) -> bool {
        // With correct patterns, it would still come after an earlier policy.
        let would_apply = applied.is_none_or(|applied| {
            place < applied || place > applied && self.has(&RetentionRisk::ShadowedPolicy)
        });
        would_apply && self.missed.as_ref().is_some_and(|missed| missed.matches(name))
    }
}

/// Marks a removal, unless the rule that was meant to decide removes the image for certain.
pub(super) fn doubt_unless_agreed(verdict: &mut RetentionDecision, meant: &RetentionDecision) {
    if meant.keeps || meant.needs_confirmation {
        doubt(verdict);
    }
}

/// Marks a removal.
pub(super) fn doubt(verdict: &mut RetentionDecision) {
    verdict.needs_confirmation = !verdict.keeps;
}
