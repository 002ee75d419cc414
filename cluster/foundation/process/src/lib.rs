//! Shared by all binaries: configuration, logging, threads, signals and graceful shutdown.
//!
//! Commands print through `output.rs`, which escapes control characters.

mod claim_keys;
pub mod escape;
mod health;
mod log_disks;
mod maintenance;
mod metrics;
pub mod open_access;
pub mod output;
mod ready;
mod reference;
mod reload;
mod reload_guard;
mod reload_metrics;
mod reopen;
mod section_digest;
mod serve;
mod services;
mod shutdown_steps;
pub mod table;
mod temporary;
mod tls;
mod traces;
mod verify;

pub use claim_keys::claim_keys;
pub use health::process_report;
pub use maintenance::MaintenanceMode;
pub use ready::ready;
pub use reference::ReferenceCommand;
pub use reload_metrics::record_reload;
pub use section_digest::section_digest;
pub use serve::{ServerProcess, serve};
pub use services::ReachableServices;
pub use shutdown_steps::{ShutdownDeadline, ShutdownStep};
pub use temporary::provide_temporary_directory;
pub use tls::{certificate_findings, http_tls_files, plane_tls_files};
pub use verify::{ConfigFindings, VerifyArguments, verify};
pub use zot_config::ServerProgram;
