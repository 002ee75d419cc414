//! Administration calls. A store is not a replication site and has no upstream.

use bytes::Bytes;
use zot_oci::{Digest, RepositoryName};

use super::MemoryRegistry;
use crate::{Administration, CallContext, RegistryError, Result};

#[async_trait::async_trait]
impl Administration for MemoryRegistry {
    async fn answer_site(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: Bytes,
    ) -> Result<Option<Bytes>> {
        Ok(None)
    }

    async fn accept_image(
        &self,
        _: &CallContext,
        repository: &RepositoryName,
        _: &Digest,
    ) -> Result<()> {
        Err(RegistryError::NameUnknown { repository: repository.clone() })
    }
}
