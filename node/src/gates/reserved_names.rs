//! Keeps image layouts out of Distribution's storage, which is below the same root.

use std::sync::Arc;

use zot_contract::{
    CallContext, CallEffect, Registry, RegistryCall, RegistryError, RegistryGate, Result,
};
use zot_ports::distribution::is_inside_tree;

/// A registry that refuses changes to the repository `docker/registry/v2` and those below it.
#[derive(Debug)]
pub(crate) struct ReservedNames(Arc<dyn Registry>);

impl ReservedNames {
    /// Wraps `registry`, if one of its stores has Distribution's storage.
    pub(crate) fn around(registry: Arc<dyn Registry>, has_tree: bool) -> Arc<dyn Registry> {
        if has_tree { Arc::new(Self(registry)) } else { registry }
    }
}

impl RegistryGate for ReservedNames {
    fn admit(&self, _: &CallContext, call: RegistryCall<'_>) -> Result<&dyn Registry> {
        let is_change = call.method.effect() != CallEffect::Read;
        match call.scope.repository() {
            Some(name) if is_change && is_inside_tree(name) => {
                Err(RegistryError::NameUnknown { repository: name.clone() })
            }
            _ => Ok(&*self.0),
        }
    }
}
