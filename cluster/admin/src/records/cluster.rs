//! The status of a cluster. Node IDs are numbers above 2^53, which many JSON parsers round. So each
//! one appears a second time, as a string.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use zot_cluster::{ClusterId, ClusterView, Member, MemberState, MemberStorage, NodeId};

use crate::schema::JsonSchema;

records! {
    /// The status of a cluster, from the node with the newest state.
    #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
    pub struct ClusterStatus {
        /// That node.
        pub node: NodeId,
        /// Its ID as text.
        pub node_identity: String,
        /// The leader. Without one, the view may be out of date.
        pub leader: Option<NodeId>,
        /// Its ID as text.
        pub leader_identity: Option<String>,
        /// The leader's term.
        pub term: u64,
        /// The members.
        pub view: ViewStatus,
        /// The jobs that run on one node at a time.
        pub jobs: Vec<ClusterJob>,
        /// The nodes that refuse the request for their status.
        pub refusals: Vec<RefusingNode>,
    }

    /// The members of a cluster at one point of its history.
    #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
    pub struct ViewStatus {
        /// The ID of the cluster.
        pub cluster: Option<ClusterId>,
        /// Grows with every change.
        pub number: u64,
        /// `shared` or `local`.
        pub storage: MemberStorage,
        /// The members.
        pub members: Vec<MemberStatus>,
    }

    /// A node of the cluster.
    #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
    pub struct MemberStatus {
        /// Its ID.
        pub id: NodeId,
        /// Its name.
        pub name: String,
        /// The `host:port` of its internal plane.
        pub address: String,
        /// `joining`, `up`, `draining` or `down`, as the cluster has last agreed.
        pub state: MemberState,
        /// Its ID as text.
        pub identity: String,
        /// Whether it has responded to this request.
        pub responds: bool,
        /// Its share of the repositories, with one decimal.
        pub share_percent: f64,
        /// Its version and commit; absent if it did not respond.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub version: Option<String>,
        /// The newest secret that it knows; absent unless the configuration names an old one.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub secret: Option<SecretAge>,
        /// Why it cannot read from its stores.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub store_failures: Vec<String>,
    }

    /// A job that runs on one node of the cluster at a time.
    #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
    pub struct ClusterJob {
        /// Its name.
        pub name: String,
        /// The node that may run it at the moment.
        pub holder: Option<NodeId>,
        /// Grows each time another node gets the job.
        pub epoch: u64,
        /// The end of the last run, in milliseconds since the Unix epoch.
        pub last_run_unix_ms: Option<u64>,
        /// The result of the last run.
        pub last_result: Option<String>,
        /// The holder's ID as text.
        pub holder_identity: Option<String>,
    }

    /// A node that does not recognise the caller as a process of its cluster.
    #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
    pub struct RefusingNode {
        /// The node's address.
        pub address: String,
        /// Why, in a sentence that names the node.
        pub reason: String,
        /// Whether the node takes no part in the cluster.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub is_outside: bool,
    }

    /// A node that was added, drained, undrained or removed.
    #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
    pub struct ChangedNode {
        /// Its name, or the address of one that joins.
        pub node: String,
    }
}

/// One of the two secrets that a configuration names while the cluster changes from one to the
/// other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SecretAge {
    /// The first one.
    New,
    /// The second one.
    Old,
}

impl JsonSchema for SecretAge {
    fn schema() -> Value {
        json!({ "enum": ["new", "old"] })
    }
}

impl From<&ViewStatus> for ClusterView {
    fn from(view: &ViewStatus) -> Self {
        let members = view.members.iter().map(|member| Member {
            id: member.id,
            name: member.name.clone(),
            address: member.address.clone(),
            state: member.state,
        });
        Self {
            cluster: view.cluster.clone(),
            number: view.number,
            storage: view.storage,
            members: members.collect(),
        }
    }
}
