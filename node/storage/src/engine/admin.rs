//! Administration calls. A store is not a replication site and has no upstream.

use bytes::Bytes;
use zot_contract::{Administration, CallContext, RegistryError, Result};
use zot_oci::{Digest, RepositoryName};

use super::Engine;

#[async_trait::async_trait]
impl Administration for Engine {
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
