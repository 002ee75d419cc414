//! The administrative operations of a registry. Each is declared once, and implemented once by a
//! node or a gateway. The control socket, a command on a stopped registry, the internal plane and
//! the management API only carry an [`AdminOperation`] one way and [`AdminMessage`]s the other.
//!
//! | file | has |
//! |---|---|
//! | `operations.rs` | the table of operations; start here |
//! | `declare.rs` | the macro behind the table, and the meaning of its columns |
//! | `records/` | the parameters and results |
//! | `service.rs` | [`AdminExecutor`], which executes operations |
//! | `responses.rs` | the messages of a running operation |
//! | `merge.rs` | combines the results of several nodes |
//! | `doctor/` | the checks of `zot doctor`, and the comparison of processes |
//! | `schema.rs` | JSON Schemas of records, for the OpenAPI description |

#[macro_use]
mod schema;
#[macro_use]
mod declare;
mod doctor;
mod merge;
mod operations;
mod records;
mod responses;
mod service;
#[cfg(test)]
mod tests;

pub use declare::{AdminPermission, AdminRoute, OperationTarget};
pub use doctor::{HealthCheck, MissingReport, NodeResponse};
pub use merge::{ResultMerger, repository_of};
pub use operations::{ADMIN_ROUTES, AdminOperation};
pub use records::*;
pub use responses::{
    AdminEvent, AdminMessage, AdminProgress, AdminResponses, AdminStream, HEARTBEAT_EVERY,
    SILENCE_MAX, collect_items, failure, start_operation,
};
pub use schema::JsonSchema;
pub use service::{AdminCall, AdminExecutor};
