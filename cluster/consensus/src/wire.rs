//! The messages between nodes, as JSON. Neighbouring releases understand each other: a node ignores
//! fields that it does not know, and fields that are missing have defaults.

use bytes::Bytes;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use zot_cluster::{
    ClusterId, ClusterState, ContentLossPolicy, MemberStorage, NodeId, StoreHeartbeats, UsedStores,
};

use crate::{
    error::{ConsensusError, NodeContact},
    raft::{ExpectedProofs, LogId, RaftPeer, SnapshotMeta, Types, Vote},
    state::LeaseHolder,
};

/// A message with its sender and receiver. A node accepts only messages for its own identity and
/// cluster, so that a new node at an old address cannot be mistaken for the old one.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ConsensusMessage {
    pub(crate) from: NodeContact,
    #[serde(default)]
    pub(crate) to: Option<NodeId>,
    #[serde(default)]
    pub(crate) cluster: Option<ClusterId>,
    pub(crate) question: ConsensusRequest,
}

/// A request from one node to another.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ConsensusRequest {
    /// Asks the node for its identity and cluster.
    Hello,
    /// Invites the node to the sender's cluster.
    Invite,
    /// Raft: appends entries to the log. Without entries it is a heartbeat.
    Append(AppendEntriesRequest<Types>),
    /// Raft: asks for a vote.
    Vote(VoteRequest<NodeId>),
    /// Raft: replaces the state by a snapshot.
    Snapshot { vote: Vote, meta: SnapshotMeta, state: String },
    /// Asks whether the node would vote for the sender, whose log ends at `last`.
    MayLead { last: Option<LogId> },
    /// Notifies the leader that the sender is alive.
    Present,
    /// Notifies the leader that the sender is about to stop.
    Leave,
    /// Notifies the node of its removal.
    Removed,
    /// Asks the leader to do something.
    Lead(LeaderRequest),
}

/// A request that only the leader carries out.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum LeaderRequest {
    Join {
        id: NodeId,
        peer: RaftPeer,
        storage: MemberStorage,
        /// The stores of the node; none if its release does not say.
        #[serde(default)]
        stores: UsedStores,
        /// Whether the node only asks if its storage is that of the cluster. Releases that do not
        /// know this write its entry again.
        #[serde(default)]
        asks: bool,
    },
    Drain {
        id: NodeId,
        draining: bool,
    },
    Remove {
        id: NodeId,
        #[serde(default)]
        loss: ContentLossPolicy,
    },
    Lease {
        job: String,
        holder: LeaseHolder,
        length_ms: u64,
    },
    Renew {
        job: String,
        epoch: u64,
        holder: LeaseHolder,
    },
    Release {
        job: String,
        epoch: u64,
        holder: LeaseHolder,
    },
    RecordRun {
        job: String,
        epoch: u64,
        at_unix_ms: u64,
        result: String,
    },
    Status,
}

/// The response to a [`ConsensusRequest`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ConsensusResponse {
    Hello(NodeDescription),
    Append(AppendEntriesResponse<NodeId>),
    Vote(VoteResponse<NodeId>),
    Snapshot(SnapshotResponse<NodeId>),
    /// Whether the node would vote for the sender.
    MayLead(bool),
    /// Whether the sender is a member.
    Present(bool),
    Done,
    /// Whether the condition of the request held.
    Held(bool),
    /// The epoch of the lease, if it was granted.
    Leased(Option<u64>),
    Status(Box<ClusterState>),
}

/// A node's description of itself.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct NodeDescription {
    pub(crate) id: NodeId,
    pub(crate) name: String,
    /// The cluster it belongs to.
    #[serde(default)]
    pub(crate) cluster: Option<ClusterId>,
    /// Whether the node can only return to an existing cluster, even if that cluster removed it.
    #[serde(default)]
    pub(crate) bound: bool,
    #[serde(default)]
    pub(crate) proofs: ExpectedProofs,
    /// The kind of its storage; `None` if its release does not say.
    #[serde(default)]
    pub(crate) storage: Option<MemberStorage>,
    /// The shared stores that it uses.
    #[serde(default)]
    pub(crate) stores: UsedStores,
    /// Its last heartbeats in them; none if its release writes none.
    #[serde(default)]
    pub(crate) heartbeats: StoreHeartbeats,
}

/// Encodes a message.
pub(crate) fn write<T: Serialize>(message: &T) -> Result<Bytes, ConsensusError> {
    serde_json::to_vec(message)
        .map(Bytes::from)
        .map_err(|error| ConsensusError::Malformed(error.to_string()))
}

/// Decodes a message.
pub(crate) fn read<T: DeserializeOwned>(message: &[u8]) -> Result<T, ConsensusError> {
    serde_json::from_slice(message).map_err(|error| ConsensusError::Malformed(error.to_string()))
}
