//! The webhooks of many projects, with real receivers on this machine.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use parking_lot::Mutex;
use serde_json::json;
use tokio::{sync::Semaphore, time::sleep};
use zot_config::{
    Config,
    extensions::{SinkEventType, SinkFormat},
};
use zot_contract::{
    DeliveryOutcome, Registry, WEBHOOK_DELIVERIES_MAX, WebhookDelivery,
    suite::{SuiteClient, content::ManifestBuilder},
};
use zot_events::{CloudEvent, CloudEventSink, SendError};
use zot_macros::boxed;
use zot_oci::Digest;
use zot_ports::{
    blobs::MemoryBlobs, layouts::MemoryLayouts, metadata::MemoryMetadata, sessions::MemorySessions,
};
use zot_projects::{Project, ProjectDirectory, ProjectSnapshot, ProjectWebhook};
use zot_runtime::tasks::BackgroundTasks;
use zot_services::{Webhook, port, wait};
use zot_storage::{Engine, Event, EventImage, EventKind, ScanSummary, SharedStores, WallClock};
use zot_timing::now_unix_ms;

use super::{
    delivery::EventDelivery,
    format::EventFormat,
    hub::EventHub,
    limits::KnownQueues,
    receiver::{EventReceiver, ReceivingProject},
    routing::WebhookFilter,
    webhooks::WebhookDispatcher,
};

async fn engine() -> Engine {
    let stores = SharedStores {
        metadata: Arc::<MemoryMetadata>::default(),
        blobs: Arc::<MemoryBlobs>::default(),
        sessions: Arc::<MemorySessions>::default(),
        layouts: Arc::<MemoryLayouts>::default(),
        dedupe: true,
        owner: None,
        format_check: None,
    };
    stores.open(&|_, _| ()).await.unwrap().0
}

/// The projects `p0`, `p1` and so on, each with a webhook `ci` at one of the ports.
fn hub(engine: &Engine, ports: &[u16]) -> Arc<EventHub> {
    hub_with_hosts(engine, ports, &["127.0.0.1"])
}

fn hub_with_hosts(engine: &Engine, ports: &[u16], hosts: &[&str]) -> Arc<EventHub> {
    hub_with_settings(engine, ports, hosts, &ProjectWebhook::default())
}

fn hub_with_settings(
    engine: &Engine,
    ports: &[u16],
    hosts: &[&str],
    settings: &ProjectWebhook,
) -> Arc<EventHub> {
    let mut config = Config::default();
    config.projects.enable = true;
    config.projects.limits.webhook_hosts = hosts.iter().map(|it| it.parse().unwrap()).collect();
    for (number, port) in ports.iter().enumerate() {
        let url = format!("http://127.0.0.1:{port}/p{number}");
        let webhooks = vec![ProjectWebhook { name: "ci".to_owned(), url, ..settings.clone() }];
        config.projects.fixed.push(Project { webhooks, ..Project::named(&format!("p{number}")) });
    }
    let projects = ProjectDirectory::fixed(ProjectSnapshot::of_file(&config.projects));
    EventHub::of(&config, &projects, vec![engine.clone()]).unwrap()
}

fn queue(hub: &EventHub, project: &str) -> u64 {
    hub.projects.current().project(project).unwrap().webhook_id("ci").unwrap()
}

async fn push(engine: &Engine, repository: &str, tags: &[&str]) {
    let registry: Arc<dyn Registry> = Arc::new(engine.clone());
    let push = ManifestBuilder::index(&[]).push(tags);
    SuiteClient::new(&registry, repository).put(push).await.unwrap();
}

#[tokio::test]
async fn hanging_webhooks_delay_no_other_and_idle_ones_have_no_task() {
    let (hanging, working) = (Webhook::start(port::free()), Webhook::start(port::free()));
    hanging.answer_with(0);
    let mut ports = vec![hanging.port(); 1000];
    ports[999] = working.port();
    let (engine, tasks) = (engine().await, BackgroundTasks::new());
    let dispatcher = WebhookDispatcher::new(hub(&engine, &ports), engine.clone(), tasks.clone());
    let dispatching = tokio::spawn(dispatcher.run(engine.watchers()));
    for number in 0..100 {
        push(&engine, &format!("p{number}/app"), &["v1"]).await;
    }
    // One after the other, their timeouts would take longer than the test waits.
    let paths = || hanging.received().into_iter().map(|it| it.request).collect::<BTreeSet<_>>();
    wait::until("100 webhooks hang", async || paths().len() == 100).await;
    push(&engine, "p9990/app", &["v1"]).await;
    push(&engine, "p999/app", &["v1"]).await;
    let has_push = async || working.received().iter().any(|it| it.body["reference"] == "v1");
    wait::until("the working webhook has its events", has_push).await;
    assert!(working.received().iter().all(|it| it.body["name"] == "p999/app"));
    assert_eq!(tasks.running().len(), 101);
    dispatching.abort();
    wait::until("the tasks end", async || tasks.running().is_empty()).await;
}

#[tokio::test]
async fn events_stay_queued_while_no_host_is_allowed() {
    let (engine, hook) = (engine().await, Webhook::start(port::free()));
    let send = async |hub: Arc<EventHub>| {
        let snapshot = hub.projects.current();
        let (project, hosts) =
            (snapshot.project("p0").unwrap(), &snapshot.config().limits.webhook_hosts);
        let receiver = hub.open_webhook(project, project.webhooks().next().unwrap(), hosts);
        EventDelivery::new(engine.clone(), receiver).round().await
    };
    let denying = hub_with_hosts(&engine, &[hook.port()], &[]);
    push(&engine, "p0/app", &["v1"]).await;
    assert!(matches!(send(denying).await, (0, Err(_))));
    assert!(hook.received().is_empty());
    assert!(matches!(send(hub(&engine, &[hook.port()])).await, (2, Ok(()))));
}

#[tokio::test]
async fn a_narrowed_webhook_gets_only_the_queued_events_that_it_still_selects() {
    let (engine, hook) = (engine().await, Webhook::start(port::free()));
    let wide = hub(&engine, &[hook.port()]);
    push(&engine, "p0/db", &["v1"]).await;
    push(&engine, "p0/web", &["v1"]).await;
    let (types, repositories) = (vec![SinkEventType::ImageUpdated], vec!["web".to_owned()]);
    let settings = ProjectWebhook { types, repositories, ..Default::default() };
    let narrow = hub_with_settings(&engine, &[hook.port()], &["127.0.0.1"], &settings);
    let snapshot = narrow.projects.current();
    let (project, hosts) =
        (snapshot.project("p0").unwrap(), &snapshot.config().limits.webhook_hosts);
    let entry = project.webhooks().next().unwrap();

    // A receiver from before the webhook was widened must leave the events to its successor.
    let stale = wide.open_webhook(project, entry, hosts);
    assert!(matches!(EventDelivery::new(engine.clone(), stale).round().await, (0, Err(_))));

    let current = narrow.open_webhook(project, entry, hosts);
    let outcome = EventDelivery::new(engine.clone(), current).round().await;
    assert!(matches!(outcome, (4, Ok(()))), "{outcome:?}");
    let received = hook.received();
    assert_eq!(received.len(), 1);
    assert_eq!(received[0].body["name"], "p0/web");
    assert_eq!(received[0].body["reference"], "v1");
}

/// A receiver that responds with 410 once, and counts its requests.
#[derive(Debug, Default)]
struct GoneOnce(Mutex<usize>);

#[boxed]
impl CloudEventSink for GoneOnce {
    async fn send(&self, _: &CloudEvent) -> Result<String, SendError> {
        let mut requests = self.0.lock();
        *requests += 1;
        if *requests == 1 { Err(SendError::Gone("410 Gone".into())) } else { Ok("200 OK".into()) }
    }
}

#[tokio::test(start_paused = true)]
async fn a_paused_webhook_shows_its_backlog_and_resumes_after_a_test() {
    let (engine, sink) = (Engine::in_memory().with_events(vec![1]), Arc::<GoneOnce>::default());

    let mut receiver =
        EventReceiver::new(1, "project", String::new(), Default::default(), sink.clone());
    let (retries, records) = (Arc::new(Semaphore::new(1)), Some(engine.clone()));
    let projects = hub(&Engine::in_memory(), &[1]).projects.clone();
    let project = Arc::clone(projects.current().project("p0").unwrap());
    let filter = WebhookFilter { id: project.webhook_id("ci").unwrap(), project, projects };
    receiver.project = Some(ReceivingProject { filter, retries, records });
    let history = Arc::clone(&receiver.history);
    let story = async {
        push(&engine, "p0/app", &["v1"]).await;
        sleep(Duration::from_secs(60)).await;
        push(&engine, "p0/app", &["v2"]).await;
        sleep(Duration::from_secs(60)).await;
        let [failed] = &engine.events.recent_deliveries(1).await.unwrap()[..] else {
            panic!("not one")
        };
        assert!(failed.response.starts_with("410 Gone; paused until 2"), "{failed:?}");
        assert!(failed.response.ends_with("Z; events waiting: 3"), "{failed:?}");
        assert_eq!((failed.attempts, *sink.0.lock()), (1, 1));
        let test = WebhookDelivery {
            unix_ms: now_unix_ms().max(failed.unix_ms),
            event_id: "test".to_owned(),
            event_type: "webhook.test".to_owned(),
            outcome: DeliveryOutcome::Delivered,
            ..failed.clone()
        };
        engine.events.record_deliveries(1, &[test]).await.unwrap();
        sleep(Duration::from_secs(60)).await;
    };
    tokio::select! {
        () = EventDelivery::new(engine.clone(), Arc::new(receiver)).run() => {}
        () = history.keep_saving(&engine) => {}
        () = story => {}
    }
    assert_eq!(*sink.0.lock(), 4);
}

#[tokio::test]
async fn the_queue_of_a_webhook_is_bounded() {
    let engine = engine().await;
    let hub = hub(&engine, &[1, 1]);
    let tags: Vec<String> = (0..1040).map(|number| format!("t{number}")).collect();
    for some in tags.chunks(40) {
        push(&engine, "p0/app", &some.iter().map(String::as_str).collect::<Vec<_>>()).await;
    }
    push(&engine, "p1/app", &["v1"]).await;
    let (full, other) = (queue(&hub, "p0"), queue(&hub, "p1"));
    assert_eq!(engine.events.waiting_queues().await.unwrap(), [full, other].into());
    let known = KnownQueues::of(&hub);
    let limited = engine.events.limit_events(&|id| known.limits(id)).await.unwrap();
    let counts = [full, other].map(|id| (limited[&id].waiting, limited[&id].dropped));
    assert_eq!(counts, [(1000, 41), (2, 0)]);
}

#[tokio::test]
async fn an_expiry_is_announced_once_whoever_tries() {
    let engine = engine().await;
    let hub = hub(&engine, &[1]);
    let project = "p0".parse().unwrap();
    let announce = |unix_ms| engine.events.announce_expiry(&project, "robot+p0+ci", 3, unix_ms);
    assert_eq!(tokio::try_join!(announce(7000), announce(7000)).unwrap(), (true, true));
    assert!(announce(7000).await.unwrap());
    // The robot was extended, and its new expiry is near too.
    assert!(announce(9000).await.unwrap());
    let (events, _) = engine.events.waiting_events(queue(&hub, "p0"), None).await.unwrap();
    let kinds: Vec<_> = events.into_iter().map(|event| event.kind).collect();
    let expected = [7000, 9000].map(|end| EventKind::RobotExpiring("robot+p0+ci".to_owned(), end));
    assert_eq!(kinds, expected);
    let unwanted = "p1".parse().unwrap();
    assert!(!engine.events.announce_expiry(&unwanted, "robot+p1+ci", 3, 7000).await.unwrap());
}

#[tokio::test]
async fn recent_deliveries_count_attempts_and_are_bounded_in_number_and_age() {
    let attempt = |event: u64, unix_ms, outcome| WebhookDelivery {
        unix_ms,
        event_id: event.to_string(),
        event_type: "image.updated".to_owned(),
        repository: "app".to_owned(),
        reference: "v1".to_owned(),
        outcome,
        attempts: 1,
        duration_ms: 2,
        response: String::new(),
    };
    let engine = Engine::in_memory();
    let failed: Vec<_> = (0..40).map(|it| attempt(it, it, DeliveryOutcome::Failed)).collect();
    engine.events.record_deliveries(1, &failed).await.unwrap();
    let retried = attempt(20, 50, DeliveryOutcome::Delivered);
    engine.events.record_deliveries(1, std::slice::from_ref(&retried)).await.unwrap();
    engine.events.prune_event_records().await.unwrap();
    let recent = engine.events.recent_deliveries(1).await.unwrap();
    assert_eq!(recent.len(), WEBHOOK_DELIVERIES_MAX);
    assert_eq!(recent[..2], [WebhookDelivery { attempts: 2, ..retried }, failed[39].clone()]);
    assert!(engine.events.recent_deliveries(2).await.unwrap().is_empty());
    let later = || std::time::SystemTime::now() + Duration::from_secs(31 * 24 * 60 * 60);
    let engine = engine.with_wall_clock(WallClock::new(later));
    engine.events.prune_event_records().await.unwrap();
    assert!(engine.events.recent_deliveries(1).await.unwrap().is_empty());
}

#[test]
fn harbors_format_reports_a_scan_of_an_untagged_image() {
    let mut config = Config::default();
    config.http.external_url = "https://registry.example:8443".to_owned();
    let mut format = EventFormat::of(&config);
    format.sink.format = SinkFormat::Harbor;
    let digest = Digest::sha256(b"");
    let image = EventImage { reference: digest.to_string(), digest, media_type: String::new() };
    let event = Event {
        id: "1".to_owned(),
        unix_ms: 7999,
        repository: "team/web/app".parse().unwrap(),
        number: 0,
        kind: EventKind::ImageScanned(image, ScanSummary { counts: [0, 2, 0, 1, 0], fixable: 1 }),
        actor: String::new(),
        client: None,
    };
    let summary = json!({"total": 3, "fixable": 1, "summary": {"Low": 2, "High": 1}});
    let report = json!({"scan_status": "Success", "complete_percent": 100, "severity": "High", "summary": summary});
    let expected = json!({"type": "SCANNING_COMPLETED", "occur_at": 7, "operator": "auto", "event_data": {
        "resources": [{
            "digest": digest.to_string(),
            "resource_url": format!("registry.example:8443/team/web/app@{digest}"),
            "scan_overview": {"application/vnd.security.vulnerability.report; version=1.1": report},
        }],
        "repository": {"name": "web/app", "namespace": "team", "repo_full_name": "team/web/app", "repo_type": "private"},
    }});
    assert_eq!(format.message(&event, None).unwrap().unwrap().data, expected);
}

#[tokio::test]
async fn a_webhook_gets_no_event_of_a_quota_in_the_file() {
    let settings = ProjectWebhook { types: vec![SinkEventType::QuotaFull], ..Default::default() };
    let hub = hub_with_settings(&engine().await, &[port::free()], &["127.0.0.1"], &settings);
    let project = Arc::clone(hub.projects.current().project("p0").unwrap());
    let filter = WebhookFilter { id: queue(&hub, "p0"), project, projects: hub.projects.clone() };
    for (quota, is_sent) in
        [("project p0", true), ("manifests of project p0", true), ("others/**, p0", false)]
    {
        let kind = EventKind::Quota {
            name: quota.to_owned(),
            is_full: true,
            used_bytes: 1,
            limit_bytes: 1,
        };
        let event = Event {
            id: String::new(),
            unix_ms: 0,
            repository: "p0".parse().unwrap(),
            number: 0,
            kind,
            actor: String::new(),
            client: None,
        };
        assert_eq!(filter.admits(&event).await.unwrap(), is_sent, "{quota}");
    }
}
