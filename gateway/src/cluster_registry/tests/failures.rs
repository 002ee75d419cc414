//! Requests of clients while nodes die, freeze or fail.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use tokio::{io::AsyncReadExt as _, net::TcpListener, time::timeout};
use zot_cluster::{ClaimKey, HashKey, MemberState, MemberStorage};
use zot_contract::{
    MemoryRegistry, PageRequest, Registry, RegistryError, UploadChunk,
    suite::{
        SuiteClient, body,
        content::{CONFIG, ManifestBuilder, blob_of, describe},
    },
};
use zot_node::AuthorizedRegistry;
use zot_oci::{ByteRange, Digest, DigestAlgorithm};

use super::{HANG, cluster::Cluster, unless_stalled, until, within};

const NAME: &str = "app";

/// A cluster, a client, and the index of the node that owns the client's repository.
async fn owned(storage: MemberStorage) -> (Cluster, SuiteClient, usize) {
    let cluster = Cluster::start(storage).await;
    let registry: Arc<dyn Registry> = Arc::new(cluster.registry().await);
    let owner = cluster.owner(&cluster.view(1, &[]), NAME);
    (cluster, SuiteClient::new(&registry, NAME), owner)
}

fn assert_unavailable<T: std::fmt::Debug>(answer: Result<T, RegistryError>) {
    assert!(
        matches!(answer, Err(RegistryError::Unavailable { retry_after, .. }) if !retry_after.is_zero()),
        "{answer:?}"
    );
}

#[tokio::test]
async fn everything_that_can_be_said_twice_goes_on_when_the_owner_dies() {
    let (mut cluster, client, owner) = owned(MemberStorage::Shared).await;
    let push = client.push_image(1, &["v1"]).await;
    let digest = client.push_blob("abc").await;
    cluster.nodes[owner].kill();
    assert_eq!(client.get("v1").await.unwrap().bytes, push.bytes);
    assert_eq!(client.read(&digest).await.unwrap(), "abc");
    assert_eq!(client.tags().await, ["v1"]);
    assert_eq!(client.repositories().await, [NAME]);
    client.push_image(2, &["v2"]).await;
    client.delete("v1").await.unwrap();
    client.delete_blob(&digest).await.unwrap();
    assert_eq!(client.resolve("v1").await, None);
}

#[tokio::test]
async fn a_gateway_that_reaches_no_node_says_so_with_its_first_failure() {
    let mut cluster = Cluster::start(MemberStorage::Shared).await;
    let gateway = cluster.registry().await;
    let client = SuiteClient::new(&(Arc::new(gateway.clone()) as Arc<dyn Registry>), NAME);
    client.push_image(1, &["v1"]).await;
    cluster.nodes.iter_mut().for_each(super::cluster::Node::kill);
    assert_unavailable(client.get("v1").await);
    assert!(!gateway.is_ready());
}

#[tokio::test]
async fn the_last_node_that_works_is_asked_whatever_the_view_says_of_it() {
    // The members could not agree on another view since the others died.
    for others in [MemberState::Up, MemberState::Down] {
        for last in [MemberState::Draining, MemberState::Down] {
            let mut cluster = Cluster::start(MemberStorage::Shared).await;
            let gateway = cluster.registry().await;
            let mut view = cluster.view(2, &[]);
            view.members.iter_mut().for_each(|member| member.state = others);
            view.members[2].state = last;
            cluster.publish_view(&view);
            until(async || gateway.view().is_some_and(|view| view.number == 2)).await;
            cluster.nodes[..2].iter_mut().for_each(super::cluster::Node::kill);
            let client = SuiteClient::new(&(Arc::new(gateway.clone()) as Arc<dyn Registry>), NAME);
            let push = client.push_image(1, &["v1"]).await;
            assert_eq!(client.get("v1").await.unwrap().bytes, push.bytes);
            assert_eq!(client.repositories().await, [NAME]);
            until(async || gateway.is_ready()).await;
        }
    }
}

#[tokio::test]
async fn a_node_that_refuses_the_gateway_disturbs_no_client() {
    let (key, shared) = (
        HashKey::new(*b"loremipsumdolors"),
        Arc::new(MemoryRegistry::default()) as Arc<dyn Registry>,
    );
    let mut registries = vec![Arc::clone(&shared), Arc::clone(&shared), Arc::clone(&shared)];
    // The owner of the repository wants claims, and believes none that this gateway makes.
    let owner = Cluster::owner_of_three(key, NAME);
    registries[owner] = Arc::new(AuthorizedRegistry::new(shared, ClaimKey::new(b"another secret")));
    let cluster = Cluster::of(MemberStorage::Shared, key, registries).await;
    let gateway = cluster.registry().await;
    let client = SuiteClient::new(&(Arc::new(gateway.clone()) as Arc<dyn Registry>), NAME);
    let push = client.push_image(1, &["v1"]).await;
    let digest = client.push_blob("abc").await;
    assert_eq!(client.get("v1").await.unwrap().bytes, push.bytes);
    assert_eq!(client.read(&digest).await.unwrap(), "abc");
    assert_eq!(client.tags().await, ["v1"]);
    // This node answers pings, and each of them clears the refusal until the next call.
    let node = &cluster.nodes[owner].member.address;
    until(async || client.tags().await == ["v1"] && gateway.directory.is_refused_by(node)).await;
}

#[tokio::test]
async fn a_node_that_advertises_a_url_as_its_address_disturbs_no_client() {
    let cluster = Cluster::start(MemberStorage::Shared).await;
    let gateway = cluster.registry().await;
    let mut view = cluster.view(2, &[]);
    let owner = cluster.owner(&view, NAME);
    view.members[owner].address.insert_str(0, "http://");
    cluster.publish_view(&view);
    until(async || gateway.view().is_some_and(|view| view.number == 2)).await;
    let client = SuiteClient::new(&(Arc::new(gateway.clone()) as Arc<dyn Registry>), NAME);
    let push = client.push_image(1, &["v1"]).await;
    assert_eq!(client.get("v1").await.unwrap().bytes, push.bytes);
    assert_eq!(client.repositories().await, [NAME]);
}

#[tokio::test]
async fn a_blob_goes_on_where_it_stopped() {
    let (mut cluster, client, owner) = owned(MemberStorage::Shared).await;
    let content = blob_of(5, 30_000_000);
    let digest = client.push_blob(content.clone()).await;
    let mut whole = client.open_blob(&digest, None).await.unwrap().in_memory();
    let mut part =
        client.open_blob(&digest, ByteRange::new(7, 29_000_000)).await.unwrap().in_memory();
    let first = [whole.next().await.unwrap().unwrap(), part.next().await.unwrap().unwrap()];
    cluster.nodes[owner].kill();
    let rest: Vec<Bytes> = timeout(HANG, whole.try_collect()).await.unwrap().unwrap();
    assert!([first[0].clone(), rest.concat().into()].concat() == content);
    let rest: Vec<Bytes> = timeout(HANG, part.try_collect()).await.unwrap().unwrap();
    assert!([first[1].clone(), rest.concat().into()].concat() == content[7..=29_000_000]);
}

#[tokio::test]
async fn a_blob_does_not_go_on_for_ever() {
    let (mut cluster, client, _) = owned(MemberStorage::Shared).await;
    let digest = client.push_blob(blob_of(5, 30_000_000)).await;
    let body = client.open_blob(&digest, None).await.unwrap();
    cluster.nodes.iter_mut().for_each(super::cluster::Node::kill);
    assert_unavailable(timeout(HANG, body.in_memory().try_collect::<Vec<Bytes>>()).await.unwrap());
}

#[tokio::test]
async fn a_body_of_which_much_was_sent_is_asked_for_again() {
    let (mut cluster, client, owner) = owned(MemberStorage::Shared).await;
    let (upload, first) = (client.open().await, blob_of(6, 100_000));
    let (chunk, _hold) = body::held(first.clone(), Bytes::new());
    let appending = tokio::spawn({
        let client = client.clone();
        async move { client.append(upload, chunk).await }
    });
    until(async || client.status(upload).await.unwrap() == 100_000).await;
    cluster.nodes[owner].kill();
    assert_unavailable(timeout(HANG, appending).await.unwrap().unwrap());
    until(async || client.append(upload, UploadChunk::of("def").at(100_000)).await.is_ok()).await;
    client
        .finish(upload, UploadChunk::empty(), &Digest::sha256(&[&first[..], b"def"].concat()))
        .await
        .unwrap();
}

#[tokio::test]
async fn a_body_waits_until_a_node_has_taken_its_connection_up() {
    let (mut cluster, client, owner) = owned(MemberStorage::Shared).await;
    let upload = client.open().await;
    // Stands in for a process that stops before it accepts connections.
    cluster.nodes[owner].kill();
    let address = cluster.nodes[owner].member.address.clone();
    let bound = Mutex::new(None);
    until(async || {
        *bound.lock() = TcpListener::bind(&address).await.ok();
        bound.lock().is_some()
    })
    .await;
    let stopping = bound.into_inner().unwrap();
    let seeds = cluster
        .nodes
        .iter()
        .map(|node| node.member.address.clone())
        .filter(|seed| *seed != address)
        .collect();
    let registry: Arc<dyn Registry> = Arc::new(cluster.registry_of(seeds).await);
    let late = SuiteClient::new(&registry, NAME);
    let finishing = tokio::spawn(async move {
        late.finish(upload, UploadChunk::of("abc"), &Digest::sha256(b"abc")).await
    });
    let (mut connection, _) = timeout(HANG, stopping.accept()).await.unwrap().unwrap();
    let mut preface = [0; 24];
    connection.read_exact(&mut preface).await.unwrap();
    assert!(preface.starts_with(b"PRI * HTTP/2.0"));
    let more = timeout(Duration::from_millis(200), connection.read_exact(&mut [0])).await;
    assert!(more.is_err(), "whoever calls waits for the other end: {more:?}");
    drop((connection, stopping));
    timeout(HANG, finishing).await.unwrap().unwrap().expect("the next member gets the body whole");
    assert_eq!(client.read(&Digest::sha256(b"abc")).await.unwrap(), "abc");
}

#[tokio::test]
async fn a_dead_disk_is_not_an_empty_one() {
    let (mut cluster, client, owner) = owned(MemberStorage::Local).await;
    client.push_image(1, &["v1"]).await;
    cluster.nodes[owner].kill();
    assert_unavailable(client.stat_manifest("v1").await);
    assert_unavailable(client.stat(&Digest::sha256(b"")).await);
    assert_unavailable(client.tags_page(&PageRequest::first(1)).await);
    assert_unavailable(client.repositories_page(&PageRequest::first(1)).await);
    let others = (0..).map(|number| format!("other-{number}"));
    let other = others
        .into_iter()
        .find(|name| cluster.owner(&cluster.view(1, &[]), name) != owner)
        .unwrap();
    client.repository(&other).push_image(1, &["v1"]).await;
}

#[tokio::test]
async fn a_frozen_owner_is_passed_over() {
    unless_stalled(async || {
        let (cluster, client, owner) = owned(MemberStorage::Shared).await;
        client.push_image(1, &["v1"]).await;
        let thaw = cluster.nodes[owner].freeze().await;
        // Pings find the frozen node long before the call times out.
        let resolved =
            within(Duration::from_secs(20), "another member answers", client.resolve("v1"));
        assert!(resolved.await.is_some());
        drop(thaw);
    })
    .await;
}

#[tokio::test]
async fn a_gateway_stays_ready_while_one_node_answers() {
    let mut cluster = Cluster::start(MemberStorage::Shared).await;
    let registry = cluster.registry().await;
    for place in 0..2 {
        cluster.nodes[place].kill();
    }
    let view = cluster.view(2, &[0, 1]);
    cluster.nodes[2].publish_view(&view, cluster.key());
    until(async || {
        assert!(registry.is_ready());
        registry.view().is_some_and(|known| known.number == 2)
    })
    .await;
    cluster.nodes[2].kill();
    until(async || !registry.is_ready()).await;
}

/// Pushes an image, and retries what is unavailable as clients do.
async fn push(client: &SuiteClient, number: u64) -> String {
    let tag = format!("v{number}");
    let content = blob_of(number, 10_000);
    let (digest, document) =
        (Digest::sha256(&content), ManifestBuilder::image(&describe(CONFIG, &content), &[]));
    loop {
        let pushed = async {
            let upload = client
                .registry
                .open_upload(&client.cx, &client.repository, DigestAlgorithm::Sha256)
                .await?;
            client.finish(upload, UploadChunk::of(content.clone()), &digest).await?;
            client.put(document.push(&[&tag])).await
        };
        match pushed.await {
            Ok(_) => return tag,
            Err(RegistryError::Unavailable { .. }) => tokio::task::yield_now().await,
            Err(error) => panic!("{error:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_acknowledged_push_is_lost_when_nodes_die_under_load() {
    let (mut cluster, client, owner) = owned(MemberStorage::Shared).await;
    let (acknowledged, mut told) = tokio::sync::mpsc::unbounded_channel();
    let pushing: Vec<_> = (0..4_u64)
        .map(|pusher| {
            let (client, acknowledged) = (client.clone(), acknowledged.clone());
            tokio::spawn(async move {
                for number in 0..25 {
                    acknowledged.send(push(&client, pusher * 1000 + number).await).unwrap();
                }
            })
        })
        .collect();
    let mut expected = Vec::new();
    for place in [owner, (owner + 1) % 3] {
        expected.extend([
            timeout(HANG, told.recv()).await.unwrap().unwrap(),
            timeout(HANG, told.recv()).await.unwrap().unwrap(),
        ]);
        cluster.nodes[place].kill();
    }
    for pusher in pushing {
        timeout(HANG, pusher).await.unwrap().unwrap();
    }
    drop(acknowledged);
    while let Some(tag) = told.recv().await {
        expected.push(tag);
    }
    expected.sort();
    assert_eq!(client.tags().await, expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nobody_notices_when_nodes_stop_in_order() {
    let (cluster, client, owner) = owned(MemberStorage::Shared).await;
    let pushing: Vec<_> = (0..4_u64)
        .map(|pusher| {
            let client = client.clone();
            // The client panics on every error.
            tokio::spawn(async move {
                for number in 0..25 {
                    client
                        .push_image(pusher * 1000 + number, &[&format!("v{pusher}-{number}")])
                        .await;
                }
            })
        })
        .collect();
    until(async || {
        client.tags_page(&PageRequest::first(5)).await.is_ok_and(|page| page.entries.len() == 5)
    })
    .await;
    cluster.nodes[owner].stop.cancel();
    until(async || {
        client.tags_page(&PageRequest::first(30)).await.is_ok_and(|page| page.entries.len() == 30)
    })
    .await;
    cluster.nodes[(owner + 1) % 3].stop.cancel();
    for pusher in pushing {
        timeout(HANG, pusher).await.unwrap().unwrap();
    }
    assert_eq!(client.tags().await.len(), 100);
}
