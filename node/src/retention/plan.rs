//! What the next run of retention does with a repository. `zot retention plan`, the previews of
//! projects and the forecast only present it.

use zot_macros::boxed;
use zot_maintenance::{Retention, RetentionHold, RetentionRules, TagDecision};
use zot_oci::RepositoryName;

/// The decisions about the images of a repository, and their effects.
pub(crate) struct RetentionPlan {
    pub(crate) decisions: Vec<TagDecision>,
    /// The bytes that each decision frees.
    pub(crate) freed: Vec<u64>,
    /// The hold that postpones the removals.
    pub(crate) hold: Option<RetentionHold>,
}

impl RetentionPlan {
    /// Reads the whole repository, and changes nothing.
    #[boxed]
    pub(crate) async fn compute(
        retention: &Retention,
        rules: &dyn RetentionRules,
        name: &RepositoryName,
    ) -> zot_storage::Result<Self> {
        let decisions = retention.plan_retention(rules, name).await?;
        if decisions.iter().all(|decision| decision.keeps) {
            return Ok(Self { freed: vec![0; decisions.len()], decisions, hold: None });
        }
        let freed = retention.collector.freed_by(rules, name, &decisions).await?;
        let hold = retention.retention_hold(rules, name, &decisions).await?;
        Ok(Self { decisions, freed, hold })
    }
}
