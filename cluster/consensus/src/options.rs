//! The settings of a node, and the interface to the network that its caller implements.

use std::{fmt::Debug, path::PathBuf, time::Duration};

use bytes::Bytes;
use zot_cluster::{MemberStorage, UntrustedCaller, UsedStores};
use zot_macros::boxed;

use crate::{error::BoxError, store::BeforeWrites};

/// The settings of a node.
#[derive(Debug, Clone)]
pub struct ConsensusOptions {
    /// Directory of the node's identity, Raft's log and snapshots. No other process may use it.
    pub directory: PathBuf,
    /// Called before each write to the directory.
    pub before_writes: BeforeWrites,
    /// The name that people give the node.
    pub name: String,
    /// The address at which the other nodes reach this node's internal plane, as `host:port`.
    pub address: String,
    /// The kind of storage in which the members keep images. It must be the same on all of them.
    pub storage: MemberStorage,
    /// The stores that the members share.
    pub stores: UsedStores,
    /// Addresses of the configured nodes, in the same order on every node; the node's own may be
    /// among them. The first node forms the cluster. A node with no other address than its own
    /// forms a cluster of one.
    pub seeds: Vec<String>,
    /// The newest format of the stores that this release reads and writes.
    pub format: u32,
    /// The intervals and time limits.
    pub timings: ConsensusTimings,
    /// How many entries the log may have before a snapshot replaces them.
    pub snapshot_entries: u64,
    /// The seed of all random numbers, for simulations only. It also makes the node wait for its
    /// disk without another thread. No two nodes and no two runs may have the same seed.
    pub seed: Option<u64>,
}

impl ConsensusOptions {
    /// The usual number of log entries between two snapshots.
    pub const SNAPSHOT_ENTRIES: u64 = 1000;
}

/// Intervals and time limits. All nodes of a cluster should have the same.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsensusTimings {
    /// How often the leader sends a heartbeat, and how long it waits for the response to an entry.
    pub heartbeat: Duration,
    /// How long after a heartbeat a follower neither stands for election nor votes. It must be
    /// several heartbeats.
    pub leadership: Duration,
    /// How often a node sends the leader a heartbeat.
    pub presence: Duration,
    /// How long a member may be silent before the leader marks it as down.
    pub silence: Duration,
    /// How long an operation may take before it fails.
    pub operation: Duration,
}

impl Default for ConsensusTimings {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(150),
            leadership: Duration::from_secs(1),
            presence: Duration::from_millis(500),
            silence: Duration::from_secs(2),
            operation: Duration::from_secs(5),
        }
    }
}

/// Carries messages to other nodes.
///
/// # Contract
/// - The bytes reach [`crate::Consensus::handle`] of the node at the address, and what that returns
///   comes back.
/// - A call returns within the time it is given.
/// - A message may be lost, doubled or late; it is never altered.
/// - The transport refuses messages without a valid proof. Consensus trusts every message that it
///   gets.
#[boxed]
pub trait ConsensusTransport: Send + Sync + Debug {
    /// Sends a message to the node at an address and returns its response.
    async fn call(
        &self,
        address: &str,
        message: Bytes,
        within: Duration,
    ) -> Result<Bytes, TransportError>;
}

/// Why a message got no response.
#[derive(Debug, thiserror::Error)]
pub enum TransportError {
    /// The node refuses messages of this one and did not handle it.
    #[error("the node rejects messages from this one")]
    Disbelieved(#[source] UntrustedCaller),
    /// No node is at the address: the message was certainly not handled.
    #[error("reach the node")]
    Unreachable(#[source] BoxError),
    /// The message may have been handled or not.
    #[error("exchange a message with the node")]
    Failed(#[source] BoxError),
}
