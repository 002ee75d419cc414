//! Errors, one for each thing that a caller can do about it.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use zot_cluster::NodeId;

pub(crate) type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A node cannot be started.
#[derive(Debug, thiserror::Error)]
pub enum ConsensusOpenError {
    /// The directory cannot be read or written, or another process uses it.
    #[error("could not open this node's cluster state in `{directory}`", directory = directory.display())]
    Directory {
        /// The node's directory.
        directory: PathBuf,
        /// Why not.
        #[source]
        source: BoxError,
    },
    /// The timings contradict each other.
    #[error("the timings of the cluster contradict each other")]
    Timings(#[source] BoxError),
    /// The node was removed from a cluster whose nodes keep images on their own disks: it cannot
    /// come back.
    #[error(
        "this node was removed from its cluster and cannot join it again, because the nodes keep images on their own disks. Its images are \
         still here: remove `cluster` from the configuration to serve them, or empty `{directory}` to form another cluster",
        directory = directory.display()
    )]
    Removed {
        /// The node's directory.
        directory: PathBuf,
    },
}

/// An operation failed. What was asked for may still happen later if the error is
/// [`ConsensusError::NoMajority`], [`ConsensusError::NoLeader`] or [`ConsensusError::Unreachable`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum ConsensusError {
    /// The cluster has no leader at present, or none that this node can find.
    #[error(
        "the cluster has no leader: a quorum (more than half of its nodes) must run and reach each other"
    )]
    NoLeader,
    /// The leader does not reach enough members.
    #[error(
        "a quorum (more than half of the nodes) must agree, but {} not respond",
        do_not(silent)
    )]
    NoMajority {
        /// The names of the voters that do not respond.
        silent: Vec<String>,
    },
    /// This node does not lead.
    #[error("the node is not the leader")]
    NotLeader {
        /// The leader, as far as it knows.
        leader: Option<NodeContact>,
    },
    /// The node has no cluster yet.
    #[error("the node belongs to no cluster yet")]
    NoCluster,
    /// The node belongs to a cluster already, or to another one than the message.
    #[error("the node belongs to another cluster")]
    OtherCluster,
    /// Another node is at the address: its directory was emptied, or the address was given to
    /// another machine.
    #[error("another node has this address now")]
    OtherNode,
    /// The node keeps images elsewhere than the cluster.
    #[error(
        "`storage.storageDriver` and `storage.cacheDriver` must be set on all nodes of a cluster, or on none: this node differs from the others"
    )]
    OtherStorage,
    /// The node uses another bucket or other metadata than the cluster. The text names the setting.
    #[error("{0}. Give all nodes the same `storage`")]
    OtherStore(String),
    /// The members keep images on their own disks. A new node would have nothing to serve.
    #[error(
        "the nodes of this cluster keep images on their own disks: only the nodes that formed it can be in it, with their directories"
    )]
    FixedMembers,
    /// Content would be lost with the member.
    #[error(
        "only the disk of `{name}` has its repositories{}: copy them to another registry first, or start the node again with its \
         directories. --lose-repositories removes it anyway",
        if *users { " and the records of all users" } else { "" }
    )]
    KeepsRepositories {
        /// The name of the member.
        name: String,
        /// Whether it keeps the user records, too.
        users: bool,
    },
    /// No other member can take over what a member has on its own disk.
    #[error(
        "only the disk of `{name}` has its repositories, so no other node can serve them: stop it without draining it"
    )]
    NoHeir {
        /// The name of the member.
        name: String,
    },
    /// No other member could serve the repositories.
    #[error(
        "no other node is up that could take over the repositories of `{name}`: start one, or reverse its drain with `undrain`"
    )]
    LastUp {
        /// The name of the member.
        name: String,
    },
    /// No member has the identity.
    #[error("no node of the cluster has the ID {0}")]
    UnknownMember(NodeId),
    /// The last voting member cannot be removed.
    #[error("it is the last node of the cluster")]
    LastMember,
    /// Another change of the members is being agreed on.
    #[error("another node is joining or leaving: try again in a moment")]
    Busy,
    /// This node was removed from its cluster.
    #[error("the node was removed from its cluster")]
    Removed,
    /// This node is closed, or its disk failed.
    #[error("the node stopped taking part in its cluster")]
    Closed,
    /// Another node could not be reached.
    #[error("{address} does not respond: {reason}")]
    Unreachable {
        /// The node's address.
        address: String,
        /// Why not.
        reason: String,
    },
    /// A message cannot be read: its sender runs a release that is too old or too new.
    #[error("cannot decode a message from another release: {0}")]
    Malformed(String),
}

/// The identity and address of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeContact {
    /// The node.
    pub id: NodeId,
    /// Its address, as `host:port`.
    pub address: String,
}

/// Begins "… not respond" with the names of those that do not.
pub(crate) fn do_not(names: &[String]) -> String {
    match names {
        [] => "others do".to_owned(),
        [name] => format!("{name} does"),
        names => format!("{} do", names.join(", ")),
    }
}
