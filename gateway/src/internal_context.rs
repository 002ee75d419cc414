//! The context for the gateway's own calls, which no client made.

use zot_cluster::{ClaimSealer, GrantedRights};
use zot_contract::{CallContext, SealedClaim};

/// The context for the gateway's own requests about users.
pub(crate) fn internal(sealer: Option<&ClaimSealer>) -> CallContext {
    internal_for(sealer, || GrantedRights::Users)
}

/// The context for the gateway's own requests that need some permissions.
pub(crate) fn internal_for(
    sealer: Option<&ClaimSealer>,
    grants: impl FnOnce() -> GrantedRights,
) -> CallContext {
    let claim = sealer.map(|sealer| SealedClaim::new(sealer.seal("", grants())));
    CallContext { claim, ..CallContext::internal() }
}
