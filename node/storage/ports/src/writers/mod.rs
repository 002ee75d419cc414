//! What keeps a second registry from writing to a store: the port for heartbeats, and the conflicts
//! that they reveal.

mod conflict;
mod process_address;

use std::fmt;

use bytes::Bytes;
use zot_macros::boxed;

use crate::Result;

pub use conflict::{DatabaseRival, WriterConflict};
pub use process_address::ProcessAddress;

/// The port for the heartbeats in a bucket: one small object for each process, which is named by a
/// UUID. Objects with other names can be stored beside them, and are not listed.
#[boxed]
pub trait HeartbeatBucket: fmt::Debug + Send + Sync {
    /// Lists the processes that have a heartbeat.
    async fn list_heartbeats(&self) -> Result<Vec<String>>;

    /// Reads the last heartbeat of a process, if it has one.
    async fn get_heartbeat(&self, process: &str) -> Result<Option<Bytes>>;

    /// Replaces the heartbeat of a process.
    async fn put_heartbeat(&self, process: &str, heartbeat: Bytes) -> Result<()>;

    /// Deletes the heartbeat of a process, if it has one.
    async fn delete_heartbeat(&self, process: &str) -> Result<()>;
}

/// The claim of a process that no second registry writes to its store.
#[boxed]
pub trait SoleWriter: fmt::Debug + Send + Sync {
    /// Fails if a second writer may be using the store. Waits while that is undecided.
    async fn confirm(&self) -> Result<()>;

    /// Ends the claim, because the store closes.
    async fn release(&self);
}
