//! A registry whose calls go to one engine after the other.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use zot_contract::{CallContext, Registry, RegistryCall, RegistryGate, Result};

#[derive(Debug)]
pub(super) struct RoundRobin {
    registries: Vec<Arc<dyn Registry>>,
    calls: AtomicUsize,
}

impl RoundRobin {
    pub(super) fn new(registries: Vec<Arc<dyn Registry>>) -> Self {
        Self { registries, calls: AtomicUsize::new(0) }
    }
}

impl RegistryGate for RoundRobin {
    fn admit(&self, _: &CallContext, _: RegistryCall<'_>) -> Result<&dyn Registry> {
        let call = self.calls.fetch_add(1, Ordering::Relaxed);
        Ok(self.registries[call % self.registries.len()].as_ref())
    }
}
