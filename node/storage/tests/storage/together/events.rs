//! Events: each change writes one for every sink, in the order of the changes, and the oldest go if
//! too many wait.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use futures::{FutureExt, future::BoxFuture};
use proptest::prelude::*;
use zot_contract::{
    ClientRequest, ManifestCollisionPolicy, Manifests, Registry,
    suite::{
        SuiteClient,
        content::{ManifestBuilder, context},
    },
};
use zot_storage::{Engine, Event, EventKind, EventLimits, LimitedEvents, WallClock};

use super::{Stores, faults::EventfulMetadata};

/// The identifiers of two sinks.
const SINKS: [u64; 2] = [3, 9];

fn client(engine: &Engine, repository: &str) -> SuiteClient {
    let registry: Arc<dyn Registry> = Arc::new(engine.clone());
    SuiteClient::new(&registry, repository)
}

/// An engine whose clock is `seconds` after the epoch.
fn engine_at(stores: &Stores, seconds: u64) -> Engine {
    let now = move || UNIX_EPOCH + Duration::from_secs(seconds);
    stores.engine().with_wall_clock(WallClock::new(now)).with_events(SINKS.to_vec())
}

async fn waiting(engine: &Engine, sink: u64) -> Vec<Event> {
    let (mut all, mut after) = (Vec::new(), None);
    loop {
        let (events, next) = engine.events.waiting_events(sink, after).await.unwrap();
        all.extend(events);
        after = next;
        if after.is_none() {
            return all;
        }
    }
}

fn describe(event: &Event) -> String {
    match &event.kind {
        EventKind::RepositoryCreated => format!("{} created", event.repository),
        EventKind::ImageUpdated(image) => format!("{} updated", image.reference),
        EventKind::ImageDeleted(image) => format!("{} deleted", image.reference),
        EventKind::ImageRefused(image, _) => format!("{} refused", image.reference),
        EventKind::ImageScanned(image, _) => format!("{} scanned", image.reference),
        EventKind::ImageWaits(image, _) => format!("{} waits", image.reference),
        EventKind::RobotExpiring(robot, _) => format!("{robot} expires"),
        EventKind::Quota { name, is_full, .. } => format!("{name} is full: {is_full}"),
        EventKind::Test => "test".to_owned(),
    }
}

async fn queued_for(engine: &Engine, sink: u64) -> Vec<String> {
    waiting(engine, sink).await.iter().map(describe).collect()
}

#[tokio::test]
async fn each_change_queues_one_event_per_sink() {
    let stores = Stores::new();
    let engine = stores.engine().with_events(SINKS.to_vec());
    let app = client(&engine, "app");
    let push = app.push_image(1, &["v1", "latest"]).await;
    app.put(push.clone()).await.unwrap();
    let untagged = ManifestBuilder::index(&[]).push(&[]);
    app.put(untagged.clone()).await.unwrap();
    app.put(untagged.clone()).await.unwrap();
    app.push_image(2, &["latest"]).await;
    app.delete("latest").await.unwrap();
    app.delete(push.digest).await.unwrap();
    let (first, second) = (push.digest, untagged.digest);
    let expected = [
        "app created".to_owned(),
        "v1 updated".to_owned(),
        "latest updated".to_owned(),
        format!("{second} updated"),
        "latest updated".to_owned(),
        "latest deleted".to_owned(),
        format!("{first} deleted"),
    ];
    for sink in SINKS {
        assert_eq!(queued_for(&engine, sink).await, expected);
    }
    let events = waiting(&engine, SINKS[0]).await;
    engine
        .events
        .forget_events(SINKS[0], &events[0].repository, &[events[0].number])
        .await
        .unwrap();
    assert_eq!(queued_for(&engine, SINKS[0]).await, expected[1..]);
    assert_eq!(waiting(&engine, SINKS[1]).await, events);
    let EventKind::ImageUpdated(image) = &events[1].kind else { panic!("{events:?}") };
    assert_eq!((image.digest, image.media_type.as_str()), (first, push.media_type.as_str()));
    assert_eq!(
        engine.content.restorable_bytes(&events[1].repository, &first).await.unwrap(),
        Some(push.bytes),
        "though it was deleted"
    );
}

#[tokio::test]
async fn events_name_the_client_and_nothing_is_written_without_a_sink() {
    let stores = Stores::new();
    let silent = stores.engine();
    client(&silent, "app").push_image(1, &["v1"]).await;
    let engine = stores.engine().with_events(SINKS.to_vec());
    assert_eq!(waiting(&engine, SINKS[0]).await, []);
    let asked = ClientRequest {
        address: "192.0.2.1:7".to_owned(),
        method: "DELETE".to_owned(),
        user_agent: "oras".to_owned(),
        host: "registry.example:5000".to_owned(),
    };
    let cx = context("alice").with_client_request(Some(asked.clone()));
    engine
        .delete_manifest(
            &cx,
            &"app".parse().unwrap(),
            &"v1".parse().unwrap(),
            ManifestCollisionPolicy::Accepted,
        )
        .await
        .unwrap();
    let [deleted] = &waiting(&engine, SINKS[0]).await[..] else { panic!("one event") };
    assert_eq!((deleted.actor.as_str(), &deleted.client), ("alice", &Some(asked)));
}

#[tokio::test]
async fn changes_that_follow_each_other_keep_their_order_whatever_the_clocks_say() {
    let stores = Stores::new();
    let engines = [engine_at(&stores, 5000), engine_at(&stores, 7), engine_at(&stores, 4000)];
    let mut expected = vec!["app created".to_owned()];
    for number in 0..30 {
        let tag = format!("t{number}");
        client(&engines[number % 3], "app")
            .put(ManifestBuilder::index(&[]).push(&[&tag]))
            .await
            .unwrap();
        expected.push(format!("{tag} updated"));
    }
    assert_eq!(queued_for(&engines[0], SINKS[1]).await, expected);
}

#[tokio::test]
async fn a_push_exceeding_the_transaction_limit_emits_an_event_for_each_tag() {
    let stores = Stores::limited(8 + 2 * SINKS.len());
    let engine = stores.engine().with_events(SINKS.to_vec());
    let tags: Vec<String> = (10..40).map(|number| format!("t{number}")).collect();
    let app = client(&engine, "app");
    let push = app.push_image(1, &tags.iter().map(String::as_str).collect::<Vec<_>>()).await;
    assert_eq!(waiting(&engine, SINKS[0]).await.len(), 31);
    app.delete(push.digest).await.unwrap();
    let deleted = queued_for(&engine, SINKS[1]).await.split_off(31);
    assert_eq!(deleted[0], format!("{} deleted", push.digest));
    // Tags that do not fit into the transaction of the manifest go before it.
    assert!(
        deleted.len() > 20 && deleted[1..].iter().all(|event| event.starts_with('t')),
        "{deleted:?}"
    );
}

#[tokio::test]
async fn the_oldest_events_go_if_too_many_wait_or_they_wait_too_long() {
    let stores = Stores::new();
    for (seconds, repository) in [(100, "a"), (200, "b"), (300, "a"), (400, "b")] {
        client(&engine_at(&stores, seconds), repository)
            .put(ManifestBuilder::index(&[]).push(&[&format!("t{seconds}")]))
            .await
            .unwrap();
    }
    let engine = engine_at(&stores, 500);
    let all =
        ["a created", "t100 updated", "t300 updated", "b created", "t200 updated", "t400 updated"];
    let limited =
        |waiting, dropped| SINKS.map(|sink| (sink, LimitedEvents { waiting, dropped })).into();
    let limits = EventLimits { events: 6, age: Duration::from_secs(400) };
    assert_eq!(engine.events.limit_events(&|_| limits).await.unwrap(), limited(6, 0));
    assert_eq!(queued_for(&engine, SINKS[0]).await, all);
    assert_eq!(
        engine.events.limit_events(&|_| EventLimits { events: 3, ..limits }).await.unwrap(),
        limited(3, 3)
    );
    assert_eq!(queued_for(&engine, SINKS[1]).await, [all[2], all[4], all[5]]);
    assert_eq!(
        engine
            .events
            .limit_events(&|_| EventLimits { age: Duration::from_secs(150), ..limits })
            .await
            .unwrap(),
        limited(1, 2)
    );
    assert_eq!(queued_for(&engine, SINKS[0]).await, [all[5]]);
    assert_eq!(
        engine.events.limit_events(&|_| EventLimits { events: 0, ..limits }).await.unwrap(),
        limited(0, 1)
    );
    assert!(engine.events.limit_events(&|_| limits).await.unwrap().is_empty());
}

/// Applies all events in their order, and compares the result with the repository.
async fn compare(engine: &Engine) {
    let mut known = BTreeMap::new();
    for event in waiting(engine, SINKS[0]).await {
        match event.kind {
            EventKind::RepositoryCreated => assert!(known.is_empty()),
            EventKind::ImageUpdated(image) => {
                assert_ne!(known.insert(image.reference, image.digest), Some(image.digest))
            }
            // Its tags go with it.
            EventKind::ImageDeleted(image) if image.reference.contains(':') => {
                known.retain(|_, digest| *digest != image.digest)
            }
            EventKind::ImageDeleted(image) => drop(known.remove(&image.reference)),
            EventKind::ImageRefused(..)
            | EventKind::ImageScanned(..)
            | EventKind::ImageWaits(..)
            | EventKind::RobotExpiring(..)
            | EventKind::Quota { .. }
            | EventKind::Test => {}
        }
    }
    let app = client(engine, "app");
    let tags: Vec<String> =
        known.keys().filter(|reference| !reference.contains(':')).cloned().collect();
    assert_eq!(tags, app.tags().await);
    for (reference, digest) in known {
        assert_eq!(app.get(reference).await.unwrap().info.digest, digest);
    }
}

/// A change of a repository with the tag `v1`.
fn change(number: usize, engine: Engine) -> BoxFuture<'static, ()> {
    let manifest = |name: &str| ManifestBuilder::index(&[]).annotation("name", name);
    async move {
        let app = client(&engine, "app");
        match number {
            0 => drop(app.put(manifest("a").push(&["v1"])).await.unwrap()),
            1 => drop(app.put(manifest("b").push(&["v1"])).await.unwrap()),
            2 => drop(app.put(manifest("a").push(&[])).await.unwrap()),
            3 => drop(app.put(manifest("a").push(&["v1", "v2", "v3", "v4"])).await.unwrap()),
            4 => drop(app.delete("v1").await),
            _ => drop(app.delete(manifest("a").push(&[]).digest).await),
        }
    }
    .boxed()
}

#[tokio::test]
async fn concurrent_changes_emit_events_in_commit_order() {
    for (first, second, before) in (0..6).flat_map(|first| {
        (0..6).flat_map(move |second| (0..3).map(move |before| (first, second, before)))
    }) {
        for changes_max in [8 + 2 * SINKS.len(), usize::MAX] {
            let stores = Stores::limited(changes_max);
            let engine = engine_at(&stores, 100);
            client(&engine, "app")
                .put(ManifestBuilder::index(&[]).push(&["v1", "first"]))
                .await
                .unwrap();
            let (other, at) = (engine_at(&stores, 50), second);
            let event = move || change(at, other).map(Ok).boxed();
            let metadata =
                Arc::new(EventfulMetadata::new(&stores.metadata, before, Box::new(event)));
            let slow = Stores { metadata: metadata.clone(), ..stores.clone() };
            change(first, engine_at(&slow, 100)).await;
            compare(&engine).await;
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(30))]

    #[test]
    fn a_sink_that_applies_all_events_knows_the_tags(changes in prop::collection::vec((0..4_u64, 0..3_usize, any::<bool>()), 1..20)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let stores = Stores::new();
            let engines = [engine_at(&stores, 100), engine_at(&stores, 200)];
            client(&engines[0], "app").put(ManifestBuilder::index(&[]).push(&["first"])).await.unwrap();
            for (number, (image, tag, is_deleted)) in changes.into_iter().enumerate() {
                let (app, tag) = (client(&engines[number % 2], "app"), ["a", "b", "c"][tag]);
                if is_deleted {
                    app.delete(tag).await.ok();
                } else {
                    app.put(ManifestBuilder::index(&[]).annotation("number", &image.to_string()).push(&[tag])).await.unwrap();
                }
            }
            compare(&engines[0]).await;
        });
    }
}

#[test]
fn the_time_of_an_event_is_that_of_its_change() {
    let before = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(async {
        let engine = Stores::new().engine().with_events(vec![1]);
        client(&engine, "app").put(ManifestBuilder::index(&[]).push(&["v1"])).await.unwrap();
        let (events, _) = engine.events.waiting_events(1, None).await.unwrap();
        assert!(
            events.iter().all(|event| event.unix_ms >= before && event.unix_ms < before + 60_000)
        );
    });
}
