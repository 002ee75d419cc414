//! Images that clients deleted here and an upstream still has, because it copied them from here.
//! Two registries that mirror each other would otherwise restore them.

mod lookup;

use zot_contract::RegistryError;
use zot_oci::{Digest, ManifestReference, RepositoryName};

/// Remembers what clients deleted here.
#[async_trait::async_trait]
pub trait DeletedImages: Send + Sync {
    /// Whether a client pushed a manifest here, and a client deleted it, or the tag that pointed to
    /// it. What exists again does not count as deleted.
    async fn was_deleted(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
        digest: &Digest,
    ) -> Result<bool, RegistryError>;
}
