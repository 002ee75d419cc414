//! Which nodes a gateway calls when some fail, and what it sends to them.

use std::{collections::BTreeSet, sync::Arc};

use zot_cluster::{HashKey, MemberState, MemberStorage};
use zot_contract::{
    CallContext, CallRouting, MemoryRegistry, Registry, RegistryError, UploadChunk,
    suite::SuiteClient,
};
use zot_oci::Digest;
use zot_services::stall::assert_in_time;

use super::{HANG, cluster::Cluster, unless_stalled, until, within};
use crate::sandbox::{RecordingRegistry, SimulatedAnswer};

const NAME: &str = "app";

/// Three recording nodes on one registry in memory. The owner of the client's repository gives
/// `answers`.
async fn recorded(
    answers: SimulatedAnswer,
) -> (Cluster, SuiteClient, Vec<Arc<RecordingRegistry>>, usize) {
    answering(answers, SimulatedAnswer::Given).await
}

/// The same nodes, but those that do not own the repository respond as `others`.
async fn answering(
    answers: SimulatedAnswer,
    others: SimulatedAnswer,
) -> (Cluster, SuiteClient, Vec<Arc<RecordingRegistry>>, usize) {
    let memory: Arc<dyn Registry> = Arc::new(MemoryRegistry::default());
    let key = HashKey::new(*b"loremipsumdolors");
    let owner = Cluster::owner_of_three(key, NAME);
    let answers = |place| if place == owner { answers } else { others };
    let recordings: Vec<_> = (0..3)
        .map(|place| Arc::new(RecordingRegistry::new(Arc::clone(&memory), answers(place))))
        .collect();
    let registries =
        recordings.iter().map(|recording| Arc::clone(recording) as Arc<dyn Registry>).collect();
    let cluster = Cluster::of(MemberStorage::Shared, key, registries).await;
    let registry: Arc<dyn Registry> = Arc::new(cluster.registry().await);
    (cluster, SuiteClient::new(&registry, NAME), recordings, owner)
}

fn routes(recordings: &[Arc<RecordingRegistry>]) -> Vec<Option<CallRouting>> {
    recordings
        .iter()
        .flat_map(|recording| std::mem::take(&mut *recording.calls.lock()))
        .map(|cx| cx.routed)
        .collect()
}

/// Checks that there were calls, and that all of them let the node respond without owning the
/// repository.
fn assert_all_failover(routes: &[Option<CallRouting>]) {
    let failover = Some(CallRouting { view: 1, failover: true });
    assert!(!routes.is_empty() && routes.iter().all(|routed| *routed == failover), "{routes:?}");
}

#[tokio::test]
async fn calls_say_which_view_they_go_by_and_who_was_passed_over() {
    unless_stalled(async || {
        let (mut cluster, client, recordings, owner) = recorded(SimulatedAnswer::Given).await;
        assert!(!client.has_blob(&Digest::sha256(b"")).await);
        let calls = recordings[owner].calls.lock().len();
        let first_routes = routes(&recordings);
        let has_failed_over = first_routes.iter().flatten().any(|route| route.failover);
        assert_in_time(!has_failed_over, "the healthy owner was passed over");
        assert_eq!(calls, 1, "the owner is asked, and nobody else");
        assert_eq!(first_routes, [Some(CallRouting { view: 1, failover: false })]);
        cluster.nodes[owner].kill();
        assert!(!client.has_blob(&Digest::sha256(b"")).await);
        assert_all_failover(&routes(&recordings));
    })
    .await;
}

#[tokio::test]
async fn an_owner_that_froze_is_asked_last_and_first_again_once_it_thaws() {
    unless_stalled(async || {
        let (cluster, client, recordings, owner) = recorded(SimulatedAnswer::Given).await;
        let thaw = cluster.nodes[owner].freeze().await;
        assert!(
            !within(HANG, "another member answers", client.has_blob(&Digest::sha256(b""))).await
        );
        assert_all_failover(&routes(&recordings));
        // Changes do not wait for it either, because it is known not to respond.
        client.push_blob("abc").await;
        assert_all_failover(&routes(&recordings));
        drop(thaw);
        until(async || {
            client.has_blob(&Digest::sha256(b"")).await;
            routes(&recordings) == [Some(CallRouting { view: 1, failover: false })]
        })
        .await;
    })
    .await;
}

#[tokio::test]
async fn members_that_the_others_do_not_hear_are_asked_when_nobody_else_answers() {
    let (mut cluster, client, recordings, owner) = recorded(SimulatedAnswer::Given).await;
    let mut view = cluster.view(2, &[]);
    let others = view.members.iter_mut().enumerate().filter(|(place, _)| *place != owner);
    others.for_each(|(_, member)| member.state = MemberState::Down);
    cluster.publish_view(&view);
    until(async || {
        client.has_blob(&Digest::sha256(b"")).await;
        routes(&recordings) == [Some(CallRouting { view: 2, failover: false })]
    })
    .await;
    cluster.nodes[owner].kill();
    client.push_image(1, &["v1"]).await;
    assert!(client.resolve("v1").await.is_some());
}

#[tokio::test]
async fn an_owner_that_answers_is_believed_whatever_it_says() {
    let (_cluster, client, recordings, _) = recorded(SimulatedAnswer::Refused).await;
    let refused = client.stat(&Digest::sha256(b"")).await;
    assert!(
        matches!(refused, Err(RegistryError::Unavailable { what: "storage", .. })),
        "{refused:?}"
    );
    assert_eq!(routes(&recordings).len(), 1);
}

#[tokio::test]
async fn an_owner_that_does_not_reach_a_store_is_asked_last() {
    let (_cluster, client, recordings, owner) = recorded(SimulatedAnswer::CutOff).await;
    assert!(!client.has_blob(&Digest::sha256(b"")).await, "another member tells");
    assert_eq!(recordings[owner].calls.lock().len(), 1);
    routes(&recordings);
    assert!(!client.has_blob(&Digest::sha256(b"")).await);
    client.push_blob("abc").await;
    assert_all_failover(&routes(&recordings));
}

#[tokio::test]
async fn a_store_that_two_members_do_not_reach_is_down() {
    let (_cluster, client, recordings, _) =
        answering(SimulatedAnswer::CutOff, SimulatedAnswer::CutOff).await;
    for asked in [2, 1, 1] {
        let refused = client.stat(&Digest::sha256(b"")).await;
        assert!(
            matches!(refused, Err(RegistryError::Unavailable { what: "storage", .. })),
            "{refused:?}"
        );
        assert_eq!(routes(&recordings).len(), asked);
    }
}

#[tokio::test]
async fn an_upload_whose_end_was_not_heard_of_has_ended() {
    let (_cluster, client, recordings, _) = recorded(SimulatedAnswer::Lost).await;
    let upload = client.open().await;
    client.append(upload, UploadChunk::of("abc")).await.unwrap();
    routes(&recordings);
    client.finish(upload, UploadChunk::empty(), &Digest::sha256(b"abc")).await.unwrap();
    let calls: Vec<CallContext> =
        recordings.iter().flat_map(|recording| recording.calls.lock().clone()).collect();
    assert!(routes(&recordings).contains(&Some(CallRouting { view: 1, failover: true })));
    // All attempts have the same operation ID, and all but the first are marked as repeated.
    let operations: BTreeSet<_> = calls
        .iter()
        .filter_map(|cx| cx.operation)
        .map(|operation| (operation.id, operation.again))
        .collect();
    let [(first, false), (second, true)] = operations.into_iter().collect::<Vec<_>>()[..] else {
        panic!("{calls:?}")
    };
    assert_eq!(first, second);
    let unknown = client.finish(upload, UploadChunk::empty(), &Digest::sha256(b"other")).await;
    assert!(matches!(unknown, Err(RegistryError::UploadUnknown { .. })), "{unknown:?}");
}
