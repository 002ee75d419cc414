//! Joins the state of a cluster with what its members say about themselves.

use std::collections::BTreeMap;

use zot_admin::{ClusterJob, ClusterStatus, MemberStatus, RefusingNode, SecretAge, ViewStatus};
use zot_cluster::{ClusterState, ClusterView, JobStatus, Member, NodeId};

/// Facts about a member that are not part of the cluster's state.
#[derive(Debug, Clone, Default)]
pub(super) struct MemberDetails {
    pub(super) responds: bool,
    /// Its share of all repositories, in 1/1000.
    pub(super) share: u64,
    /// Its version and commit, if it reported them.
    pub(super) version: Option<String>,
    /// The newest secret of the configuration that it knows, if that names an old one too.
    pub(super) secret: Option<SecretAge>,
    /// Why it cannot read from its stores.
    pub(super) store_failures: Vec<String>,
}

pub(super) fn cluster_status(
    state: ClusterState,
    mut details: BTreeMap<NodeId, MemberDetails>,
    refusals: Vec<RefusingNode>,
) -> ClusterStatus {
    let ClusterState { node, leader, term, view, jobs, version: _ } = state;
    let ClusterView { cluster, number, storage, members } = view;
    let members = members.into_iter().map(|member| {
        let details = details.remove(&member.id).unwrap_or_default();
        member_status(member, details)
    });
    ClusterStatus {
        node,
        node_identity: node.to_string(),
        leader,
        leader_identity: leader.as_ref().map(ToString::to_string),
        term,
        view: ViewStatus { cluster, number, storage, members: members.collect() },
        jobs: jobs.into_iter().map(job).collect(),
        refusals,
    }
}

fn member_status(member: Member, details: MemberDetails) -> MemberStatus {
    let Member { id, name, address, state } = member;
    let MemberDetails { responds, share, version, secret, store_failures } = details;
    MemberStatus {
        id,
        name,
        address,
        state,
        identity: id.to_string(),
        responds,
        share_percent: share as f64 / 10.0,
        version,
        secret,
        store_failures,
    }
}

fn job(status: JobStatus) -> ClusterJob {
    let JobStatus { name, holder, epoch, last_run_unix_ms, last_result } = status;
    let holder_identity = holder.as_ref().map(ToString::to_string);
    ClusterJob { name, holder, epoch, last_run_unix_ms, last_result, holder_identity }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use zot_cluster::{MemberState, MemberStorage};

    use super::*;

    #[test]
    fn a_status_has_the_state_the_details_of_each_member_and_every_identity_as_text() {
        let member = |id, name: &str, state| Member {
            id: NodeId(id),
            name: name.to_owned(),
            address: format!("{name}:9090"),
            state,
        };
        let members =
            vec![member(1, "node1", MemberState::Up), member(0x2a, "node2", MemberState::Down)];
        let state = ClusterState {
            node: NodeId(1),
            leader: Some(NodeId(1)),
            term: 4,
            view: ClusterView { cluster: None, number: 7, storage: MemberStorage::Shared, members },
            jobs: vec![JobStatus {
                name: "reap-uploads".to_owned(),
                holder: Some(NodeId(1)),
                epoch: 3,
                last_run_unix_ms: Some(1_000_000),
                last_result: Some("2 uploads".to_owned()),
            }],
            version: None,
        };
        let details = MemberDetails {
            responds: true,
            share: 251,
            version: Some("1.2.3".to_owned()),
            secret: Some(SecretAge::New),
            store_failures: Vec::new(),
        };
        let refusal = json!({"address": "node3:9090", "reason": "node3 has a different key"});
        let refusals = vec![serde_json::from_value(refusal.clone()).unwrap()];
        let details = BTreeMap::from([(NodeId(1), details)]);
        let shown = json!(cluster_status(state.clone(), details, refusals));

        assert_eq!(serde_json::from_value::<ClusterState>(shown.clone()).unwrap(), state);
        let members = shown["view"]["members"].as_array().unwrap();
        let column = |key: &str| members.iter().map(|it| it[key].clone()).collect::<Value>();
        assert_eq!(column("share_percent"), json!([25.1, 0.0]));
        assert_eq!(column("version"), json!(["1.2.3", null]));
        assert_eq!(column("secret"), json!(["new", null]));
        assert_eq!(column("responds"), json!([true, false]));
        assert_eq!(shown["refusals"], json!([refusal]));
        let identities = [
            &shown["node_identity"],
            &shown["leader_identity"],
            &shown["jobs"][0]["holder_identity"],
        ];
        assert_eq!(identities, ["0000000000000001"; 3]);
        assert_eq!(members[1]["identity"], "000000000000002a");
    }
}
