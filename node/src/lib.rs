//! The storage node: opens the stores that a configuration names, puts routing and caches around
//! them, and runs their jobs.
//!
//! | file | has |
//! |---|---|
//! | `assembly.rs` | builds a node from its configuration; start here |
//! | `stores/`, `routed_registry/` | open the configured stores, and route `subPaths` to them |
//! | `control/` | executes commands such as `zot gc` |
//! | `plane/` | cluster membership |
//! | `owned_registry/` | rejects calls for the repositories of other members |
//! | `guarded_registry.rs` | rejects calls during a rebuild or for a disputed route |
//! | `project_markers/` | keeps the repositories of lost projects closed |
//! | `reload.rs` | applies a changed configuration |
//! | `immutable_tags.rs`, `retention/combined.rs`, `quotas.rs` | merge file and project policies |
//! | `events/` | routes, formats and orders stored events |
//! | `scans/` | schedules vulnerability scans |
//! | `activity.rs` | reports background work to administrators |

mod activity;
mod adoption;
mod assembly;
mod authorized_registry;
mod check;
pub mod control;
mod cooldown;
mod copying;
mod disks;
mod downgrade;
mod events;
mod guarded_registry;
mod immutable_tags;
mod jobs;
mod metrics;
mod open_store_error;
mod owned_registry;
mod plane;
mod plane_revoker;
mod private_copies;
mod private_reads;
mod program;
mod project_markers;
mod projects;
mod quotas;
mod rebuild;
mod reload;
mod repositories;
mod reserved_names;
mod retention;
mod routed_registry;
mod scans;
mod scrub;
mod sizes;
mod stores;
mod traced_registry;
mod unenforced_projects;
mod upstreams;

pub use assembly::{StorageNode, pair};
pub use authorized_registry::AuthorizedRegistry;
pub use check::check;
pub use downgrade::downgrade;
pub use open_store_error::OpenStoreError;
pub use owned_registry::OwnedRegistry;
pub use plane::{
    ClusteredNode, ConsensusPlane, RepositoryOwnership, StartingPlane, UnknownPlace, check_nodes,
};
pub use program::run_program;
pub use rebuild::rebuild;
pub use stores::{RebuildProgress, RebuildStep, check_stores};
pub use zot_storage::RebuildResult;

/// Logs the progress of reading image layouts, at debug level, and returns it as a step of the
/// start.
pub fn reading_layouts(done: usize, all: usize) -> String {
    tracing::debug!(done, all, "reading image layouts");
    format!("reading image layouts, {done} of {all} repositories are read")
}
