//! An example of a status, for tests.

use std::collections::BTreeMap;

use zot_cluster::{
    ClusterState, ClusterView, JobStatus, Member, MemberState, MemberStorage, NodeId,
};

use super::{MemberDetails, SecretAge};

/// The status of a cluster of two nodes, 1 and 0x2a, the latter of which is down.
pub(super) fn status() -> ClusterState {
    let member = |id, name: &str, state| Member {
        id: NodeId(id),
        name: name.to_owned(),
        address: format!("{name}:9090"),
        state,
    };
    let members =
        vec![member(1, "node1", MemberState::Up), member(0x2a, "node2", MemberState::Down)];
    let job = JobStatus {
        name: "reap-uploads".to_owned(),
        holder: Some(NodeId(1)),
        epoch: 3,
        last_run_unix_ms: Some(1_000_000),
        last_result: Some("2 uploads".to_owned()),
    };
    let view = ClusterView { cluster: None, number: 7, storage: MemberStorage::Shared, members };
    ClusterState {
        node: NodeId(1),
        leader: Some(NodeId(1)),
        term: 4,
        view,
        jobs: vec![job],
        version: None,
    }
}

/// The details of the first node. The second one does not respond.
pub(super) fn details() -> BTreeMap<NodeId, MemberDetails> {
    let details = MemberDetails {
        share: Some(251),
        version: Some("1.2.3".to_owned()),
        secret: Some(SecretAge::New),
        store_failures: Vec::new(),
    };
    BTreeMap::from([(NodeId(1), details)])
}
