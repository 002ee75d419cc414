//! Keeps deleted images from returning from an upstream.

use zot_oci::{Descriptor, Digest, ManifestReference, RepositoryName};
use zot_registry_client::RequestDeadlines;

use super::UpstreamImages;
use crate::{failure::UpstreamFailure, upstream::UpstreamRepository};

impl UpstreamImages {
    /// Whether `source` has a tag or a manifest only as a copy of one that a client deleted here.
    /// If a client has pushed it there too, it is no copy.
    pub(crate) async fn is_copy_of_deleted(
        &self,
        source: &UpstreamRepository,
        repository: &RepositoryName,
        reference: &ManifestReference,
        digest: &Digest,
        deadlines: RequestDeadlines,
    ) -> Result<bool, UpstreamFailure> {
        let deleted = self.deleted.was_deleted(repository, reference, digest).await;
        let is_copy = deleted.map_err(UpstreamFailure::unavailable)?
            && source.remote.has_copied(reference, deadlines).await?;
        if is_copy {
            tracing::debug!(%repository, %reference, "skipped, because a client deleted it here and the upstream only copied it");
        }
        Ok(is_copy)
    }

    /// Returns the referrers that `source` lists, without copies of those that clients deleted
    /// here.
    pub(crate) async fn referrers(
        &self,
        source: &UpstreamRepository,
        repository: &RepositoryName,
        subject: &Digest,
        deadlines: RequestDeadlines,
    ) -> Result<Vec<Descriptor>, UpstreamFailure> {
        let mut left = Vec::new();
        for referrer in source.remote.referrers(subject, deadlines).await? {
            let digest = referrer.digest;
            let reference = referrer.digest.into();
            if !self.is_copy_of_deleted(source, repository, &reference, &digest, deadlines).await? {
                left.push(referrer);
            }
        }
        Ok(left)
    }
}
