//! The administrative operations of a node, which `zot-admin` declares. They inspect and change the
//! stores, also while the registry runs.
//!
//! A store on the local disk is locked by its process. So a command with the configuration file calls
//! that process over a socket beside the lock (`client.rs`, `listen.rs`). If none listens, it opens
//! the stores itself (`here.rs`). Gateways call over the internal plane. In each case,
//! [`NodeAdministration`] does the work.

mod activity;
mod backup;
pub(crate) mod check;
mod client;
mod copies;
pub(crate) mod downgrade;
mod error;
mod execute;
mod garbage;
mod health;
mod here;
mod listen;
mod migration;
mod registry;
pub(crate) mod repair;
mod replication;
mod retention;
mod scans;
mod scrub;
mod socket;
mod tags;
#[cfg(test)]
mod tests;
mod wire;

pub use zot_adoption::ReleasedContent;

pub use backup::{
    BackupLocation, DamagedBackup, FinishedBackup, ListedBackup, RestoredRepository, back_up,
    list_backups, registry_origin, verify_backups,
};
pub use client::{report_health, send_request};
pub use error::ControlError;
pub use execute::NodeAdministration;
pub use here::{check_owners, create_stores};
pub(crate) use listen::start;
pub use migration::survey_distribution;
pub use registry::with_registry;
