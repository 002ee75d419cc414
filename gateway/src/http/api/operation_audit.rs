//! The audit log entries of an administrative change: its start, and exactly one outcome.

use serde_json::Value;
use zot_admin::{AdminMessage, AdminOperation, AdminRoute};
use zot_runtime::telemetry::AUDITED;

/// A change whose start is logged. If it is dropped before its last message, it was cancelled.
pub(super) struct OperationAudit {
    operation: &'static str,
    user: Option<String>,
    request: String,
    has_ended: bool,
}

impl OperationAudit {
    pub(super) fn start(
        route: &AdminRoute,
        operation: &AdminOperation,
        user: Option<String>,
        request: String,
    ) -> Self {
        let parameters = Value::from(operation.parameters());
        tracing::info!(target: AUDITED, operation = route.name, %parameters, user, request, "started an administrative operation");
        Self { operation: route.name, user, request, has_ended: false }
    }

    /// Logs the outcome, if the message is the last one.
    pub(super) fn observe(&mut self, message: &AdminMessage) {
        let Self { operation, user, request, .. } = &*self;
        match message {
            AdminMessage::Done {} => {
                tracing::info!(target: AUDITED, operation, user, request, "completed an administrative operation");
            }
            AdminMessage::Failed(error) => {
                tracing::warn!(target: AUDITED, operation, user, request, error, "an administrative operation failed");
            }
            AdminMessage::Event(_) | AdminMessage::Heartbeat {} => return,
        }
        self.has_ended = true;
    }
}

impl Drop for OperationAudit {
    fn drop(&mut self) {
        if let Self { operation, user, request, has_ended: false } = &*self {
            tracing::warn!(target: AUDITED, operation, user, request, "an administrative operation was cancelled, because its connection closed: its changes so far stay");
        }
    }
}
