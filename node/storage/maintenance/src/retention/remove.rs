//! Removes untagged manifests that a policy does not keep, unless clients have used them since the
//! decision.

use zot_oci::{Digest, RepositoryName};
use zot_ports::Result;
use zot_storage::tables::{ManifestTable, rows::ManifestRow};

use super::Retention;
use crate::{
    garbage::{GarbageCandidate, GarbageCollectionResult, UntaggedRules},
    rules::TagDecision,
};

impl Retention {
    /// Removes untagged manifests, unless a client has pulled or needed them since the decision.
    pub(super) async fn remove_untagged(
        &self,
        rules: UntaggedRules,
        name: &RepositoryName,
        mut decisions: Vec<TagDecision>,
    ) -> Result<GarbageCollectionResult> {
        if decisions.is_empty() {
            return Ok(GarbageCollectionResult::default());
        }
        self.pulls.save_pulls().await?;
        let pulls = self.pulls.pulls(name).await?;
        decisions.retain(|decision| {
            pulls.get(&decision.digest.into()).and_then(|pulls| pulls.last_use())
                == decision.pulled_unix_ms
        });
        for decision in &decisions {
            self.unpin(name, &decision.digest).await?;
            self.untagged_copies
                .release_copy(name, &decision.digest, self.content.wall.unix_ms())
                .await?;
        }
        let candidates = decisions.iter().map(|decision| GarbageCandidate {
            since: decision.pushed_unix_ms,
            digest: decision.digest,
        });
        // The policy has decided about these manifests, but not about those that they list.
        let [decided, referred] =
            [true, false].map(|are_removed| UntaggedRules { are_removed, ..rules });
        self.collector.collect_repository(name, decided, referred, candidates.collect()).await
    }

    /// Lets garbage collection remove a manifest. After a conflict, the next run decides again.
    async fn unpin(&self, name: &RepositoryName, digest: &Digest) -> Result<()> {
        let found = self.content.metadata.read(ManifestTable::key(name, digest)).await?;
        let Some(row) = found.filter(|row| row.is_pinned) else { return Ok(()) };
        self.content
            .metadata
            .apply([row.replace(&ManifestRow { is_pinned: false, ..row.value.clone() })])
            .await
            .map(drop)
    }
}
