//! The status of a cluster as JSON.
//!
//! Node IDs are numbers above 2^53, which many JSON parsers round. So each one appears a second
//! time, as a string.

use std::collections::BTreeMap;

use serde::Serialize;
use zot_cluster::{ClusterId, ClusterState, JobStatus, Member, MemberStorage, NodeId};

use super::{MemberDetails, RefusingNode, SecretAge};

/// A status with the details of each member.
#[derive(Serialize)]
struct ShownStatus<'a> {
    node: NodeId,
    node_identity: String,
    leader: Option<NodeId>,
    leader_identity: Option<String>,
    term: u64,
    view: ShownView<'a>,
    jobs: Vec<ShownJob<'a>>,
    /// The nodes that refuse this command.
    refusals: &'a [RefusingNode],
}

#[derive(Serialize)]
struct ShownView<'a> {
    cluster: &'a Option<ClusterId>,
    number: u64,
    storage: MemberStorage,
    members: Vec<ShownMember<'a>>,
}

#[derive(Serialize)]
struct ShownMember<'a> {
    #[serde(flatten)]
    member: &'a Member,
    identity: String,
    /// With one decimal; 0 for a member that owns nothing.
    share_percent: f64,
    /// Absent for a member that did not respond.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<&'a str>,
    /// Absent unless the configuration names an old secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    secret: Option<SecretAge>,
    /// Absent unless the member cannot read from a store.
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    store_failures: &'a [String],
}

#[derive(Serialize)]
struct ShownJob<'a> {
    #[serde(flatten)]
    job: &'a JobStatus,
    holder_identity: Option<String>,
}

/// Writes a status with the details of its members.
pub(super) fn write(
    status: &ClusterState,
    details: &BTreeMap<NodeId, MemberDetails>,
    refusals: &[RefusingNode],
) -> serde_json::Result<String> {
    let ClusterState { node, leader, term, view, jobs, version: _ } = status;
    let members = view.members.iter().map(|member| show(member, details.get(&member.id))).collect();
    let shown = ShownStatus {
        node: *node,
        node_identity: node.to_string(),
        leader: *leader,
        leader_identity: leader.as_ref().map(ToString::to_string),
        term: *term,
        view: ShownView {
            cluster: &view.cluster,
            number: view.number,
            storage: view.storage,
            members,
        },
        jobs: jobs
            .iter()
            .map(|job| ShownJob {
                job,
                holder_identity: job.holder.as_ref().map(ToString::to_string),
            })
            .collect(),
        refusals,
    };
    serde_json::to_string_pretty(&shown).map(|text| text + "\n")
}

fn show<'a>(member: &'a Member, details: Option<&'a MemberDetails>) -> ShownMember<'a> {
    ShownMember {
        member,
        identity: member.id.to_string(),
        share_percent: details
            .and_then(|details| details.share)
            .map_or(0.0, |share| share as f64 / 10.0),
        version: details.and_then(|details| details.version.as_deref()),
        secret: details.and_then(|details| details.secret),
        store_failures: details.map_or(&[], |details| &details.store_failures),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::cluster::example;

    #[test]
    fn a_status_is_as_it_travels_and_has_the_details_of_each_member() {
        let status = example::status();
        let refusal = RefusingNode {
            address: "node3:9090".to_owned(),
            reason: "node3 has a different key".to_owned(),
            is_outside: false,
        };
        let text = write(&status, &example::details(), &[refusal]).unwrap();
        let shown: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(serde_json::from_str::<ClusterState>(&text).unwrap(), status);
        let members = shown["view"]["members"].as_array().unwrap();
        let told = |key: &str| members.iter().map(|member| member[key].clone()).collect::<Value>();
        assert_eq!(told("share_percent"), json!([25.1, 0.0]));
        assert_eq!(told("version"), json!(["1.2.3", null]));
        assert_eq!(told("secret"), json!(["new", null]));
        assert_eq!(
            shown["refusals"],
            json!([{"address": "node3:9090", "reason": "node3 has a different key"}])
        );
    }

    #[test]
    fn every_identity_is_there_as_text() {
        let shown: Value =
            serde_json::from_str(&write(&example::status(), &BTreeMap::new(), &[]).unwrap())
                .unwrap();
        let first = "0000000000000001";
        let identities = [
            &shown["node_identity"],
            &shown["leader_identity"],
            &shown["jobs"][0]["holder_identity"],
        ];
        assert_eq!(identities, [first; 3]);
        assert_eq!(shown["view"]["members"][1]["identity"], "000000000000002a");
    }
}
