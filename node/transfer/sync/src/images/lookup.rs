//! Looks up manifests at upstream registries, once for all clients that want them.

use std::{sync::Arc, time::Duration};

use tokio::time::Instant;
use zot_contract::{CallContext, StoredManifest};
use zot_oci::{ManifestReference, RepositoryName, Tag};
use zot_registry_client::{CLIENT_TIMEOUT, RequestDeadlines};

use super::{ManifestLookup, UpstreamImages, registries};
use crate::{
    failure::UpstreamFailure,
    tags::LookedUp,
    upstream::{Sources, UpstreamRepository},
};

/// How long each upstream may take to revalidate a stored image, and the least that it gets for a
/// new one.
const TIMEOUT: Duration = Duration::from_secs(10);

impl UpstreamImages {
    /// Asks the upstream registries for a manifest, once for all clients that want it. `is_needed`
    /// allows retries and more time: there is nothing else to serve.
    pub(super) async fn resolve_upstream(
        self: &Arc<Self>,
        repository: &RepositoryName,
        reference: &ManifestReference,
        sources: &Sources,
        is_needed: bool,
    ) -> Result<StoredManifest, UpstreamFailure> {
        let images = Arc::clone(self);
        let sources = Arc::clone(sources);
        let lookup = (repository.clone(), reference.clone(), registries(&sources));
        let key = lookup.clone();
        let asked = async move {
            let response = images.query_upstreams(&lookup.0, &lookup.1, &sources, is_needed).await;
            images.note(lookup, &response);
            response
        };
        let response = self.lookups.result(key, asked).await;
        response
            .unwrap_or_else(|| Err(UpstreamFailure::unavailable("this process is shutting down")))
    }

    /// Returns the manifest of the first registry that has it. One that is silent leaves time for the
    /// next.
    async fn query_upstreams(
        self: &Arc<Self>,
        repository: &RepositoryName,
        reference: &ManifestReference,
        sources: &Sources,
        is_needed: bool,
    ) -> Result<StoredManifest, UpstreamFailure> {
        let begun = Instant::now();
        let has_seen = match reference {
            ManifestReference::Tag(tag) => self.has_seen(repository, tag, sources).await,
            ManifestReference::Digest(_) => false,
        };
        let mut failure = UpstreamFailure::Absent;
        for (number, source) in sources.iter().enumerate() {
            let left = CLIENT_TIMEOUT.saturating_sub(begun.elapsed());
            let is_last = number + 1 == sources.len();
            let longest = if is_needed { share(left, is_last) } else { TIMEOUT };
            let deadlines = RequestDeadlines::new(longest, is_needed);
            match self.query_upstream(source, repository, reference, has_seen, deadlines).await {
                Err(UpstreamFailure::Absent) => {
                    if let ManifestReference::Tag(tag) = reference {
                        self.cooldowns.tag_deleted(source, repository, tag).await;
                    }
                }
                // Another upstream may have a different image of this name.
                Err(too_new @ UpstreamFailure::TooNew { .. }) => return Err(too_new),
                Err(unavailable) => failure = unavailable,
                Ok(manifest) => {
                    self.note_sender(repository, reference, source, &manifest);
                    return Ok(manifest);
                }
            }
        }
        Err(failure)
    }

    /// Remembers which registry has this manifest under a tag.
    fn note_sender(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
        source: &UpstreamRepository,
        manifest: &StoredManifest,
    ) {
        if let ManifestReference::Tag(tag) = reference {
            self.tags.note(&LookedUp::at(source, repository, tag), Some(manifest.info.digest));
        }
    }

    /// Returns the manifest that a registry has, unless it only copied a tag that was deleted here.
    async fn query_upstream(
        self: &Arc<Self>,
        source: &UpstreamRepository,
        repository: &RepositoryName,
        reference: &ManifestReference,
        has_seen: bool,
        deadlines: RequestDeadlines,
    ) -> Result<StoredManifest, UpstreamFailure> {
        let manifest = self.fetch(source, repository, reference, has_seen, deadlines).await?;
        let digest = &manifest.info.digest;
        // An index may list an image that was deleted by its digest.
        if let ManifestReference::Tag(_) = reference
            && self.is_copy_of_deleted(source, repository, reference, digest, deadlines).await?
        {
            return Err(UpstreamFailure::Absent);
        }
        Ok(manifest)
    }

    /// Asks for the digest first if the registry here `has_seen` the tag, because the manifest may
    /// be known then. That costs less, and Docker Hub does not count it as a pull.
    async fn fetch(
        self: &Arc<Self>,
        source: &UpstreamRepository,
        repository: &RepositoryName,
        reference: &ManifestReference,
        has_seen: bool,
        deadlines: RequestDeadlines,
    ) -> Result<StoredManifest, UpstreamFailure> {
        let mut admitted = None;
        if has_seen && let Some(digest) = source.remote.digest(reference, deadlines).await? {
            if let Some(former) =
                self.admit(source, repository, reference, &digest, deadlines).await?
            {
                return Ok(former);
            }
            if let Some(manifest) = self.known(repository, &digest).await {
                return Ok(manifest);
            }
            admitted = Some(digest);
        }
        let manifest = source.manifest(reference, deadlines).await?;
        let digest = &manifest.info.digest;
        if admitted != Some(*digest)
            && let Some(former) =
                self.admit(source, repository, reference, digest, deadlines).await?
        {
            return Ok(former);
        }
        if source.upstream.only_signed
            && !self.covered.permit(source, repository, reference, &manifest, deadlines).await?
        {
            tracing::debug!(%repository, %reference, "not served, because it is not signed and `onlySigned` is set");
            return Err(UpstreamFailure::Absent);
        }
        Ok(manifest)
    }

    /// Whether a tag is stored here, or was passed on.
    async fn has_seen(&self, repository: &RepositoryName, tag: &Tag, sources: &Sources) -> bool {
        let looked_up = LookedUp {
            repository: repository.clone(),
            tag: tag.clone(),
            registries: registries(sources),
        };
        self.last_digest(&looked_up).is_some()
            || self
                .registry
                .stat_manifest(
                    &CallContext::internal(),
                    repository,
                    &ManifestReference::Tag(tag.clone()),
                )
                .await
                .is_ok()
    }

    fn note(
        &self,
        (repository, reference, registries): ManifestLookup,
        response: &Result<StoredManifest, UpstreamFailure>,
    ) {
        if let Ok(manifest) = response {
            self.passing.add(&repository, manifest);
        }
        let ManifestReference::Tag(tag) = reference else { return };
        let looked_up = LookedUp { repository, tag, registries };
        match response {
            Ok(manifest) => self.tags.note(&looked_up, Some(manifest.info.digest)),
            Err(UpstreamFailure::Absent) => self.tags.note(&looked_up, None),
            Err(UpstreamFailure::Unavailable { .. } | UpstreamFailure::TooNew { .. }) => {}
        }
    }
}

/// Returns how much of the time that is `left` goes to an upstream. The next ones share one reserve:
/// those that lack the image respond at once, so their number must not shorten the wait.
fn share(left: Duration, is_last: bool) -> Duration {
    let reserve = if is_last { Duration::ZERO } else { TIMEOUT };
    left.saturating_sub(reserve).max(TIMEOUT)
}
