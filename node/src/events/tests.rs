//! Event delivery when some sinks fail.

use std::{collections::BTreeMap, future::pending, sync::Arc, time::Duration};

use parking_lot::Mutex;
use proptest::prelude::*;
use tokio::{sync::Notify, time::timeout};
use zot_contract::{
    Registry,
    suite::{SuiteClient, content::ManifestBuilder},
};
use zot_events::{CloudEvent, CloudEventSink, SendError};
use zot_macros::boxed;
use zot_storage::Engine;

use super::{delivery::EventDelivery, receiver::EventReceiver};

/// The reaction of a sink to an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Answer {
    Take,
    /// It takes the event, and the response is lost.
    Lose,
    Fail,
    Refuse,
}

/// A sink with prepared responses. It takes all further events.
#[derive(Debug, Default)]
struct Prepared {
    answers: Mutex<Vec<Answer>>,
    taken: Mutex<Vec<CloudEvent>>,
}

#[boxed]
impl CloudEventSink for Prepared {
    async fn send(&self, event: &CloudEvent) -> Result<String, SendError> {
        let answer = self.answers.lock().pop().unwrap_or(Answer::Take);
        if matches!(answer, Answer::Take | Answer::Lose) {
            self.taken.lock().push(event.clone());
        }
        match answer {
            Answer::Take => Ok(String::new()),
            Answer::Lose | Answer::Fail => Err(SendError::Failed("out of order".into())),
            Answer::Refuse => Err(SendError::Refused("not that".to_owned())),
        }
    }
}

/// A sink that never responds.
#[derive(Debug, Default)]
struct Hanging(Notify);

#[boxed]
impl CloudEventSink for Hanging {
    async fn send(&self, _: &CloudEvent) -> Result<String, SendError> {
        self.0.notify_one();
        pending().await
    }
}

/// A sink that takes the events of one repository, or of all.
#[derive(Debug, Default)]
struct Choosy(Mutex<Vec<CloudEvent>>, Mutex<bool>);

#[boxed]
impl CloudEventSink for Choosy {
    async fn send(&self, event: &CloudEvent) -> Result<String, SendError> {
        if event.data["name"] != "z" && !*self.1.lock() {
            return Err(SendError::Failed("no such thing here".into()));
        }
        self.0.lock().push(event.clone());
        Ok(String::new())
    }
}

/// A sink that asks for a pause of a minute each time, or wants no more events.
#[derive(Debug, Default)]
struct Unwilling {
    asked: Mutex<usize>,
    is_gone: bool,
}

#[boxed]
impl CloudEventSink for Unwilling {
    async fn send(&self, _: &CloudEvent) -> Result<String, SendError> {
        *self.asked.lock() += 1;
        let reason = "it said so".to_owned();
        Err(if self.is_gone {
            SendError::Gone(reason)
        } else {
            SendError::Busy { reason, pause: Duration::from_secs(60) }
        })
    }
}

fn receiver(id: u64, sink: Arc<dyn CloudEventSink>) -> Arc<EventReceiver> {
    Arc::new(EventReceiver::new(id, "http", "a test".to_owned(), Default::default(), sink))
}

fn delivery(engine: &Engine, id: u64, sink: Arc<dyn CloudEventSink>) -> EventDelivery {
    EventDelivery::new(engine.clone(), receiver(id, sink))
}

async fn push(engine: &Engine, repository: &str, tag: &str) {
    let registry: Arc<dyn Registry> = Arc::new(engine.clone());
    SuiteClient::new(&registry, repository)
        .put(ManifestBuilder::index(&[]).push(&[tag]))
        .await
        .unwrap();
}

/// The references of the images in some events, by repository; those of repeated events once.
fn references(taken: &[CloudEvent]) -> BTreeMap<String, Vec<String>> {
    let mut references: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for CloudEvent { data, .. } in taken {
        let known = references.entry(data["name"].as_str().unwrap().to_owned()).or_default();
        let reference = data["reference"].as_str().unwrap_or("created").to_owned();
        if !known.contains(&reference) {
            known.push(reference);
        }
    }
    references
}

#[tokio::test]
async fn a_sink_that_hangs_delays_neither_pushes_nor_other_sinks() {
    let engine = Engine::in_memory().with_events(vec![1, 2]);
    let (hanging, working) = (Arc::<Hanging>::default(), Arc::<Prepared>::default());
    let stuck = tokio::spawn(delivery(&engine, 1, hanging.clone()).run());
    push(&engine, "a", "v1").await;
    // From here on, the first sink has an event that it never responds.
    hanging.0.notified().await;
    push(&engine, "a", "v2").await;
    push(&engine, "b", "v1").await;
    assert!(matches!(delivery(&engine, 2, working.clone()).round().await, (5, Ok(()))));
    assert_eq!(references(&working.taken.lock())["a"], ["created", "v1", "v2"]);
    assert_eq!(engine.events.waiting_events(1, None).await.unwrap().0.len(), 5);
    assert!(!stuck.is_finished());
    stuck.abort();
}

#[tokio::test]
async fn one_repository_that_fails_does_not_stop_the_others() {
    let engine = Engine::in_memory().with_events(vec![1]);
    for repository in ["a", "b", "c"] {
        push(&engine, repository, "v1").await;
    }
    let sink =
        Arc::new(Prepared { answers: Mutex::new(vec![Answer::Fail]), ..Prepared::default() });
    let delivery = delivery(&engine, 1, sink.clone());
    let (sent, outcome) = delivery.round().await;
    assert_eq!(
        (sent, outcome.unwrap_err().to_string().as_str()),
        (4, "the sink did not accept the event")
    );
    assert!(matches!(delivery.round().await, (2, Ok(()))));
    assert_eq!(references(&sink.taken.lock()).len(), 3);
}

#[tokio::test]
async fn many_repositories_that_a_sink_rejects_hold_up_no_other() {
    let engine = Engine::in_memory().with_events(vec![1]);
    let rejected = (0..20).map(|number| format!("a{number}"));
    for repository in rejected.chain(["z".to_owned()]) {
        push(&engine, &repository, "v1").await;
    }
    let sink = Arc::<Choosy>::default();
    let delivery = delivery(&engine, 1, sink.clone());
    let mut rounds = 0;
    while sink.0.lock().len() < 2 {
        delivery.round().await.1.unwrap_err();
        rounds += 1;
        assert!(rounds < 10, "the repository never has its turn");
    }
    // The others are tried again, too.
    *sink.1.lock() = true;
    while delivery.round().await.0 > 0 {}
    assert_eq!(engine.events.waiting_events(1, None).await.unwrap(), (vec![], None));
}

#[tokio::test(start_paused = true)]
async fn a_pause_that_a_sink_asks_for_counts_for_all_repositories_and_stores() {
    let stores = [1, 1].map(|id| Engine::in_memory().with_events(vec![id]));
    for (store, repository) in
        stores.iter().flat_map(|store| (0..20).map(move |number| (store, format!("a{number}"))))
    {
        push(store, &repository, "v1").await;
    }
    // The first requests are on their way together, and the next ones come after the pause.
    for (is_gone, minutes, asked_max) in [(false, 3, 3 * 8), (true, 600, 8)] {
        let sink = Arc::new(Unwilling { is_gone, ..Unwilling::default() });
        let receiver = receiver(1, sink.clone());
        let deliveries = stores
            .each_ref()
            .map(|store| EventDelivery::new(store.clone(), Arc::clone(&receiver)).run());
        let within = Duration::from_secs(minutes * 60 - 10);
        timeout(within, futures::future::join_all(deliveries)).await.unwrap_err();
        let asked = *sink.asked.lock();
        assert!((1..=asked_max).contains(&asked), "{asked} requests in {minutes} minutes");
    }
}

#[tokio::test]
async fn the_data_is_that_of_zot() {
    let engine = Engine::in_memory().with_events(vec![1]);
    push(&engine, "a", "v1").await;
    let sink = Arc::<Prepared>::default();
    delivery(&engine, 1, sink.clone()).round().await.1.unwrap();
    let pushed = ManifestBuilder::index(&[]).push(&["v1"]);
    let taken = sink.taken.lock();
    assert_eq!(
        taken.iter().map(|event| event.kind.as_str()).collect::<Vec<_>>(),
        ["zotregistry.repository.created", "zotregistry.image.updated"]
    );
    assert_eq!(taken[0].data, serde_json::json!({"name": "a", "actor": {"name": "alice"}}));
    let expected = serde_json::json!({
        "name": "a", "reference": "v1", "digest": pushed.digest.to_string(), "mediaType": pushed.media_type.as_str(),
        "manifest": String::from_utf8(pushed.bytes.to_vec()).unwrap(), "actor": {"name": "alice"},
    });
    assert_eq!(taken[1].data, expected);
}

fn any_answer() -> impl Strategy<Value = Answer> {
    prop::sample::select(vec![Answer::Take, Answer::Take, Answer::Lose, Answer::Fail])
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(30))]

    #[test]
    fn every_event_arrives_in_order_whatever_fails(
        pushes in prop::collection::vec(0..12_usize, 1..150),
        answers in prop::collection::vec(any_answer(), 0..100),
        refused in any::<bool>(),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let engine = Engine::in_memory().with_events(vec![7]);
            let mut expected: BTreeMap<String, Vec<String>> = BTreeMap::new();
            for (number, repository) in pushes.iter().enumerate() {
                let (repository, tag) = (format!("r{repository}"), format!("t{number}"));
                push(&engine, &repository, &tag).await;
                expected.entry(repository).or_insert_with(|| vec!["created".to_owned()]).push(tag);
            }
            let sink = Arc::new(Prepared { answers: Mutex::new(answers), ..Prepared::default() });
            if refused {
                sink.answers.lock().push(Answer::Refuse);
            }
            let delivery = delivery(&engine, 7, sink.clone());
            while delivery.round().await.1.is_err() {}
            assert_eq!(engine.events.waiting_events(7, None).await.unwrap(), (vec![], None));
            if refused {
                // The first event of the first repository.
                expected.first_entry().unwrap().get_mut().remove(0);
            }
            assert_eq!(references(&sink.taken.lock()), expected);
        });
    }
}
