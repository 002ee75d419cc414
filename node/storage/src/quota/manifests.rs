//! The manifest allowance of each quota. Manifests have a counter of their own, so that a full quota
//! still takes a release of stored layers. Its row is separate too: earlier releases drop unknown fields.

use std::collections::HashMap;

use zot_contract::RegistryError;
use zot_oci::{Digest, RepositoryName};

use super::{Quotas, space_change::SpaceChange, usage::QuotaCounters};
use crate::{
    Result,
    tables::{DeletedManifestTable, ManifestTable},
};

/// Rows that are read at a time. Each may contain its manifest.
const PAGE: usize = 200;

impl Quotas {
    /// Fails if a manifest is new to a repository, and does not fit into an allowance.
    pub(crate) async fn admit_manifest(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        needed: u64,
    ) -> zot_contract::Result<()> {
        let Some(quotas) = self.counters.load_full() else { return Ok(()) };
        let metadata = self.content.metadata.as_ref();
        for counter in quotas.manifest_counters_of(repository) {
            let limit = counter.quota.limit;
            let fits = |used: u64| used.saturating_add(needed) <= limit;
            // Saving a push reads the usage anew, so only a refusal needs a read of its own.
            if counter.was_read() && fits(counter.used_at_least()) {
                continue;
            }
            quotas.used(counter, metadata).await;
            let used = counter.used_at_least();
            if !fits(used) && self.content.restorable_manifest(repository, digest).await?.is_none()
            {
                let quota = counter.quota.name.clone();
                self.note_refusal(repository, &quota);
                tracing::info!(%repository, quota, limit, used, needed, "manifest exceeds the allowance of its quota, rejecting it");
                return Err(RegistryError::QuotaExceeded { quota, limit, used, needed });
            }
        }
        Ok(())
    }

    /// Counts a manifest that is new to a repository.
    pub(crate) fn count_added_manifest(&self, repository: &RepositoryName, size: u64) {
        self.count_manifest(repository, SpaceChange { added: size, removed: 0 });
    }

    /// Counts a manifest that garbage collection has removed.
    pub fn count_removed_manifest(&self, repository: &RepositoryName, size: u64) {
        self.count_manifest(repository, SpaceChange { added: 0, removed: size });
    }

    fn count_manifest(&self, repository: &RepositoryName, change: SpaceChange) {
        let Some(quotas) = self.counters.load_full() else { return };
        for counter in quotas.manifest_counters_of(repository) {
            counter.note_repository(repository);
            quotas.gather(counter, change);
        }
    }

    /// Sums the manifests of each quota that has an allowance, with those that can be restored.
    pub(super) async fn counted_manifests(&self, quotas: &QuotaCounters) -> Result<Vec<u64>> {
        let mut sums: Vec<Option<u64>> =
            quotas.counters.iter().map(|it| it.manifests.as_ref().map(|_| 0)).collect();
        if sums.iter().all(Option::is_none) {
            return Ok(Vec::new());
        }
        for repository in self.content.repository_names().await? {
            if quotas.manifest_counters_of(&repository).is_empty() {
                continue;
            }
            let bytes = self.manifest_bytes(&repository).await?;
            for (number, _) in quotas.counters_of(&repository) {
                sums[number] = sums[number].map(|sum| sum + bytes);
            }
        }
        Ok(sums.into_iter().flatten().collect())
    }

    pub(super) async fn manifest_bytes(&self, repository: &RepositoryName) -> Result<u64> {
        let metadata = &self.content.metadata;
        // A manifest that was deleted and pushed again has both rows.
        let mut sizes = HashMap::new();
        let mut stored = metadata.rows(ManifestTable::after(repository, None), PAGE);
        while let Some(((_, digest), row)) = stored.next().await? {
            sizes.insert(digest, row.size);
        }
        let mut deleted = metadata.rows(DeletedManifestTable::in_repository(repository), PAGE);
        while let Some(((_, digest), row)) = deleted.next().await? {
            sizes.insert(digest, row.manifest.size);
        }
        Ok(sizes.values().sum())
    }
}
