//! Gateways that start after all nodes of their configuration were replaced.

use std::sync::Arc;

use parking_lot::Mutex;
use zot_cluster::{ClusterId, ClusterView, MemberStorage};
use zot_macros::boxed;
use zot_rpc::NodeDialer;
use zot_services::wait;

use super::{
    super::{ClusterRegistry, ViewMemory},
    cluster::Cluster,
    until,
};

/// A memory in this process.
#[derive(Debug, Default)]
struct Notes(Mutex<Option<ClusterView>>);

#[boxed]
impl ViewMemory for Notes {
    async fn recall(&self) -> Option<ClusterView> {
        self.0.lock().clone()
    }

    async fn remember(&self, view: &ClusterView) {
        *self.0.lock() = Some(view.clone());
    }
}

/// Returns a running cluster with a name, and its view.
async fn named() -> (Cluster, ClusterView) {
    let cluster = Cluster::start(MemberStorage::Shared).await;
    let view = ClusterView { cluster: Some(ClusterId::new("ours")), ..cluster.view(7, &[]) };
    cluster.publish_view(&view);
    (cluster, view)
}

/// The address of a node that is gone.
fn gone() -> Vec<String> {
    vec!["127.0.0.1:1".to_owned()]
}

#[tokio::test]
async fn a_gateway_remembers_the_members_and_the_next_one_finds_them() {
    let (cluster, view) = named().await;
    let notes = Arc::new(Notes::default());
    let seeds = view.members.iter().map(|member| member.address.clone()).collect();
    let first = cluster.registry_remembering(seeds, notes.clone());
    until(async || notes.recall().await.as_ref() == Some(&view)).await;
    let next = cluster.registry_remembering(gone(), notes.clone());
    until(async || next.is_ready()).await;
    assert_eq!(next.view(), first.view());
    // The members have only a second to respond.
    let mut lost = None;
    wait::until("a remembered member responds", async || {
        lost = ClusterRegistry::lost_nodes(&NodeDialer::plain(), &gone(), Some(&*notes)).await;
        lost.is_some()
    })
    .await;
    let lost = lost.unwrap();
    assert_eq!((lost.lost, lost.members.len()), (gone(), view.members.len()));
}

#[tokio::test]
async fn another_cluster_at_the_remembered_addresses_is_not_followed() {
    let (cluster, view) = named().await;
    let notes =
        Notes(Mutex::new(Some(ClusterView { cluster: Some(ClusterId::new("theirs")), ..view })));
    assert_eq!(super::super::seeds::find_remembered(&NodeDialer::plain(), &notes).await, None);
    drop(cluster);
}
