//! Checks a push against the immutable tag rules.
//!
//! The push reads each protected tag, and its tombstone if the tag is absent. Both are conditions
//! of the transaction that writes the tag. So of concurrent pushes of different manifests, exactly
//! one creates the tag, and the others start over and are refused.

use zot_contract::{ManifestOrigin, ManifestPush, RegistryError, Result};
use zot_oci::{Digest, InvalidManifest, Manifest, RepositoryName, Tag};

use super::{PushRows, rows::FoundRows};
use crate::{
    engine::Engine,
    metadata::{RowChange, RowKey, rows::TagRow},
    replication::ChangeSource,
};

/// The tags of a push that cannot move.
#[derive(Debug, Default)]
pub(super) struct FixedTags {
    /// Those that exist. Writing them again moves nothing, so it needs no permission to move.
    pub(super) unchanged: Vec<Tag>,
    /// Those that are absent, each with the removal of its tombstone.
    created: Vec<(Tag, RowChange)>,
    /// Whether there is any, also a signature that is replaced.
    has_any: bool,
}

impl FixedTags {
    /// Makes the push conflict if one of the tags has changed since it was `found`.
    pub(super) fn add_conditions(self, rows: &mut PushRows, found: &FoundRows) {
        if self.has_any {
            rows.pin(found);
        }
        for (tag, tombstone) in self.created {
            rows.remember(&tag, [tombstone]);
        }
    }
}

impl Engine {
    /// Fails if a push would point an immutable tag to another manifest.
    pub(super) async fn check_immutable_tags(
        &self,
        repository: &RepositoryName,
        manifest: &Manifest,
        push: &ManifestPush,
        found: &FoundRows,
    ) -> Result<FixedTags> {
        let (mut fixed, mut tags) = (FixedTags::default(), Vec::with_capacity(push.tags.len()));
        for tag in push.tags.iter().map(|pushed| &pushed.tag) {
            let key = RowKey::Tag(repository.clone(), tag.clone());
            let row = found.get(&key).map(|row| row.read::<TagRow>(&key)).transpose()?;
            tags.push((tag, row.map(|row| Digest::try_from(&row.digest)).transpose()?));
        }
        if !tags.is_empty() {
            let moves = tags.iter().any(|(_, current)| current.is_some_and(|it| it != push.digest));
            self.content.refresh_tag_rules(moves).await?;
        }
        for (tag, current) in tags {
            if !self.content.protection_by_name(repository, tag)?.prevents_move {
                continue;
            }
            fixed.has_any = true;
            let Some(current) = current else {
                let (before, tombstone) = self.content.tombstone(repository, tag).await?;
                if let Some(before) = before.filter(|before| *before != push.digest) {
                    return Err(unmovable(repository, tag, &before));
                }
                if push.origin == ManifestOrigin::Client
                    && matches!(self.content.source, ChangeSource::Here)
                {
                    check_signature_tag(manifest, tag)?;
                }
                fixed.created.push((tag.clone(), tombstone));
                continue;
            };
            if current == push.digest {
                fixed.unchanged.push(tag.clone());
            } else if manifest.attached_to(&push.digest, tag).is_none()
                || !self.content.is_attached_by(repository, tag, &current).await?
            {
                return Err(unmovable(repository, tag, &current));
            }
        }
        Ok(fixed)
    }
}

/// Fails if an ordinary image would take a tag that cosign needs. The tag could never change again,
/// so nobody could sign the image that it names.
fn check_signature_tag(manifest: &Manifest, tag: &Tag) -> Result<()> {
    let is_of_cosign = matches!(tag.as_str().rsplit_once('.'), Some((_, "sig" | "att")));
    if !is_of_cosign || tag.digest_in_name().is_none() || manifest.is_attachment() {
        return Ok(());
    }
    let reason = format!(
        "tag {tag} is reserved for a signature or attestation, and an ordinary image there would be immutable: use another tag"
    );
    Err(RegistryError::ManifestInvalid { reason: InvalidManifest::Schema { reason } })
}

fn unmovable(repository: &RepositoryName, tag: &Tag, digest: &Digest) -> RegistryError {
    let (repository, tag) = (repository.clone(), tag.clone());
    RegistryError::TagImmutable { repository, tag, digest: *digest, is_deletion: false }
}

/// The error for the deletion of an immutable tag, or of its manifest.
pub(in crate::engine) fn undeletable(
    repository: &RepositoryName,
    tag: &Tag,
    digest: &Digest,
) -> RegistryError {
    let (repository, tag) = (repository.clone(), tag.clone());
    RegistryError::TagImmutable { repository, tag, digest: *digest, is_deletion: true }
}
