//! Images that clients deleted here and an upstream still has, because it copied them from here.
//! Two registries that mirror each other would otherwise restore them.

use zot_contract::RegistryError;
use zot_macros::boxed;
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};

/// Knows what copies must not undo: deletions by clients, and immutable tags.
#[boxed]
pub trait DeletedImages: Send + Sync {
    /// Whether a client pushed a manifest here, and a client deleted it, or the tag that pointed to
    /// it. What exists again does not count as deleted.
    async fn was_deleted(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
        digest: &Digest,
    ) -> Result<bool, RegistryError>;

    /// Returns the only manifest that a tag may point to, if the tag is immutable, or was so when it
    /// was deleted. `current` is the manifest that it points to here.
    async fn fixed_digest(
        &self,
        _repository: &RepositoryName,
        _tag: &Tag,
        _current: Option<Digest>,
    ) -> Result<Option<Digest>, RegistryError> {
        Ok(None)
    }
}
