//! Which requests a node serves and which it refuses, over two registries with separate content.

use zot_cluster::{ClusterView, HashKey, Member, MemberState};
use zot_contract::{
    CallRouting, MemoryRegistry, UploadChunk, UploadId,
    suite::{RegistryFixture, registry_suite},
};
use zot_oci::{Digest, DigestAlgorithm};

use super::*;

const OURS: NodeId = NodeId(1);

fn placement(number: u64, storage: MemberStorage, nodes: &[u64]) -> Arc<RepositoryPlacement> {
    let member = |id: &u64| Member {
        id: NodeId(*id),
        name: format!("n{id}"),
        address: format!("n{id}:1"),
        state: MemberState::Up,
    };
    let view =
        ClusterView { cluster: None, number, storage, members: nodes.iter().map(member).collect() };
    Arc::new(RepositoryPlacement::new(view, HashKey::new(*b"loremipsumdolors")))
}

fn owned(
    placement: Arc<RepositoryPlacement>,
) -> (OwnedRegistry, watch::Sender<Arc<RepositoryPlacement>>) {
    let (sender, receiver) = watch::channel(placement);
    (OwnedRegistry::new(Arc::new(MemoryRegistry::default()), OURS, receiver), sender)
}

/// A repository that is, or is not, ours among two nodes.
fn repository(ours: bool) -> RepositoryName {
    let placement = placement(1, MemberStorage::Shared, &[1, 2]);
    let names = (0..).map(|number| format!("app-{number}").parse::<RepositoryName>().unwrap());
    let mut chosen = names.filter(|name| (placement.owner(name).unwrap().id == OURS) == ours);
    chosen.next().unwrap()
}

fn routed(view: u64, failover: bool) -> CallContext {
    CallContext::internal().routed(CallRouting { view, failover })
}

async fn stat_error(
    owned: &OwnedRegistry,
    cx: &CallContext,
    repository: &RepositoryName,
) -> RegistryError {
    owned.stat_blob(cx, repository, &Digest::sha256(b"")).await.unwrap_err()
}

fn is_served(error: &RegistryError) -> bool {
    matches!(error, RegistryError::NameUnknown { .. })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_owns_everything_keeps_the_contract() {
    for storage in [MemberStorage::Shared, MemberStorage::Local] {
        registry_suite(async || {
            let (owned, sender) = owned(placement(1, storage, &[1]));
            RegistryFixture::new(owned).keep(sender)
        })
        .await;
    }
}

#[tokio::test]
async fn what_is_ours_is_served_whatever_the_caller_goes_by() {
    for storage in [MemberStorage::Shared, MemberStorage::Local] {
        let (owned, _sender) = owned(placement(5, storage, &[1, 2]));
        for cx in [CallContext::internal(), routed(4, false), routed(5, false), routed(6, true)] {
            assert!(is_served(&stat_error(&owned, &cx, &repository(true)).await));
        }
    }
}

#[tokio::test]
async fn callers_of_an_older_view_are_sent_to_the_owner_once() {
    let (owned, _sender) = owned(placement(5, MemberStorage::Shared, &[1, 2]));
    let theirs = repository(false);
    assert!(matches!(
        stat_error(&owned, &routed(4, false), &theirs).await,
        RegistryError::Moved { view: 5 }
    ));
    for cx in [CallContext::internal(), routed(4, true), routed(5, false), routed(6, false)] {
        assert!(is_served(&stat_error(&owned, &cx, &theirs).await), "{cx:?}");
    }
}

#[tokio::test]
async fn a_body_is_taken_by_whoever_it_was_sent_to_if_all_reach_the_same_stores() {
    let (owned, _sender) = owned(placement(5, MemberStorage::Shared, &[1, 2]));
    let (theirs, cx) = (repository(false), routed(4, false));
    let upload =
        owned.open_upload(&routed(5, false), &theirs, DigestAlgorithm::Sha256).await.unwrap();
    assert_eq!(
        owned.append_upload(&cx, &theirs, upload, UploadChunk::of("abc")).await.unwrap().offset,
        3
    );
    owned
        .finish_upload(&cx, &theirs, upload, UploadChunk::empty(), &Digest::sha256(b"abc"))
        .await
        .unwrap();
}

#[tokio::test]
async fn content_on_another_node_is_never_reported_as_not_found() {
    let (owned, _sender) = owned(placement(5, MemberStorage::Local, &[1, 2]));
    let theirs = repository(false);
    for cx in [routed(4, false), routed(6, false), routed(6, true)] {
        assert!(
            matches!(stat_error(&owned, &cx, &theirs).await, RegistryError::Moved { view: 5 }),
            "{cx:?}"
        );
    }
    for cx in [CallContext::internal(), routed(5, false)] {
        let refused = stat_error(&owned, &cx, &theirs).await;
        assert!(
            matches!(refused, RegistryError::Unavailable { what: "repository", .. }),
            "{refused:?}"
        );
    }
    let upload = owned
        .append_upload(&routed(5, false), &theirs, UploadId::random(), UploadChunk::empty())
        .await;
    assert!(matches!(upload, Err(RegistryError::Unavailable { .. })), "{upload:?}");
}

#[tokio::test]
async fn a_new_placement_counts_at_once() {
    let (owned, sender) = owned(placement(1, MemberStorage::Local, &[1]));
    let theirs = repository(false);
    assert!(is_served(&stat_error(&owned, &routed(1, false), &theirs).await));
    sender.send_replace(placement(2, MemberStorage::Local, &[1, 2]));
    assert!(matches!(
        stat_error(&owned, &routed(1, false), &theirs).await,
        RegistryError::Moved { view: 2 }
    ));
}
