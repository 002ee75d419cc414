//! Connects the engine with the metadata cache: the reads of clients, and the leases of gateways.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use zot_contract::{
    CachedPulls, CallContext, LeaseGrant, LeaseRenewal, LeaseRevocation, StoredManifest,
};
use zot_oci::{ManifestReference, RepositoryName};
use zot_runtime::{fairness::RequestFlow, tasks::spawn, telemetry::chain};

use super::Engine;
use crate::{
    Result,
    metadata_cache::{CachedReads, MetadataCache},
};

/// The longest time for which a gateway reuses a response.
const REUSED_FOR_MAX: Duration = Duration::from_secs(5);

impl Engine {
    /// Serves the reads of clients from `cache`. The engine's rows must be written through it.
    #[must_use]
    pub fn with_metadata_cache(self, metadata_cache: Option<Arc<MetadataCache>>) -> Self {
        Self { metadata_cache, ..self }
    }

    /// Returns the cache for the reads of clients, if there is one.
    pub fn metadata_cache(&self) -> Option<&Arc<MetadataCache>> {
        self.metadata_cache.as_ref()
    }

    /// Returns an engine for one read of a client, whose rows come from the cache; nothing if there is
    /// no cache, or if this is such an engine.
    pub(super) fn cached(&self, cx: &CallContext, repository: &RepositoryName) -> Option<Self> {
        let reads = CachedReads {
            cache: Arc::clone(self.metadata_cache.as_ref()?),
            metadata: Arc::clone(&self.content.metadata),
            repository: repository.clone(),
            allows_stale: cx.allows_stale,
        };
        let mut engine = self.clone().with_metadata_cache(None);
        engine.content.metadata = Arc::new(reads);
        Some(engine)
    }

    pub(super) async fn renew_gateway_lease(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        LeaseRenewal { id, step, pulls }: LeaseRenewal,
    ) -> Option<LeaseGrant> {
        let (cache, engine) = (self.metadata_cache.as_ref()?, self.cached(cx, repository)?);
        // In a task, so that a slow database does not delay the response to a revocation.
        let name = repository.clone();
        spawn(async move {
            // Statistics are not exempt from queuing, as the renewal is.
            RequestFlow::SHARED.make_current();
            for pulled in pulls {
                if let Err(error) = engine.count_cached_pulls(&name, pulled).await {
                    tracing::debug!(repository = %name, error = %chain(&error), "some pulls are missing from the statistics");
                }
            }
        });
        let valid_for = cache.delegate(repository, id, step).await?;
        // A response that content exists promises half of the time for which it is kept.
        let kept_for = self.content.kept_for.unwrap_or(Duration::MAX);
        Some(LeaseGrant { valid_for, reuse_for: REUSED_FOR_MAX.min(kept_for / 10) })
    }

    pub(super) async fn revoke_own_lease(
        &self,
        repository: &RepositoryName,
        revocation: LeaseRevocation,
    ) -> bool {
        let Some(cache) = &self.metadata_cache else { return false };
        cache.revoke(repository, revocation).await
    }

    async fn count_cached_pulls(
        &self,
        repository: &RepositoryName,
        CachedPulls { reference, digest, count, last_by }: CachedPulls,
    ) -> Result<()> {
        let found = self.content.manifest_row(repository, &digest).await?;
        let Some(row) = found.filter(|row| row.subject.is_none()) else { return Ok(()) };
        // Only a signature under one of cosign's tags is recognised by its content.
        let bytes = match &reference {
            ManifestReference::Tag(tag) if tag.digest_in_name().is_some() => {
                self.content.manifest_bytes(repository, &digest, &row).await?
            }
            _ => Bytes::new(),
        };
        let manifest = StoredManifest { info: row.info(digest)?, bytes };
        self.pulls.count_pulls(&last_by, repository, &reference, &manifest, count);
        Ok(())
    }
}
