//! The storage node: opens the stores that a configuration names, puts routing and caches around
//! them, and runs their jobs.
//!
//! | file | has |
//! |---|---|
//! | `assembly.rs` | builds a node from its configuration; start here |
//! | `startup.rs` | starts its jobs and its control socket |
//! | `stores/` | opens the configured stores, and gives them their quotas, rules and upstreams |
//! | `gates/` | the registries around the stores: routing, ownership, signed claims |
//! | `jobs/` | scheduled jobs; `reload.rs` applies a changed configuration |
//! | `admin/` | executes commands such as `zot gc`, and reports background work |
//! | `plane/` | cluster membership |
//! | `project_markers/` | keeps the repositories of lost projects closed |
//! | `retention/` | retention policies and garbage collection |
//! | `shared_rules.rs` | exchanges the rules that protect or delete with other nodes |
//! | `events/` | routes, formats and orders stored events |
//! | `scans/` | schedules vulnerability scans |

pub mod admin;
mod assembly;
mod errors;
mod events;
mod gates;
mod jobs;
mod metrics;
mod plane;
mod program;
mod project_markers;
mod repositories;
mod retention;
mod scans;
mod shared_rules;
mod startup;
mod stores;

pub use admin::{
    NodeAdministration,
    check::check,
    downgrade::downgrade,
    repair::{StoreRepair, pair, preview_repair, rebuild},
};
pub use assembly::StorageNode;
pub use errors::OpenStoreError;
pub use gates::{AuthorizedRegistry, OwnedRegistry};
pub use plane::{
    ClusteredNode, ConsensusPlane, RepositoryOwnership, StartingPlane, UnknownPlace, check_nodes,
};
pub use program::run_program;
pub use stores::{RebuildProgress, RebuildStep, check_stores};
pub use zot_storage::RebuildResult;

/// Logs the progress of reading image layouts, at debug level, and returns it as a step of the
/// start.
pub fn reading_layouts(done: usize, all: usize) -> String {
    tracing::debug!(done, all, "reading image layouts");
    format!("reading image layouts, {done} of {all} repositories are read")
}
