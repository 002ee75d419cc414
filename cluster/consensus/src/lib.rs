//! Consensus on cluster membership, member states and job leases: Raft, with its log on each node's
//! disk.
//!
//! [`Consensus::open`] starts a node. In the background it joins its cluster, or forms one. The
//! caller provides a [`ConsensusTransport`] that carries messages between nodes, and passes those
//! that arrive to [`Consensus::handle`].

mod admission;
mod clock;
mod consensus;
mod election;
mod error;
mod forming;
mod inbound;
mod leading;
mod lease;
mod node;
mod options;
mod outbound;
mod presence;
mod quorum;
mod raft;
mod random;
mod returning;
mod roles;
mod settings;
mod state;
mod store;
mod wire;

pub use consensus::Consensus;
pub use error::{ConsensusError, ConsensusOpenError, NodeContact};
pub use lease::JobLease;
pub use node::ClusterParticipation;
pub use options::{ConsensusOptions, ConsensusTimings, ConsensusTransport, TransportError};
pub use roles::ClusterRoles;
pub use store::BeforeWrites;

#[cfg(test)]
mod tests;
