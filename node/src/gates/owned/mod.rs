//! Refuses requests for repositories that another member of the cluster owns.
//!
//! - *With shared storage*, every member can serve every repository. Ownership only helps caches
//!   and locality; safety rests on the stores' conditional writes. A caller with an older view has
//!   to look up the owner again, unless the request has a body, which cannot be sent twice.
//! - *With local storage*, only the owner has the repository. Any other node must not report that
//!   something is absent.

use std::{fmt, sync::Arc, time::Duration};

use tokio::sync::watch;
use zot_cluster::{Member, MemberStorage, NodeId, RepositoryPlacement};
use zot_contract::{
    CallContext, CallScope, Registry, RegistryCall, RegistryError, RegistryGate, RegistryMethod,
    Result, UserName,
};
use zot_oci::RepositoryName;

/// When a caller that names no view may try again.
const BEHIND_RETRY_AFTER: Duration = Duration::from_secs(1);

/// A registry that serves only the repositories of its node.
pub struct OwnedRegistry {
    registry: Arc<dyn Registry>,
    node: NodeId,
    placement: watch::Receiver<Arc<RepositoryPlacement>>,
}

/// The body of a request. It decides whether the caller can send the request again.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RequestBodyPresence {
    Absent,
    /// The caller cannot send it again.
    Streamed,
}

impl OwnedRegistry {
    /// Wraps `registry`. The newest placement decides what `node` serves.
    pub fn new(
        registry: Arc<dyn Registry>,
        node: NodeId,
        placement: watch::Receiver<Arc<RepositoryPlacement>>,
    ) -> Self {
        Self { registry, node, placement }
    }

    /// The registry, if this node may serve the repository.
    fn if_owner(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        body: RequestBodyPresence,
    ) -> Result<&dyn Registry> {
        let placement = Arc::clone(&self.placement.borrow());
        self.owned_by(placement.owner(repository), &placement, cx, body)
    }

    /// The registry, if this node may serve the user's record.
    fn of_user(&self, cx: &CallContext, user: &UserName) -> Result<&dyn Registry> {
        let placement = Arc::clone(&self.placement.borrow());
        self.owned_by(
            placement.candidates_of_user(user.as_str()).first().copied(),
            &placement,
            cx,
            RequestBodyPresence::Absent,
        )
    }

    fn owned_by(
        &self,
        owner: Option<&Member>,
        placement: &RepositoryPlacement,
        cx: &CallContext,
        body: RequestBodyPresence,
    ) -> Result<&dyn Registry> {
        if owner.is_some_and(|owner| owner.id == self.node) {
            return Ok(&*self.registry);
        }
        let ours = placement.view().number;
        let (older, newer) =
            cx.routed.map_or((false, false), |routed| (routed.view < ours, routed.view > ours));
        let failover = cx.routed.is_some_and(|routed| routed.failover);
        match placement.view().storage {
            // A caller with a newer view waits until it arrives here.
            MemberStorage::Local if older || newer => Err(RegistryError::Moved { view: ours }),
            MemberStorage::Local => Err(elsewhere(ours)),
            MemberStorage::Shared if older && !failover && body == RequestBodyPresence::Absent => {
                Err(RegistryError::Moved { view: ours })
            }
            MemberStorage::Shared => Ok(&*self.registry),
        }
    }
}

fn elsewhere(view: u64) -> RegistryError {
    let source = format!("another node owns it in view {view}").into();
    RegistryError::Unavailable { what: "repository", retry_after: BEHIND_RETRY_AFTER, source }
}

impl RegistryGate for OwnedRegistry {
    fn admit(&self, cx: &CallContext, call: RegistryCall<'_>) -> Result<&dyn Registry> {
        let body = match call.method {
            RegistryMethod::AppendUpload | RegistryMethod::FinishUpload => {
                RequestBodyPresence::Streamed
            }
            _ => RequestBodyPresence::Absent,
        };
        match call.scope {
            // The repository only selects the quotas, of which every member has a part.
            _ if call.method == RegistryMethod::GetQuotas => Ok(&*self.registry),
            CallScope::Repository(repository) => self.if_owner(cx, repository, body),
            CallScope::User(user) => self.of_user(cx, user),
            // With local storage the caller asks every member for what it has.
            CallScope::Registry => Ok(&*self.registry),
        }
    }
}

impl fmt::Debug for OwnedRegistry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OwnedRegistry")
            .field("node", &self.node)
            .field("registry", &self.registry)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
