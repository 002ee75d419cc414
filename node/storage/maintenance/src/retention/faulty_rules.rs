//! Holds the removals that a fault in the rules causes, until a person confirms them.
//!
//! The rules say which removals these are. Unlike that of a suspicious run, this hold does not
//! expire, and other removals go on. A process of an earlier release does not know it, and forgets
//! a confirmation when it writes the repository's row.

use zot_oci::RepositoryName;
use zot_ports::Result;
use zot_storage::tables::rows::RetentionRow;

use super::Retention;
use crate::rules::{RetentionRules, TagDecision};

impl Retention {
    /// Releases the removals, if a person has confirmed these rules for the repository.
    pub(super) async fn release_confirmed(
        &self,
        rules: &dyn RetentionRules,
        name: &RepositoryName,
        decisions: &mut [TagDecision],
    ) -> Result<()> {
        if decisions.iter().any(|decision| decision.needs_confirmation) {
            let (known, _) = self.retention_row(name).await?;
            if known.is_fault_confirmed && known.faulty == rules.faults_id(name) {
                decisions.iter_mut().for_each(|decision| decision.needs_confirmation = false);
            }
        }
        Ok(())
    }

    /// Returns whether removals wait for a confirmation. Warns of that once.
    pub(super) async fn report_faults(
        &self,
        rules: &dyn RetentionRules,
        name: &RepositoryName,
        decisions: &[TagDecision],
    ) -> Result<bool> {
        let images = decisions.iter().filter(|decision| decision.needs_confirmation).count();
        if images == 0 {
            return Ok(false);
        }
        let faulty = rules.faults_id(name);
        if self.retention_row(name).await?.0.faulty != faulty {
            let noted = |known| RetentionRow { faulty, is_fault_confirmed: false, ..known };
            self.change_retention_row(name, noted).await?;
            tracing::warn!(
                module = "retention", repository = %name, images,
                "retention holds the removals that a faulty rule causes: correct the rule as its warning says, or run `zot retention confirm CONFIG {name}`"
            );
        }
        Ok(true)
    }
}
