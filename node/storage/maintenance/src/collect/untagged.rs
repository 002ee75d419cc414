//! The stored decisions that keep untagged manifests from garbage collection.

use zot_oci::RepositoryName;
use zot_ports::Result;
use zot_storage::tables::{AdoptionTable, KeptUntaggedTable, RetentionTable};

use super::GarbageCollector;
use crate::{garbage::UntaggedRules, rules::RetentionRules};

impl GarbageCollector {
    /// Whether any repository has, or had, rules that keep untagged images. Mostly none has, and no
    /// rows of repositories need to be read.
    pub(crate) async fn has_kept_untagged(&self) -> Result<bool> {
        self.content.metadata.exists(KeptUntaggedTable::key()).await
    }

    /// Returns the rules for the manifests of a repository. If other rules kept those without tags
    /// before, they stay until a run of retention has passed. `has_kept_untagged` is what
    /// [`Self::has_kept_untagged`] returns.
    pub(crate) async fn untagged_rules(
        &self,
        rules: &dyn RetentionRules,
        name: &RepositoryName,
        has_kept_untagged: bool,
    ) -> Result<UntaggedRules> {
        let untagged = rules.untagged(name);
        let are_kept = untagged.are_removed
            && (rules.doubts_untagged(name)
                || has_kept_untagged
                    && self
                        .content
                        .metadata
                        .value(RetentionTable::key(name))
                        .await?
                        .is_some_and(|row| row.keeps_untagged));
        Ok(UntaggedRules { are_removed: untagged.are_removed && !are_kept, ..untagged })
    }

    /// Whether the operator has yet to release the adopted images.
    pub(crate) async fn holds_pinned(&self) -> Result<bool> {
        Ok(self
            .content
            .metadata
            .value(AdoptionTable::key())
            .await?
            .is_some_and(|row| row.holds_pinned))
    }
}
