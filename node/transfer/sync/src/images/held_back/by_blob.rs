//! Decides whether a blob may be fetched: not if only waiting or withdrawn images have it. Clients
//! can know its digest from the upstream, or from another mirror.

use std::time::Duration;

use zot_contract::CallContext;
use zot_oci::{Digest, RepositoryName};
use zot_registry_client::RequestDeadlines;

use super::{HeldBackImages, by_digest::too_new};
use crate::{
    failure::UpstreamFailure,
    images::UpstreamImages,
    upstream::{Sources, UpstreamRepository},
};

/// The most images of a repository that are searched for a blob, and the most manifests of each.
const IMAGES_MAX: usize = 64;
const MANIFESTS_MAX: usize = 64;
/// How long the search may take. The next request continues with the manifests that it has read.
const TIMEOUT: Duration = Duration::from_secs(10);

impl UpstreamImages {
    /// Fails if a blob that is not here belongs to an image that waits, and to none that clients may
    /// have.
    pub(crate) async fn admit_blob(
        &self,
        sources: &Sources,
        repository: &RepositoryName,
        blob: &Digest,
    ) -> Result<(), UpstreamFailure> {
        for source in sources.iter() {
            self.admit_blob_of(source, sources, repository, blob).await?;
        }
        Ok(())
    }

    async fn admit_blob_of(
        &self,
        source: &UpstreamRepository,
        all: &Sources,
        repository: &RepositoryName,
        blob: &Digest,
    ) -> Result<(), UpstreamFailure> {
        let Some(rule) = source.cooldown(repository).filter(|rule| !rule.is_dry_run) else {
            return Ok(());
        };
        // An ordinary pull has just got the manifest, and costs nothing more.
        if self.passing.has_blob(repository, blob) {
            return Ok(());
        }
        let cooldowns = &self.cooldowns;
        let deadlines = RequestDeadlines::new(TIMEOUT, true);
        let records = self.confirmed_records(source, rule, repository, deadlines).await;
        let mut records = records.map_err(UpstreamFailure::unavailable)?;
        // The other upstreams are asked for their own images.
        records.tags.retain(|_, state| {
            state.is_of(source.name()) || !all.iter().any(|other| state.is_of(other.name()))
        });
        let mut refused_until = None;
        let mut waiting = records.waiting(rule, cooldowns.records.now_unix_ms());
        waiting.retain(|(image, _)| !rule.excepts(source, repository, None, image));
        waiting.truncate(IMAGES_MAX);
        for (image, until) in waiting {
            if cooldowns.has_blob(source, &image, blob, deadlines).await? {
                refused_until = Some(until);
                break;
            }
        }
        let Some(until) = refused_until else { return Ok(()) };
        if cooldowns
            .records
            .is_listed(repository, blob)
            .await
            .map_err(UpstreamFailure::unavailable)?
        {
            return Ok(());
        }
        // A platform of a former image may share the layer, and have come through another node.
        let tags: Vec<_> = records.tags.into_keys().take(IMAGES_MAX).collect();
        for tag in tags {
            let cx = CallContext::internal();
            if let Ok(former) = self.registry.stat_manifest(&cx, repository, &tag.into()).await
                && cooldowns.has_blob(source, &former.digest, blob, deadlines).await?
            {
                return Ok(());
            }
        }
        Err(too_new(repository, blob, until))
    }
}

impl HeldBackImages {
    /// Whether an upstream image, or one of its platforms, has a blob.
    async fn has_blob(
        &self,
        source: &UpstreamRepository,
        image: &Digest,
        blob: &Digest,
        deadlines: RequestDeadlines,
    ) -> Result<bool, UpstreamFailure> {
        let mut left = vec![*image];
        for _ in 0..MANIFESTS_MAX {
            let Some(manifest) = left.pop() else { break };
            let parts = self.parts(source, &manifest, deadlines).await?;
            if parts.blobs.contains(blob) {
                return Ok(true);
            }
            left.extend(parts.children.iter().take(MANIFESTS_MAX).rev());
        }
        Ok(false)
    }
}
