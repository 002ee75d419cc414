//! Administration calls. A store is not a replication site and has no upstream.

use bytes::Bytes;
use zot_contract::{
    Administration, CallContext, LeaseGrant, LeaseRenewal, LeaseRevocation, RegistryError, Result,
    UpstreamAccess, UpstreamProbe,
};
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

    async fn check_upstream_access(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: &UpstreamProbe,
    ) -> Result<UpstreamAccess> {
        Ok(UpstreamAccess::Denied)
    }

    async fn accept_image(
        &self,
        _: &CallContext,
        repository: &RepositoryName,
        _: &Digest,
    ) -> Result<()> {
        Err(RegistryError::NameUnknown { repository: repository.clone() })
    }

    async fn renew_lease(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        renewal: LeaseRenewal,
    ) -> Result<Option<LeaseGrant>> {
        Ok(self.renew_gateway_lease(cx, repository, renewal).await)
    }

    async fn revoke_lease(
        &self,
        _: &CallContext,
        repository: &RepositoryName,
        revocation: LeaseRevocation,
    ) -> Result<bool> {
        Ok(self.revoke_own_lease(repository, revocation).await)
    }
}
