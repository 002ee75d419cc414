//! Decides about the deletion of a blob or manifest that another manifest refers to.
//!
//! Distribution allows it, and cleanup scripts for it delete the parts of an image first. The
//! manifests and their references stay, as after the push of a sparse index or the adoption of an
//! incomplete image.
//!
//! The deletion is conditional on a row that it has read before this check. A push that tags a
//! manifest rewrites the rows of what that lists, so it is either seen here or makes the deletion
//! start over.

use std::sync::Arc;

use zot_contract::Result;
use zot_oci::{Digest, RepositoryName};

use crate::{
    changes::{ChangeOrigin, undeletable},
    content::ContentStore,
    immutable_tags::ImmutableTags,
};

/// Checks deletions against the references of manifests.
#[derive(Debug, Clone)]
pub(crate) struct ReferenceCheck {
    pub(crate) content: ContentStore,
    pub(crate) immutable_tags: Arc<ImmutableTags>,
    pub(crate) imitates_distribution: bool,
}

impl ReferenceCheck {
    /// Returns a manifest whose reference to `target` prevents its deletion. Fails if an immutable
    /// tag prevents it.
    pub(super) async fn blocking_manifest(
        &self,
        origin: ChangeOrigin<'_>,
        repository: &RepositoryName,
        target: &Digest,
    ) -> Result<Option<Digest>> {
        let manifest = self.content.referencing_manifest(repository, target).await?;
        let is_of_client = matches!(origin, ChangeOrigin::Client);
        if manifest.is_none() || !self.imitates_distribution || !is_of_client {
            return Ok(manifest);
        }
        self.check_immutable_images(repository, target).await.map(|()| None)
    }

    /// Fails if `target` is part of the image of an immutable tag, at any depth. A tag that may be
    /// deleted but not moved counts too, because its image would change.
    async fn check_immutable_images(
        &self,
        repository: &RepositoryName,
        target: &Digest,
    ) -> Result<()> {
        self.immutable_tags.refresh_tag_rules(true).await?;
        let mut immutable = Vec::new();
        for (tag, digest) in self.content.tags(repository).await? {
            // The deletion of a manifest checks its own tags.
            if digest != *target
                && self
                    .immutable_tags
                    .tag_protection(repository, &tag, &digest)
                    .await?
                    .is_protected()
            {
                immutable.push((tag, digest));
            }
        }
        if immutable.is_empty() {
            return Ok(());
        }
        let (images, _) = self.content.manifests_with(repository, target).await?;
        match immutable.iter().find(|(_, digest)| images.contains(digest)) {
            Some((tag, digest)) => Err(undeletable(repository, tag, digest).into()),
            None => Ok(()),
        }
    }
}
