//! Chooses the member that grants read leases.

use std::sync::Arc;

use zot_cluster::MemberStorage;
use zot_contract::{CallContext, Registry, RegistryCall, Result};
use zot_oci::RepositoryName;

use super::{ClusterRegistry, members::MemberBackend};

/// One member, without failover.
struct SingleMember(Arc<MemberBackend>);

impl ClusterRegistry {
    /// Returns the member that grants read leases on a repository: its owner, unless that does not
    /// respond. Nodes with local storage grant none.
    pub(crate) fn lessor(&self, repository: &RepositoryName) -> Option<Box<dyn Registry>> {
        let placement = self.directory.placement().ok()?;
        let view = placement.view();
        let owner =
            placement.owner(repository).filter(|_| view.storage == MemberStorage::Shared)?;
        let backend = self.members.backend(owner, view).ok().filter(|it| !it.is_lost())?;
        Some(Box::new(SingleMember(backend)))
    }
}

impl zot_contract::RegistryGate for SingleMember {
    fn admit(&self, _: &CallContext, _: RegistryCall<'_>) -> Result<&dyn Registry> {
        Ok(&**self.0)
    }
}

impl std::fmt::Debug for SingleMember {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("SingleMember").field(&self.0.address).finish()
    }
}
