//! Refuses requests whose response would be wrong because of what other processes do with the same
//! stores: see [`zot_store_guard`].

use std::{sync::Arc, time::Duration};

use zot_contract::{
    BoxError, CallContext, CallEffect, Registry, RegistryCall, RegistryError, RegistryGate, Result,
};
use zot_store_guard::WriterGuard;

use super::routed::route_of;

/// When a client may try again: after the next heartbeat.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// A registry that responds with 503 during a rebuild, and for a route on which nodes disagree.
#[derive(Debug)]
pub(crate) struct GuardedRegistry {
    registry: Arc<dyn Registry>,
    guards: Vec<Arc<WriterGuard>>,
}

impl GuardedRegistry {
    /// Wraps `registry`, if any of its stores has a guard.
    pub(crate) fn around(
        registry: Arc<dyn Registry>,
        guards: Vec<Arc<WriterGuard>>,
    ) -> Arc<dyn Registry> {
        if guards.is_empty() { registry } else { Arc::new(Self { registry, guards }) }
    }
}

impl RegistryGate for GuardedRegistry {
    fn admit(&self, _: &CallContext, call: RegistryCall<'_>) -> Result<&dyn Registry> {
        let is_read = call.method.effect() == CallEffect::Read;
        for guard in &self.guards {
            guard.expect_serving().map_err(|conflict| unavailable("storage", conflict))?;
            let Some(repository) = call.scope.repository() else { continue };
            // No node accepts changes, so those that had the route before still have all its images.
            let dispute = guard.route_dispute(|| route_of(repository));
            if let Some(dispute) = dispute.filter(|it| !(it.is_established && is_read)) {
                return Err(unavailable("repository", dispute));
            }
        }
        Ok(&*self.registry)
    }
}

fn unavailable(what: &'static str, cause: impl Into<BoxError>) -> RegistryError {
    RegistryError::Unavailable { what, retry_after: RETRY_AFTER, source: cause.into() }
}
