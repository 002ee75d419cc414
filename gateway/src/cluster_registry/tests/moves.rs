//! Requests while the cluster's views change.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use zot_cluster::{ClusterId, ClusterView, HashKey, MemberState, MemberStorage};
use zot_contract::{
    MemoryRegistry, PageRequest, Registry, RegistryError, UploadChunk,
    suite::{SuiteClient, content::blob_of},
};
use zot_oci::Digest;

use super::{HANG, cluster::Cluster, unless_stalled, until, within};

#[tokio::test]
async fn a_move_is_followed_once_the_new_view_is_published() {
    unless_stalled(async || {
        let cluster = Cluster::start(MemberStorage::Local).await;
        let (before, after) = (cluster.view(1, &[]), cluster.view(2, &[2]));
        let name = cluster.moving(&before, &after);
        let registry = cluster.registry_of(vec![cluster.nodes[0].member.address.clone()]).await;
        let shared: Arc<dyn Registry> = Arc::new(registry.clone());
        // Only the old owner and the new one know the new view. The gateway follows another node
        // until one of them mentions it.
        let (loser, heir) = (cluster.owner(&before, &name), cluster.owner(&after, &name));
        SuiteClient::new(&cluster.nodes[heir].registry, &name).push_image(1, &["v1"]).await;
        for node in [loser, heir] {
            cluster.nodes[node].publish_view(&after, cluster.key());
        }
        assert!(SuiteClient::new(&shared, &name).resolve("v1").await.is_some());
        assert_eq!(registry.view().unwrap().number, 2);
    })
    .await;
}

#[tokio::test]
async fn an_owner_that_does_not_know_it_yet_is_waited_for() {
    let cluster = Cluster::start(MemberStorage::Local).await;
    let (before, after) = (cluster.view(1, &[]), cluster.view(2, &[2]));
    let name = cluster.moving(&before, &after);
    let (loser, heir) = (
        &cluster.nodes[cluster.owner(&before, &name)],
        &cluster.nodes[cluster.owner(&after, &name)],
    );
    let registry = cluster.registry_of(vec![loser.member.address.clone()]).await;
    loser.publish_view(&after, cluster.key());
    until(async || registry.view().unwrap().number == 2).await;
    let client = SuiteClient::new(&(Arc::new(registry) as Arc<dyn Registry>), &name);
    let (pushed, ()) = tokio::join!(client.push_blob("abc"), async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        heir.place(&after, cluster.key());
    });
    assert_eq!(client.read(&pushed).await.unwrap(), "abc");
}

#[tokio::test]
async fn a_move_to_an_unknown_owner_returns_unavailable() {
    let cluster = Cluster::start(MemberStorage::Local).await;
    let registry: Arc<dyn Registry> = Arc::new(cluster.registry().await);
    let (before, after) = (cluster.view(1, &[]), cluster.view(9, &[2]));
    let name = cluster.moving(&before, &after);
    let node = &cluster.nodes[cluster.owner(&before, &name)];
    // The node knows the view, but does not send it.
    node.place(&after, cluster.key());
    let refused = SuiteClient::new(&registry, &name).stat(&Digest::sha256(b"")).await;
    assert!(matches!(refused, Err(RegistryError::Unavailable { .. })), "{refused:?}");
}

#[tokio::test]
async fn an_older_view_never_replaces_a_newer_one() {
    let cluster = Cluster::start(MemberStorage::Shared).await;
    cluster.nodes[0].publish_view(&cluster.view(5, &[]), cluster.key());
    let registry = cluster.registry_of(vec![cluster.nodes[0].member.address.clone()]).await;
    until(async || registry.view().unwrap().number == 5).await;
    cluster.nodes[0].publish_view(&cluster.view(4, &[1]), cluster.key());
    cluster.nodes[0].publish_view(&cluster.view(6, &[2]), cluster.key());
    until(async || registry.view().unwrap().number == 6).await;
    assert_eq!(registry.view().unwrap().members.len(), 2);
}

#[tokio::test]
async fn a_cluster_that_was_formed_anew_is_gone_over_to_and_one_node_alone_takes_nobody_along() {
    let cluster = Cluster::start(MemberStorage::Shared).await;
    let of = |name: &str, number| ClusterView {
        cluster: Some(ClusterId::new(name)),
        ..cluster.view(number, &[])
    };
    let publish_view = |nodes: &[usize], view: &ClusterView| {
        nodes.iter().for_each(|node| cluster.nodes[*node].publish_view(view, cluster.key()))
    };
    let registry = cluster.registry().await;
    let knows =
        async |view: &ClusterView| until(async || registry.view().as_ref() == Some(view)).await;
    cluster.publish_view(&of("old", 40));
    knows(&of("old", 40)).await;
    publish_view(&[0], &of("other", 50));
    publish_view(&[1, 2], &of("old", 41));
    knows(&of("old", 41)).await;
    cluster.publish_view(&of("new", 2));
    knows(&of("new", 2)).await;
    publish_view(&[2], &of("old", 99));
    publish_view(&[0, 1], &of("new", 3));
    knows(&of("new", 3)).await;
    // Another gateway meets the old cluster first, of which one node is still running.
    publish_view(
        &[2],
        &ClusterView { cluster: Some(ClusterId::new("old")), ..cluster.view(99, &[0, 1]) },
    );
    let late = cluster
        .registry_of([2, 0, 1].map(|node| cluster.nodes[node].member.address.clone()).into())
        .await;
    until(async || late.view().as_ref() == Some(&of("new", 3))).await;
}

/// A view without one of the three nodes, a different one for each number.
fn changing(cluster: &Cluster, number: u64) -> ClusterView {
    match number % 4 {
        0 => cluster.view(number, &[]),
        left_out => cluster.view(number, &[usize::try_from(left_out).unwrap() - 1]),
    }
}

/// Pushes tags and reads them back until stopped. Returns the acknowledged tags.
async fn push_and_read(client: SuiteClient, stop: Arc<AtomicBool>) -> BTreeSet<String> {
    let mut acknowledged = BTreeSet::new();
    for number in 0.. {
        if stop.load(Ordering::Relaxed) && number >= 20 {
            return acknowledged;
        }
        let tag = format!("v{number}");
        let push = client.push_image(number, &[&tag]).await;
        assert_eq!(
            client.resolve(&tag).await,
            Some(push.digest),
            "{tag} is there once it was acknowledged"
        );
        acknowledged.insert(tag);
    }
    acknowledged
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_fails_and_nothing_is_missing_while_members_come_and_go() {
    unless_stalled(async || {
        let cluster = Cluster::start(MemberStorage::Shared).await;
        let stop = Arc::new(AtomicBool::new(false));
        let mut pushing = Vec::new();
        for number in 0..4 {
            let registry: Arc<dyn Registry> = Arc::new(cluster.registry().await);
            let client = SuiteClient::new(&registry, &format!("app-{number}"));
            pushing.push((client.clone(), tokio::spawn(push_and_read(client, Arc::clone(&stop)))));
        }
        for number in 2..40 {
            let view = changing(&cluster, number);
            // Nodes get the view one after the other, and gateways from any of them.
            for node in &cluster.nodes {
                node.publish_view(&view, cluster.key());
                tokio::task::yield_now().await;
            }
            let (client, _) = &pushing[usize::try_from(number).unwrap() % pushing.len()];
            client.tags_page(&PageRequest::first(1)).await.ok();
        }
        stop.store(true, Ordering::Relaxed);
        for (client, pushed) in pushing {
            let acknowledged = within(HANG, "the pushes end", pushed).await.unwrap();
            let listed: BTreeSet<String> = client.tags().await.into_iter().collect();
            assert_eq!(listed, acknowledged);
        }
    })
    .await;
}

#[tokio::test]
async fn an_upload_goes_on_while_its_repository_moves() {
    let cluster = Cluster::start(MemberStorage::Shared).await;
    let registry: Arc<dyn Registry> = Arc::new(cluster.registry().await);
    let (before, after) = (cluster.view(1, &[]), cluster.view(2, &[2]));
    let client = SuiteClient::new(&registry, &cluster.moving(&before, &after));
    let (upload, content) = (client.open().await, blob_of(3, 3_000_000));
    client.append(upload, UploadChunk::of(content.slice(..1_000_000))).await.unwrap();
    // The nodes get the new view before the gateway. They accept its calls all the same.
    cluster.nodes.iter().for_each(|node| node.place(&after, cluster.key()));
    client.append(upload, UploadChunk::of(content.slice(1_000_000..2_000_000))).await.unwrap();
    let digest = Digest::sha256(&content);
    client.finish(upload, UploadChunk::of(content.slice(2_000_000..)), &digest).await.unwrap();
    cluster.publish_view(&after);
    assert_eq!(client.read(&digest).await.unwrap(), content);
}

#[tokio::test]
async fn without_redis_an_upload_goes_on_at_the_node_that_has_it() {
    let registries =
        (0..3).map(|_| Arc::new(MemoryRegistry::default()) as Arc<dyn Registry>).collect();
    let cluster =
        Cluster::of(MemberStorage::Shared, HashKey::new(*b"loremipsumdolors"), registries).await;
    let gateway = cluster.registry_without_redis().await;
    let (before, after) = (cluster.view(2, &[2]), cluster.view(3, &[]));
    let name = cluster.moving(&before, &after);
    let client = SuiteClient::new(&(Arc::new(gateway.clone()) as Arc<dyn Registry>), &name);
    let follow = async |view: &ClusterView| {
        cluster.publish_view(view);
        until(async || gateway.view().as_ref() == Some(view)).await;
    };
    follow(&before).await;
    let upload = client.open().await;
    client.append(upload, UploadChunk::of("abc")).await.unwrap();
    // The third node returns and gets its repositories back.
    follow(&after).await;
    assert_eq!(client.status(upload).await.unwrap(), 3);
    let digest = Digest::sha256(b"abcdef");
    client.finish(upload, UploadChunk::of("def"), &digest).await.unwrap();
    let opened_at = &cluster.nodes[cluster.owner(&before, &name)];
    assert_eq!(SuiteClient::new(&opened_at.registry, &name).read(&digest).await.unwrap(), "abcdef");
}

#[tokio::test]
async fn the_lists_of_members_with_disks_of_their_own_are_one() {
    let cluster = Cluster::start(MemberStorage::Local).await;
    let registry: Arc<dyn Registry> = Arc::new(cluster.registry().await);
    let names: Vec<String> = (10..40).map(|number| format!("app-{number}")).collect();
    for name in &names {
        SuiteClient::new(&registry, name).push_image(1, &["v1"]).await;
    }
    for node in &cluster.nodes {
        let own = SuiteClient::new(&node.registry, "any").repositories().await;
        assert!(!own.is_empty() && own.len() < names.len(), "each has some of them: {own:?}");
    }
    let client = SuiteClient::new(&registry, "any");
    let (mut listed, mut page) = (Vec::new(), PageRequest::first(7));
    loop {
        let found = client.repositories_page(&page).await.unwrap();
        listed.extend(found.entries);
        if !found.more {
            break;
        }
        page = PageRequest::after(listed.last().unwrap(), 7);
    }
    assert_eq!(listed, names);
}

#[tokio::test]
async fn a_view_of_nodes_that_are_only_joining_is_not_ready_and_refuses() {
    let cluster = Cluster::start(MemberStorage::Shared).await;
    let registry = cluster.registry().await;
    let mut view = cluster.view(2, &[]);
    view.members.iter_mut().for_each(|member| member.state = MemberState::Joining);
    cluster.publish_view(&view);
    until(async || !registry.is_ready()).await;
    let shared: Arc<dyn Registry> = Arc::new(registry);
    let refused = SuiteClient::new(&shared, "app").stat(&Digest::sha256(b"")).await;
    assert!(matches!(refused, Err(RegistryError::Unavailable { .. })), "{refused:?}");
}

#[tokio::test]
async fn a_member_that_leaves_may_have_changed_anything() {
    let cluster = Cluster::start(MemberStorage::Shared).await;
    let mut changes = cluster.registry().await.changes();
    let mut told = async || {
        tokio::time::timeout(HANG, futures::StreamExt::next(&mut changes)).await.unwrap().unwrap()
    };
    // For each member, the gateway says once that anything may have changed, and the member of
    // these tests says it again.
    for _ in 0..2 * cluster.nodes.len() {
        assert!(told().await.others);
    }
    cluster.publish_view(&cluster.view(2, &[2]));
    assert!(told().await.others);
}
