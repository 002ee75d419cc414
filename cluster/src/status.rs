//! The status of a cluster.

use serde::{Deserialize, Serialize};

use crate::{ClusterView, NodeId};

/// The state of the cluster, as one node knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterState {
    /// The node that responded.
    pub node: NodeId,
    /// The leader, if it knows one.
    pub leader: Option<NodeId>,
    /// The leader's term.
    pub term: u64,
    /// The members.
    pub view: ClusterView,
    /// The jobs that run on one node at a time, sorted by name.
    pub jobs: Vec<JobStatus>,
    /// The version and commit of the node that responded. Releases before this one do not report
    /// it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

impl ClusterState {
    /// Returns how new this state is: its view, its leader's term, and the time of the last run of
    /// a job.
    pub fn knowledge(&self) -> (u64, u64, Option<u64>) {
        let last_run = self.jobs.iter().filter_map(|job| job.last_run_unix_ms).max();
        (self.view.number, self.term, last_run)
    }
}

/// A job that runs on one node of the cluster at a time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobStatus {
    /// The name.
    pub name: String,
    /// The node that may run it at the moment.
    pub holder: Option<NodeId>,
    /// Grows each time another node gets the job.
    pub epoch: u64,
    /// The end of the last run, in milliseconds since the Unix epoch.
    pub last_run_unix_ms: Option<u64>,
    /// The result of the last run.
    pub last_result: Option<String>,
}
