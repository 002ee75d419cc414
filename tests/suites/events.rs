//! `extensions.events`: other systems are told about changes, in order, even if they or the
//! registry were down.

use std::{collections::HashSet, fs};

use serde_json::{Value, json};
use zot_services::{Nats, Webhook, nats::Subscription, port, webhook::Received};
use zot_tests::{
    Client, Cluster, Image, Sandbox,
    cluster::Services,
    in_each_shape,
    shapes::{Settings, Shape},
    wait,
};

fn extensions(sinks: Value) -> Value {
    json!({"events": {"enable": true, "sinks": sinks}})
}

fn webhook(port: u16) -> Value {
    json!([{"type": "http", "address": format!("http://127.0.0.1:{port}/hook"), "timeout": "2s"}])
}

fn settings(sinks: Value) -> Settings {
    Settings::default().set("/extensions", extensions(sinks))
}

/// The events of a repository: the last word of each one's type, and the image's reference.
fn summaries(events: &[(String, Value)], repository: &str) -> Vec<String> {
    let of = events.iter().filter(|(_, data)| data["name"] == repository);
    let summaries = of.map(|(kind, data)| {
        format!(
            "{} {}",
            kind.rsplit('.').next().unwrap(),
            data["reference"].as_str().unwrap_or_default()
        )
    });
    summaries.map(|text| text.trim_end().to_owned()).collect()
}

/// The types and data of events that came over HTTP, in the order in which each came first.
fn events(hook: &Webhook) -> Vec<(String, Value)> {
    let (mut seen, mut events) = (Vec::new(), Vec::new());
    for Received { headers, body, .. } in hook.received() {
        if !seen.contains(&headers["ce-id"]) {
            seen.push(headers["ce-id"].clone());
            events.push((headers["ce-type"].clone(), body));
        }
    }
    events
}

async fn push(client: &Client, repository: &str, tag: &str, seed: u64) {
    client.push_image(repository, tag, &Image::small(seed)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_have_the_configured_source_and_type_prefix() {
    let port = port::free();
    let hook = Webhook::start(port);
    let builder = Sandbox::builder()
        .set("/extensions", extensions(webhook(port)))
        .set("/extensions/events/source", "registry.example")
        .set("/extensions/events/typePrefix", "com.example");
    let mut sandbox = builder.start().await;
    push(&sandbox.client(), "app", "v1", 1).await;
    wait::until("both events came", async || events(&hook).len() == 2).await;
    assert_eq!(events(&hook)[1].0, "com.example.image.updated");
    assert_eq!(hook.received()[0].headers["ce-source"], "registry.example");
    sandbox.set("/extensions/events/typePrefix", "com.example.");
    assert_eq!(sandbox.run("verify").code, Some(1));
}

async fn a_receiver_that_was_down_gets_everything_in_order(shape: Shape) {
    let port = port::free();
    let registry = shape.start(settings(webhook(port))).await;
    let client = registry.client();
    push(&client, "app", "v1", 1).await;
    push(&client, "other/app", "v1", 1).await;
    push(&client, "app", "v1", 1).await;
    push(&client, "app", "v1", 2).await;
    client.delete("/v2/app/manifests/v1").header("user-agent", "a test").await.expect(202);
    let image = Image::small(2);
    client.delete(&format!("/v2/app/manifests/{}", image.digest())).await.expect(202);
    let hook = Webhook::start(port);
    wait::until("all events came", async || events(&hook).len() == 7).await;
    let events = events(&hook);
    let deleted = format!("deleted {}", image.digest());
    assert_eq!(
        summaries(&events, "app"),
        ["created", "updated v1", "updated v1", "deleted v1", &deleted]
    );
    assert_eq!(summaries(&events, "other/app"), ["created", "updated v1"]);
    let requests = hook.received();
    let first = requests
        .iter()
        .find(|request| {
            request.body["name"] == "app" && request.headers["ce-type"].ends_with("updated")
        })
        .unwrap();
    assert_eq!(first.request, "POST /hook");
    let headers = ["ce-specversion", "ce-source", "ce-type", "content-type"]
        .map(|name| first.headers[name].as_str());
    assert_eq!(
        headers,
        ["1.0", "zotregistry.dev", "zotregistry.image.updated", "application/json"]
    );
    let pushed = Image::small(1);
    assert_eq!(first.body["digest"], pushed.digest());
    assert_eq!(first.body["manifest"], String::from_utf8(pushed.manifest.bytes.to_vec()).unwrap());
    assert_eq!(first.body["request"]["method"], "PUT");
    assert!(first.body["request"]["addr"].as_str().unwrap().starts_with("127.0.0.1"));
    let untagged = requests
        .iter()
        .find(|request| {
            request.body["name"] == "app" && request.headers["ce-type"].ends_with("deleted")
        })
        .unwrap();
    assert_eq!(
        (&untagged.body["request"]["useragent"], &untagged.body["manifest"]),
        (&json!("a test"), &Value::Null)
    );
}

in_each_shape!(a_receiver_that_was_down, a_receiver_that_was_down_gets_everything_in_order);

#[tokio::test]
async fn killing_the_registry_between_push_and_delivery_loses_no_event() {
    let port = port::free();
    let hook = Webhook::start(port);
    // It reads the event, and never answers.
    hook.answer_with(0);
    let mut sandbox =
        Sandbox::builder().set("/extensions", extensions(webhook(port))).start().await;
    push(&sandbox.client(), "app", "v1", 1).await;
    wait::until("the first event is on its way", async || !hook.received().is_empty()).await;
    // The sink does not delay this push, although an event to it is still in progress.
    push(&sandbox.client(), "app", "v2", 2).await;
    sandbox.kill9();
    hook.answer_with(503);
    sandbox.restart().await;
    push(&sandbox.client(), "app", "v3", 3).await;
    hook.answer_with(200);
    wait::until("all events came", async || events(&hook).len() == 4).await;
    assert_eq!(
        summaries(&events(&hook), "app"),
        ["created", "updated v1", "updated v2", "updated v3"]
    );
}

#[tokio::test]
#[ignore = "needs S3, PostgreSQL and Redis"]
async fn the_next_owner_sends_the_events_of_a_node_that_died() {
    let port = port::free();
    let servers = Services::shared_with_postgresql().await;
    let mut cluster = Cluster::builder()
        .shared(&servers)
        .set("/extensions", extensions(webhook(port)))
        .start()
        .await;
    let front = cluster.front().await;
    let client = Client::new(&format!("http://{}", front.address())).patient();
    // Each node owns some of them.
    let repositories: Vec<String> = (0..12).map(|number| format!("app{number}")).collect();
    for (seed, repository) in (0..).zip(&repositories) {
        push(&client, repository, "v1", seed).await;
    }
    cluster.node(0).kill9();
    let hook = Webhook::start(port);
    wait::until("all events came", async || events(&hook).len() == 24).await;
    for repository in repositories {
        assert_eq!(summaries(&events(&hook), &repository), ["created", "updated v1"]);
    }
}

#[tokio::test]
async fn a_copy_from_upstream_emits_events_without_an_actor() {
    let there = Sandbox::start().await;
    push(&there.client(), "app", "v1", 1).await;
    let hook = Webhook::start(port::free());
    let sync = json!({"registries": [{"urls": [there.url()], "onDemand": true}]});
    let sandbox = Sandbox::builder()
        .set("/extensions", extensions(webhook(hook.port())))
        .set("/extensions/sync", sync)
        .start()
        .await;
    sandbox.client().get_manifest("app", "v1").await.expect(200);
    wait::until("the events came", async || events(&hook).len() == 2).await;
    assert_eq!(summaries(&events(&hook), "app"), ["created", "updated v1"]);
    assert!(
        events(&hook)
            .iter()
            .all(|(_, data)| data.get("actor").is_none() && data.get("request").is_none())
    );
}

#[tokio::test]
async fn a_sink_that_does_not_answer_is_a_warning_and_unusable_settings_are_an_error() {
    let port = port::free();
    let mut sandbox =
        Sandbox::builder().set("/extensions", extensions(webhook(port))).start().await;
    let verified = sandbox.run("verify");
    assert!(
        verified.code == Some(0) && verified.stdout.contains("extensions.events.sinks[0].address"),
        "{verified:?}"
    );
    sandbox.set(
        "/extensions/events/sinks",
        json!([{"type": "nats", "address": "ws://127.0.0.1", "channel": "a"}]),
    );
    let verified = sandbox.run_with("verify", &["--offline"]);
    assert!(
        verified.code == Some(1)
            && verified.stderr.contains("`address` is not a URL of nats:// or tls://"),
        "{verified:?}"
    );
}

async fn garbage_collection_emits_deletion_events(shape: Shape) {
    let hook = Webhook::start(port::free());
    let policies = json!([{"repositories": ["**"], "keepTags": [{"mostRecentlyPushedCount": 1}]}]);
    let settings = settings(webhook(hook.port()))
        .set("/storage/gc", true)
        .set("/storage/gcDelay", "3s")
        .set("/storage/gcInterval", "1s");
    let registry =
        shape.start(settings.set("/storage/retention", json!({"policies": policies}))).await;
    registry.client().push_despite_gc("app", "v1", &Image::small(1)).await;
    registry.client().push_despite_gc("app", "v2", &Image::small(2)).await;
    wait::until("all events came", async || events(&hook).len() == 5).await;
    let deleted = format!("deleted {}", Image::small(1).digest());
    assert_eq!(
        summaries(&events(&hook), "app"),
        ["created", "updated v1", "updated v2", "deleted v1", &deleted]
    );
    assert!(
        events(&hook)
            .iter()
            .rev()
            .take(2)
            .all(|(_, data)| data.get("actor").is_none() && data.get("request").is_none())
    );
}

in_each_shape!(garbage_collection, garbage_collection_emits_deletion_events);

/// The types and data of messages on a subject, each once: after a timeout, one is sent again.
fn messages(subscription: &Subscription, subject: &str) -> Vec<(String, Value)> {
    let mut seen = HashSet::new();
    let messages = subscription.messages().into_iter().filter(|(of, _)| of == subject);
    messages
        .filter(|(_, message)| seen.insert(message["id"].as_str().unwrap().to_owned()))
        .map(|(_, message)| (message["type"].as_str().unwrap().to_owned(), message["data"].clone()))
        .collect()
}

async fn a_server_of_nats_gets_everything_though_it_was_down(shape: Shape) {
    let with_zot =
        "authorization: {users: [{user: test, password: secret}, {user: zot, password: secret}]}";
    let mut server = Nats::configured(with_zot).await;
    let sink = json!([{
        "type": "nats", "address": server.url(), "channel": "images.changed", "timeout": "2s",
        "credentials": {"username": "zot", "password": "secret"},
    }]);
    let registry = shape.start(settings(sink)).await;
    let client = registry.client();
    let login = json!({"user": "test", "pass": "secret"});
    let before = server.subscribe(&login);
    push(&client, "app", "v1", 1).await;
    wait::until("the first events came", async || messages(&before, "images.changed").len() == 2)
        .await;
    let (_, first) = &before.messages()[0];
    let attributes = ["specversion", "source", "type", "datacontenttype"]
        .map(|name| first[name].as_str().unwrap());
    assert_eq!(
        attributes,
        ["1.0", "zotregistry.dev", "zotregistry.repository.created", "application/json"]
    );
    server.kill();
    push(&client, "app", "v2", 2).await;
    push(&client, "app", "v3", 3).await;
    // The server drops messages that have no subscriber. So the registry may only log in after this
    // client has subscribed.
    server.restart("authorization: {users: [{user: test, password: secret}]}").await;
    let after = server.subscribe(&login);
    server.reconfigure(with_zot);
    let others = ["updated v2", "updated v3"].map(str::to_owned);
    // What the server got just before it died comes again.
    wait::until("the other events came", async || {
        summaries(&messages(&after, "images.changed"), "app").ends_with(&others)
    })
    .await;
    assert_eq!(summaries(&messages(&before, "images.changed"), "app"), ["created", "updated v1"]);
}

in_each_shape!(
    #[ignore = "needs NATS"]
    nats,
    a_server_of_nats_gets_everything_though_it_was_down
);

#[tokio::test]
#[ignore = "needs NATS and zot's example files"]
async fn the_published_example_of_zot_does_what_it_says() {
    let file = crate::published::examples().join("2026-08/config-events.json");
    let published = fs::read_to_string(file).unwrap();
    let server = Nats::start().await;
    let published: Value =
        serde_json::from_str(&published.replace("nats://127.0.0.1:4222", &server.url())).unwrap();
    let subscription = server.subscribe(&json!({}));
    let directory = tempfile::tempdir().unwrap();
    let sandbox = Sandbox::builder().with(published).root(directory.path()).start().await;
    push(&sandbox.client(), "app", "v1", 1).await;
    wait::until("the events came", async || messages(&subscription, "alerts").len() == 2).await;
    assert_eq!(summaries(&messages(&subscription, "alerts"), "app"), ["created", "updated v1"]);
}
