//! Decides about the deletion of a blob or manifest that another manifest refers to.
//!
//! Distribution allows it, and cleanup scripts for it delete the parts of an image first. The
//! manifests and their references stay, as after the push of a sparse index or the adoption of an
//! incomplete image.
//!
//! The deletion is conditional on a row that it has read before this check. A push that tags a
//! manifest rewrites the rows of what that lists, so it is either seen here or makes the deletion
//! start over.

use zot_contract::{CallContext, Result};
use zot_oci::{Digest, RepositoryName};

use super::{Engine, manifests::undeletable};
use crate::{
    metadata::{RowKey, RowRange, rows::TagRow},
    replication::ChangeSource,
};

/// Tags read at a time.
const TAGS_AT_A_TIME: usize = 1000;

impl Engine {
    /// Returns a manifest whose reference to `target` prevents its deletion. Fails if an immutable
    /// tag prevents it.
    pub(super) async fn blocking_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        target: &Digest,
    ) -> Result<Option<Digest>> {
        let manifest = self.content.referencing_manifest(repository, target).await?;
        let is_of_client = !cx.is_internal && matches!(self.content.source, ChangeSource::Here);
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
        let content = &self.content;
        content.refresh_tag_rules(true).await?;
        let mut immutable = Vec::new();
        let mut rows =
            content.metadata.scan_all(RowRange::Tags(repository.clone(), None), TAGS_AT_A_TIME);
        while let Some((key, row)) = rows.next().await? {
            let RowKey::Tag(_, tag) = &key else { continue };
            let digest = Digest::try_from(&row.read::<TagRow>(&key)?.digest)?;
            // The deletion of a manifest checks its own tags.
            if digest != *target
                && content.tag_protection(repository, tag, &digest).await?.is_protected()
            {
                immutable.push((tag.clone(), digest));
            }
        }
        if immutable.is_empty() {
            return Ok(());
        }
        let (images, _) = content.manifests_with(repository, target).await?;
        match immutable.iter().find(|(_, digest)| images.contains(digest)) {
            Some((tag, digest)) => Err(undeletable(repository, tag, digest)),
            None => Ok(()),
        }
    }
}
