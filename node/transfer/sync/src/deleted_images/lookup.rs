//! Keeps deleted images from returning from an upstream.

use zot_oci::{Descriptor, Digest, ManifestReference, RepositoryName};

use crate::{
    failure::UpstreamFailure,
    images::UpstreamImages,
    upstream::{UpstreamDeadlines, UpstreamRepository},
};

impl UpstreamImages {
    /// Whether `source` has a tag or a manifest only as a copy of one that a client deleted here.
    /// If a client has pushed it there too, it is no copy.
    pub(crate) async fn is_copy_of_deleted(
        &self,
        source: &UpstreamRepository,
        repository: &RepositoryName,
        reference: &ManifestReference,
        digest: &Digest,
        patience: UpstreamDeadlines,
    ) -> Result<bool, UpstreamFailure> {
        let deleted = self.deleted.was_deleted(repository, reference, digest).await;
        let is_copy = deleted.map_err(UpstreamFailure::unavailable)?
            && source.has_copied(reference, patience).await?;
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
        patience: UpstreamDeadlines,
    ) -> Result<Vec<Descriptor>, UpstreamFailure> {
        let mut left = Vec::new();
        for referrer in source.referrers(subject, patience).await? {
            let (digest, reference) = (referrer.digest, referrer.digest.into());
            if !self.is_copy_of_deleted(source, repository, &reference, &digest, patience).await? {
                left.push(referrer);
            }
        }
        Ok(left)
    }
}
