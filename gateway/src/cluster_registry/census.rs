//! Decides which cluster this gateway belongs to when nodes name several: a cluster may have been
//! formed anew at the old addresses, or one node may remain of a cluster that is gone.
//!
//! All nodes are queried once. The gateway keeps its cluster while most of that cluster's members
//! name it. Otherwise it changes to the cluster that most of the configured nodes name. So a single
//! node that disagrees can never make the gateway switch. The first node that responds at startup
//! may be such a node: until most of the configured nodes have named one cluster, only they decide.

use std::collections::BTreeMap;

use zot_cluster::ClusterView;

/// The views that nodes named, by address.
pub(super) type Census = BTreeMap<String, ClusterView>;

/// Returns the newest view of the cluster that replaced the known one, if there is one. `seeds` are
/// the configured nodes.
pub(super) fn successor<'a>(
    known: &ClusterView,
    census: &'a Census,
    seeds: &[String],
) -> Option<&'a ClusterView> {
    let members: Vec<&String> = known.members.iter().map(|member| &member.address).collect();
    if most_name_cluster(known, census, &members) { None } else { of_most(known, census, seeds) }
}

/// Returns the newest view of another cluster than `reported`, if most of the configured nodes name
/// that cluster.
pub(super) fn of_most<'a>(
    reported: &ClusterView,
    census: &'a Census,
    seeds: &[String],
) -> Option<&'a ClusterView> {
    let others = census.values().filter(|view| view.is_of_another_cluster(reported));
    others.filter(|view| has_most(view, census, seeds)).max_by_key(|view| view.number)
}

/// Returns whether most of the configured nodes name the cluster of a view.
pub(super) fn has_most(view: &ClusterView, census: &Census, seeds: &[String]) -> bool {
    most_name_cluster(view, census, &seeds.iter().collect::<Vec<_>>())
}

/// Returns whether most of these nodes name the cluster of a view.
fn most_name_cluster(view: &ClusterView, census: &Census, addresses: &[&String]) -> bool {
    let agreeing = addresses.iter().filter(|address| {
        census.get(**address).is_some_and(|reported| !reported.is_of_another_cluster(view))
    });
    agreeing.count() * 2 > addresses.len()
}

#[cfg(test)]
mod tests {
    use zot_cluster::{ClusterId, Member, MemberState, MemberStorage, NodeId};

    use super::*;

    fn view(cluster: &str, number: u64, members: &[&str]) -> ClusterView {
        let member = |address: &&str| Member {
            id: NodeId(0),
            name: String::new(),
            address: (*address).to_owned(),
            state: MemberState::Up,
        };
        ClusterView {
            cluster: Some(ClusterId::new(cluster)),
            number,
            storage: MemberStorage::Shared,
            members: members.iter().map(member).collect(),
        }
    }

    /// Returns the cluster that replaces `old`, which has these members, when nodes name these
    /// clusters.
    fn successor_of(members: &[&str], reported: &[(&str, &str)], seeds: &[&str]) -> Option<String> {
        let census = reported
            .iter()
            .map(|(address, cluster)| ((*address).to_owned(), view(cluster, 3, &[])))
            .collect();
        let seeds: Vec<String> = seeds.iter().map(|&seed| seed.to_owned()).collect();
        successor(&view("old", 40, members), &census, &seeds)
            .and_then(|view| view.cluster.as_ref())
            .map(ToString::to_string)
    }

    const THREE: [&str; 3] = ["a", "b", "c"];

    #[test]
    fn a_cluster_that_was_formed_anew_takes_the_place() {
        let reported = [("a", "new"), ("b", "new"), ("c", "new")];
        assert_eq!(successor_of(&THREE, &reported, &THREE).as_deref(), Some("new"));
        assert_eq!(
            successor_of(&THREE, &reported[..2], &THREE).as_deref(),
            Some("new"),
            "one is not there yet"
        );
        let stale = [("a", "new"), ("b", "new"), ("c", "old")];
        assert_eq!(
            successor_of(&THREE, &stale, &THREE).as_deref(),
            Some("new"),
            "one was forgotten"
        );
    }

    #[test]
    fn one_node_alone_does_not() {
        assert_eq!(
            successor_of(&THREE, &[("a", "other"), ("b", "old"), ("c", "old")], &THREE),
            None
        );
        assert_eq!(
            successor_of(&THREE, &[("a", "other")], &THREE),
            None,
            "although no other answers"
        );
    }

    #[test]
    fn a_cluster_most_of_whose_members_are_there_is_kept_whatever_the_configured_nodes_say() {
        let members = ["a", "b", "c", "d", "e"];
        let reported = [("a", "other"), ("b", "other"), ("c", "old"), ("d", "old"), ("e", "old")];
        assert_eq!(successor_of(&members, &reported, &["a", "b"]), None);
        assert_eq!(successor_of(&members, &reported[..4], &["a", "b"]).as_deref(), Some("other"));
    }

    #[test]
    fn the_first_cluster_seen_is_kept_unless_another_has_most_configured_nodes() {
        let reported = |reported: &[(&str, &str)]| {
            let census = reported
                .iter()
                .map(|(address, cluster)| ((*address).to_owned(), view(cluster, 3, &[])))
                .collect();
            of_most(&view("alone", 90, &["c"]), &census, &THREE.map(str::to_owned)).is_some()
        };
        assert!(reported(&[("a", "all"), ("b", "all"), ("c", "alone")]));
        assert!(!reported(&[("a", "all"), ("c", "alone")]));
    }

    #[test]
    fn the_newest_view_of_the_other_cluster_is_taken() {
        let reported = [("a", 2), ("b", 5), ("c", 4)]
            .map(|(address, number)| (address.to_owned(), view("new", number, &[])));
        let seeds = THREE.map(str::to_owned);
        assert_eq!(
            successor(&view("old", 40, &THREE), &reported.into(), &seeds).map(|view| view.number),
            Some(5)
        );
    }
}
