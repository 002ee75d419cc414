//! The nodes that a configuration names. Machines are replaced over the years, and a process that
//! starts finds no cluster if none of them is left.

use std::{collections::BTreeMap, future, time::Duration};

use futures::{StreamExt as _, TryStreamExt as _, stream::FuturesUnordered};
use tokio::time::timeout;
use zot_cluster::{ClusterView, Member, MemberState};
use zot_macros::boxed;

use crate::{ClusterClient, NodeDialer};

/// How long a node may take to name its view.
const RESPONDS_WITHIN: Duration = Duration::from_secs(1);

/// Asks nodes for their views. Returns them by address, without nodes that do not respond.
#[boxed]
pub async fn fetch_views(
    dialer: &NodeDialer,
    addresses: &[String],
) -> BTreeMap<String, ClusterView> {
    let asked: FuturesUnordered<_> =
        addresses.iter().map(|address| fetch_view(dialer, address)).collect();
    asked.filter_map(future::ready).collect().await
}

async fn fetch_view(dialer: &NodeDialer, address: &str) -> Option<(String, ClusterView)> {
    let fetching = async {
        let mut views = ClusterClient::dial(dialer, address).ok()?.watch_views().await.ok()?;
        views.try_next().await.ok()?
    };
    let view = timeout(RESPONDS_WITHIN, fetching).await.ok()??;
    Some((address.to_owned(), view))
}

/// The named nodes that lead to no cluster any more, where only few others do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostNodes {
    /// The named nodes that are no members.
    pub lost: Vec<String>,
    /// The addresses of all members, which the configuration should name.
    pub members: Vec<String>,
}

impl LostNodes {
    /// Compares the named nodes with the members of a view. Returns `None` while more than half of
    /// them lead to the cluster, or if there are no better ones.
    #[boxed]
    pub async fn find(dialer: &NodeDialer, named: &[String], view: &ClusterView) -> Option<Self> {
        let is_settled = |member: &&Member| member.state != MemberState::Joining;
        let members: Vec<String> =
            view.members.iter().filter(is_settled).map(|member| member.address.clone()).collect();
        let mut lost: Vec<String> =
            named.iter().filter(|node| !members.contains(node)).cloned().collect();
        let is_serious = |lost: &[String]| {
            lost.len() * 2 >= named.len() && !members.iter().all(|member| named.contains(member))
        };
        if !is_serious(&lost) {
            return None;
        }
        // A name may be another one of a member, or of all of them together.
        let reported = fetch_views(dialer, &lost).await;
        lost.retain(|node| {
            reported.get(node).is_none_or(|reported| reported.is_of_another_cluster(view))
        });
        is_serious(&lost).then_some(Self { lost, members })
    }
}

#[cfg(test)]
mod tests {
    use zot_cluster::{ClusterId, MemberStorage, NodeId};

    use super::*;

    /// Returns the number of lost nodes, if that is a reason to warn. None of them responds,
    /// because no address here can be dialed.
    async fn lost(named: &[&str], members: &[&str]) -> Option<usize> {
        let named: Vec<String> = named.iter().map(|&node| node.to_owned()).collect();
        let member = |address: &&str| Member {
            id: NodeId(1),
            name: String::new(),
            address: (*address).to_owned(),
            state: MemberState::Up,
        };
        let members = members.iter().map(member).collect();
        let view = ClusterView {
            cluster: Some(ClusterId::new("c")),
            number: 1,
            storage: MemberStorage::Shared,
            members,
        };
        LostNodes::find(&NodeDialer::plain(), &named, &view).await.map(|lost| lost.lost.len())
    }

    #[tokio::test]
    async fn few_named_nodes_that_are_members_are_a_reason_to_warn() {
        assert_eq!(lost(&["a", "b", "c"], &["a", "b", "c", "d"]).await, None);
        assert_eq!(lost(&["a", "b", "c"], &["a", "b", "d"]).await, None);
        assert_eq!(lost(&["a", "b", "c"], &["a", "d", "e"]).await, Some(2));
        assert_eq!(lost(&["a", "b", "c"], &["d", "e", "f"]).await, Some(3));
        assert_eq!(lost(&["a", "b", "c"], &["a"]).await, None, "there are no better ones");
        assert_eq!(lost(&["a"], &["a", "b", "c"]).await, None);
    }
}
