//! The error with which a starting node refuses calls.

use zot_contract::{BoxError, RegistryError};

use super::{RETRY_AFTER, UnreachablePeer};

/// The other process is a node that starts. It did nothing that it was asked.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the node is starting: {doing}")]
pub struct StartingNode {
    /// The current step of the start.
    pub doing: String,
}

impl StartingNode {
    /// The start that `error` speaks of, if it does.
    pub fn behind(error: &RegistryError) -> Option<&Self> {
        let RegistryError::Unavailable { source, .. } = error else { return None };
        source.downcast_ref().or_else(|| UnreachablePeer::of(error)?.cause().downcast_ref())
    }
}

impl From<StartingNode> for RegistryError {
    fn from(starting: StartingNode) -> Self {
        let source: BoxError = Box::new(starting);
        Self::Unavailable { what: "storage node", retry_after: RETRY_AFTER, source }
    }
}
