//! The gateway in the process of a node, which calls that node without a connection.

use std::sync::Arc;

use futures::StreamExt as _;
use zot_cluster::{HashKey, MemberState, MemberStorage};
use zot_contract::{
    BlobPiece, CallRouting, KernelBytes, MemoryRegistry, Registry,
    suite::{SuiteClient, content::blob_of},
};
use zot_oci::Digest;

use super::{cluster::Cluster, until};
use crate::sandbox::{FaultyRegistry, RecordingRegistry, RegistryFault, SimulatedAnswer};

const NAME: &str = "app";
const KEY: [u8; 16] = *b"loremipsumdolors";

#[tokio::test]
async fn the_own_node_is_called_although_its_port_is_closed() {
    let mut cluster = Cluster::start(MemberStorage::Local).await;
    let owner = cluster.owner(&cluster.view(1, &[]), NAME);
    let registry: Arc<dyn Registry> = Arc::new(cluster.registry_within(owner).await);
    cluster.nodes[owner].kill();
    let client = SuiteClient::new(&registry, NAME);
    let push = client.push_image(1, &["v1"]).await;
    assert_eq!(client.get("v1").await.unwrap().bytes, push.bytes);
    assert_eq!(client.repositories().await, [NAME]);
}

#[tokio::test]
async fn blobs_of_the_own_node_stay_files_on_their_way_to_the_client() {
    let own = Cluster::owner_of_three(HashKey::new(KEY), NAME);
    let registries = (0..3)
        .map(|_| Arc::new(FaultyRegistry::new(RegistryFault::HeldBlobs)) as Arc<dyn Registry>)
        .collect();
    let cluster = Cluster::of(MemberStorage::Local, HashKey::new(KEY), registries).await;
    let registry: Arc<dyn Registry> = Arc::new(cluster.registry_within(own).await);
    let client = SuiteClient::new(&registry, NAME);
    let digest = client.push_blob(blob_of(1, 1_000_000)).await;
    let pieces: Vec<_> = client.open_blob(&digest, None).await.unwrap().stream.collect().await;
    assert!(
        pieces.iter().any(|piece| matches!(piece, Ok(BlobPiece::Held(KernelBytes::File(_))))),
        "{pieces:?}"
    );
}

#[tokio::test]
async fn a_repository_that_left_the_own_node_is_found_at_its_new_owner() {
    let cluster = Cluster::start(MemberStorage::Local).await;
    let (before, after) = (cluster.view(1, &[]), cluster.view(2, &[2]));
    let name = cluster.moving(&before, &after);
    let (own, heir) = (cluster.owner(&before, &name), cluster.owner(&after, &name));
    SuiteClient::new(&cluster.nodes[heir].registry, &name).push_image(1, &["v1"]).await;
    let registry: Arc<dyn Registry> = Arc::new(cluster.registry_within(own).await);
    let client = SuiteClient::new(&registry, &name);
    // The node knows the new view before its gateway does.
    cluster.nodes[own].place(&after, cluster.key());
    let (resolved, ()) = tokio::join!(client.resolve("v1"), async { cluster.publish_view(&after) });
    assert!(resolved.is_some());
}

/// Returns three recording nodes on one registry in memory, a client of the gateway in the first
/// one's process, and a repository of that node.
async fn recorded() -> (Cluster, SuiteClient, Vec<Arc<RecordingRegistry>>) {
    let memory: Arc<dyn Registry> = Arc::new(MemoryRegistry::default());
    let recordings: Vec<_> = (0..3)
        .map(|_| Arc::new(RecordingRegistry::new(Arc::clone(&memory), SimulatedAnswer::Given)))
        .collect();
    let registries =
        recordings.iter().map(|recording| Arc::clone(recording) as Arc<dyn Registry>).collect();
    let cluster = Cluster::of(MemberStorage::Shared, HashKey::new(KEY), registries).await;
    let registry: Arc<dyn Registry> = Arc::new(cluster.registry_within(0).await);
    let own = (0..)
        .map(|number| format!("app-{number}"))
        .find(|name| cluster.owner(&cluster.view(1, &[]), name) == 0)
        .unwrap();
    (cluster, SuiteClient::new(&registry, &own), recordings)
}

/// Asks for a blob. Returns how the call reached each node.
async fn routes(
    client: &SuiteClient,
    recordings: &[Arc<RecordingRegistry>],
) -> Vec<Vec<CallRouting>> {
    client.has_blob(&Digest::sha256(b"")).await;
    let calls = |recording: &Arc<RecordingRegistry>| std::mem::take(&mut *recording.calls.lock());
    recordings
        .iter()
        .map(|recording| calls(recording).into_iter().filter_map(|cx| cx.routed).collect())
        .collect()
}

#[tokio::test]
async fn an_own_node_that_is_drained_gives_its_repositories_to_others_until_it_is_undrained() {
    let (cluster, client, recordings) = recorded().await;
    for (number, state, is_asked) in [(2, MemberState::Draining, false), (3, MemberState::Up, true)]
    {
        let mut view = cluster.view(number, &[]);
        view.members[0].state = state;
        cluster.publish_view(&view);
        until(async || {
            let routes = routes(&client, &recordings).await;
            let by_the_view = CallRouting { view: number, failover: false };
            routes[0].contains(&by_the_view) == is_asked && routes.concat() == [by_the_view]
        })
        .await;
    }
}

#[tokio::test]
async fn the_own_node_takes_over_when_all_others_die() {
    let (mut cluster, client, recordings) = recorded().await;
    let theirs = (0..)
        .map(|number| format!("app-{number}"))
        .find(|name| cluster.owner(&cluster.view(1, &[]), name) != 0)
        .unwrap();
    let client = client.repository(&theirs);
    assert!(routes(&client, &recordings).await[0].is_empty());
    for node in 1..3 {
        cluster.nodes[node].kill();
    }
    assert_eq!(
        routes(&client, &recordings).await,
        [vec![CallRouting { view: 1, failover: true }], vec![], vec![]]
    );
}
