//! The interface of everything that executes operations.

use serde::{Deserialize, Serialize};

use crate::{operations::AdminOperation, responses::AdminStream};

/// Executes operations: a node, a cluster, or a gateway. The caller has checked the permissions.
pub trait AdminExecutor: Send + Sync {
    /// Starts an operation. Dropping the stream cancels it.
    fn execute(&self, call: AdminCall) -> AdminStream;
}

/// An operation with its caller.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdminCall {
    /// The operation.
    pub operation: AdminOperation,
    /// The user who has logged in; nothing for a command with the configuration file.
    pub user: Option<String>,
    /// The name of the node that executes it; nothing outside a cluster.
    pub node: Option<String>,
}

impl From<AdminOperation> for AdminCall {
    fn from(operation: AdminOperation) -> Self {
        Self { operation, user: None, node: None }
    }
}
