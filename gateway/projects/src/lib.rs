//! Every operation on projects, members, roles, robots and webhooks, for the HTTP API and the web
//! UI.
//!
//! All writes take one path. `plan/` compares the wanted records with a snapshot, checks the
//! caller's permissions and the file's limits, and describes the difference for the audit log,
//! without I/O. `service/` commits the plan on the condition that the snapshot is still the newest,
//! and plans again if it is not. `api/` is the axum router whose handlers call the service.
//!
//! The table in `api/operations.rs` defines both the routes and the OpenAPI description.

pub mod api;
mod caller;
mod error;
mod file_settings;
mod invisible_characters;
mod json_merge;
mod plan;
mod service;
mod views;

pub use caller::ProjectCaller;
pub use error::ProjectError;
pub use file_settings::FileSettings;
pub use invisible_characters::member_name_problem;
pub use service::{ContextSource, NodeAccess, PermittedChanges, ProjectService, RecordEdit};
pub use views::{CallerOverview, ProjectRetentionPreview, ProjectView, RobotView, SinkView};

#[cfg(test)]
mod tests;
