//! The types with which this crate uses openraft.

use serde::{Deserialize, Serialize};
use zot_cluster::NodeId;

use crate::state::command::{RaftCommand, RaftCommandOutcome};

openraft::declare_raft_types!(
    pub(crate) Types:
        D = RaftCommand,
        R = RaftCommandOutcome,
        NodeId = NodeId,
        Node = RaftPeer,
        // A state as JSON: it is small enough to travel in one message.
        SnapshotData = String,
);

/// A node's entry in Raft's membership, without its identity.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct RaftPeer {
    pub(crate) name: String,
    pub(crate) address: String,
    #[serde(default)]
    pub(crate) proofs: ExpectedProofs,
    /// The newest format of the stores that the node reads and writes; 0 if its release does not
    /// say.
    #[serde(default)]
    pub(crate) format: u32,
}

/// The calls for which a node expects a proof. This release expects one for each call. Nodes of
/// commit `88302612` accept some calls without, unless all members say `of_all`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ExpectedProofs {
    #[default]
    Optional,
    OfNodes,
    OfAll,
}

/// Returns the name of a node in the membership, with its address if another one has the same name.
pub(crate) fn name_of(membership: &Membership, id: NodeId) -> Option<String> {
    let peer = membership.get_node(&id)?;
    let is_shared =
        membership.nodes().any(|(other, known)| *other != id && known.name == peer.name);
    Some(if is_shared { format!("{} ({})", peer.name, peer.address) } else { peer.name.clone() })
}

pub(crate) type Raft = openraft::Raft<Types>;
pub(crate) type LogEntry = openraft::Entry<Types>;
pub(crate) type LogId = openraft::LogId<NodeId>;
pub(crate) type Vote = openraft::Vote<NodeId>;
pub(crate) type Membership = openraft::Membership<NodeId, RaftPeer>;
pub(crate) type StoredMembership = openraft::StoredMembership<NodeId, RaftPeer>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<NodeId, RaftPeer>;
pub(crate) type Snapshot = openraft::Snapshot<Types>;
pub(crate) type StorageError = openraft::StorageError<NodeId>;
