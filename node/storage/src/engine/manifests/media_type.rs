//! Keeps the media type of a stored manifest.
//!
//! A manifest without a `mediaType` field is valid as an OCI and as a Docker manifest, and all its
//! tags are served with the type in its row. So a later push of the same bytes must not replace
//! that type, unless the manifest was deleted.

use zot_contract::{ManifestPush, RegistryError, Result};
use zot_macros::boxed;
use zot_oci::{Digest, Manifest, RepositoryName, Tag};

use super::writer::ManifestWriter;
use crate::tables::rows::ManifestRow;

impl ManifestWriter {
    /// Gives `push` the media type to store: that of its `row`, or that of the row `before`. In the
    /// second case, returns the manifest as that type.
    pub(super) async fn settle_media_type(
        &self,
        repository: &RepositoryName,
        push: &mut ManifestPush,
        row: &ManifestRow,
        before: Option<&ManifestRow>,
    ) -> Result<Option<Manifest>> {
        // An earlier attempt may have changed it.
        if push.media_type.as_str() != row.media_type {
            push.media_type = row.info(push.digest)?.media_type;
        }
        let other = before.filter(|before| before.media_type != row.media_type);
        let Some(stored) = other.and_then(|it| it.info(push.digest).ok()) else { return Ok(None) };
        if self.replaces_deleted(repository, push).await? {
            return Ok(None);
        }
        push.media_type = stored.media_type;
        let manifest = Manifest::parse_served(&push.media_type, &push.bytes);
        manifest.map(Some).map_err(|reason| RegistryError::ManifestInvalid { reason })
    }

    /// Whether a push restores a deleted tag of a manifest that has no other tag and is in no
    /// index. To the user, such a manifest is deleted.
    #[boxed]
    async fn replaces_deleted(
        &self,
        repository: &RepositoryName,
        push: &ManifestPush,
    ) -> crate::Result<bool> {
        for pushed in &push.tags {
            if self.was_deleted_from(repository, &pushed.tag, &push.digest).await? {
                let index = self.content.referencing_manifest(repository, &push.digest).await?;
                return Ok(index.is_none()
                    && self
                        .content
                        .tags(repository)
                        .await?
                        .iter()
                        .all(|(_, digest)| *digest != push.digest));
            }
        }
        Ok(false)
    }

    /// Whether a tag was deleted while it pointed to a manifest.
    async fn was_deleted_from(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
        digest: &Digest,
    ) -> crate::Result<bool> {
        let history = self.content.tag_history(repository, tag).await?;
        Ok(history.iter().any(|past| past.was_deleted && past.tag.digest == digest.into()))
    }
}
