//! The webhooks of projects and the sinks of the file: filters, signatures, formats, tests, recent
//! deliveries and the allowed hosts. Every receiver is a server of the test on this machine.

use std::time::{Duration, SystemTime};

use aws_lc_rs::hmac;
use serde_json::{Value, json};
use zot_services::{Webhook, port, webhook::Received};
use zot_tests::{
    Client, Image, PASSWORDS,
    client::{Call, Reply},
    digest_of, in_each_shape,
    shapes::{Registry, Settings, Shape},
    wait,
};

const API: &str = "/zot/api/v1";
const HOSTS: &str = "/projects/limits/webhookHosts";

/// Sends a request to the API as the administrator.
async fn api(call: Call<'_>, body: Value) -> Reply {
    let call = call.basic("root", "secret").header("content-type", "application/json");
    if body.is_null() { call.await } else { call.body(body.to_string()).await }
}

async fn create_project(client: &Client, project: Value) {
    api(client.post(&format!("{API}/projects")), project).await.expect(201);
}

async fn push(client: &Client, name: &str, tag: &str) -> String {
    let image = Image::small(1);
    for blob in image.blobs() {
        let path = format!("/v2/{name}/blobs/uploads/?digest={}", digest_of(blob));
        client.post(&path).basic("root", "secret").body(blob.to_vec()).await.expect(201);
    }
    client.put_manifest(name, tag, &image.manifest).basic("root", "secret").await.expect(201);
    image.digest()
}

/// Tests a webhook or sink, and returns the outcome and the response.
async fn test(client: &Client, webhook: &str) -> String {
    let tested = api(client.post(&format!("{API}/{webhook}/test")), Value::Null).await;
    let tested = tested.expect(200).json();
    format!("{}: {}", tested["outcome"].as_str().unwrap(), tested["response"].as_str().unwrap())
}

/// Waits until every gateway shows a delivery with these fields.
async fn until_listed(registry: &Registry, webhook: &str, fields: Value) {
    let has_fields = |it: &Value| fields.as_object().unwrap().iter().all(|(k, v)| it[k] == *v);
    for gateway in registry.gateways().iter().map(Client::patient) {
        let is_listed = async || {
            let listed =
                api(gateway.get(&format!("{API}/{webhook}/deliveries")), Value::Null).await;
            listed.json()["deliveries"].as_array().is_some_and(|all| all.iter().any(has_fields))
        };
        wait::until(&format!("{webhook} lists {fields}"), is_listed).await;
    }
}

/// The requests to a path.
fn received(hook: &Webhook, path: &str) -> Vec<Received> {
    hook.received().into_iter().filter(|it| it.request == format!("POST {path}")).collect()
}

/// Waits for a request to a path that has a value in its body.
async fn until_received(hook: &Webhook, path: &str, pointer: &str, value: &str) -> Received {
    let has_value = |it: &Received| it.body.pointer(pointer).is_some_and(|found| found == value);
    let find = || received(hook, path).into_iter().find(has_value);
    wait::until(&format!("{path} has received {value}"), async || find().is_some()).await;
    find().unwrap()
}

fn assert_signed(request: &Received, secret: &str) {
    let signature = request.headers["x-signature"].strip_prefix("sha256=").unwrap();
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    hmac::verify(&key, &request.bytes, &hex::decode(signature).unwrap()).unwrap();
}

/// A pipeline pushes as soon as its webhook is acknowledged. The repositories have different nodes.
async fn the_next_push_is_sent(client: &Client, hook: &Webhook) {
    let url = format!("http://127.0.0.1:{}/next", hook.port());
    for name in ["one", "two", "three"] {
        let webhook = json!({"name": "next", "url": url, "enable": name != "two"});
        create_project(client, json!({"name": name, "webhooks": [webhook]})).await;
        if name == "two" {
            push(client, name, "early").await;
            let enable = client.patch(&format!("{API}/projects/{name}/webhooks/next"));
            api(enable.header("if-match", "*"), json!({"enable": true})).await.expect(200);
        }
        push(client, name, name).await;
        until_received(hook, "/next", "/reference", name).await;
    }
}

async fn deliveries_name_only_what_the_caller_can_pull(client: &Client) {
    let scopes =
        json!([{"actions": ["viewSettings"]}, {"actions": ["read"], "repositories": ["web/**"]}]);
    let robot = json!({"name": "web", "scopes": scopes});
    let robot = api(client.post(&format!("{API}/projects/team/robots")), robot).await.json();
    let listed = client.get(&format!("{API}/projects/team/webhooks/harbor/deliveries"));
    let listed = listed.basic("robot+team+web", robot["secret"].as_str().unwrap()).await;
    let listed = listed.expect(200).text();
    assert!(listed.contains("team/web/app"), "{listed}");
    assert!(!listed.contains("team/tools") && !listed.contains("v0"), "{listed}");
}

/// The fields are those that Argo CD, Argo CD Image Updater and Flux read.
async fn each_format_arrives(registry: &Registry, hook: &Webhook) {
    let client = registry.client();
    push(&client, "other/web/app", "foreign").await;
    push(&client, "team/tools", "v0").await;
    let digest = push(&client, "team/web/app", "v1").await;

    let harbor = until_received(hook, "/harbor", "/event_data/resources/0/tag", "v1").await;
    assert_eq!(harbor.headers["authorization"], "s3cret-header");
    assert_eq!(harbor.headers["content-type"], "application/json");
    assert_eq!([&harbor.body["type"], &harbor.body["operator"]], ["PUSH_ARTIFACT", "root"]);
    assert!(harbor.body["occur_at"].is_i64());
    let url = "registry.example/team/web/app:v1";
    let expected = json!({
        "resources": [{"digest": digest, "tag": "v1", "resource_url": url}],
        "repository": {"name": "web/app", "namespace": "team", "repo_full_name": "team/web/app", "repo_type": "private"},
    });
    assert_eq!(harbor.body["event_data"], expected);

    let event = until_received(hook, "/structured", "/data/tag", "v1").await;
    assert_signed(&event, "s3cret-key");
    assert_eq!(event.headers["content-type"], "application/cloudevents+json");
    let fields = ["/specversion", "/type", "/data/registry", "/data/repository"];
    assert_eq!(
        fields.map(|pointer| event.body.pointer(pointer).unwrap()),
        ["1.0", "zotregistry.image.updated", "registry.example", "team/web/app"]
    );

    let event = until_received(hook, "/distribution", "/events/0/target/tag", "v1").await;
    assert_eq!(event.body["events"][0]["action"], "push");
    assert!(event.body["events"][0]["request"]["host"].as_str().unwrap().starts_with("127.0.0.1"));

    assert_signed(&until_received(hook, "/sink", "/reference", "foreign").await, "s3cret-sink");
    until_received(hook, "/harbor", "/event_data/resources/0/tag", "v0").await;
    until_received(hook, "/distribution", "/events/0/target/tag", "v0").await;
    let fields = json!({"reference": "v1", "outcome": "delivered", "response": "200 OK"});
    until_listed(registry, "projects/team/webhooks/harbor", fields).await;
    until_listed(registry, "projects/team/webhooks/harbor", json!({"reference": "v0"})).await;
    until_listed(registry, "sinks/0", json!({"repository": "other/web/app"})).await;
}

async fn a_failed_delivery_is_listed_and_retried(registry: &Registry, hook: &Webhook) {
    let (client, webhook) = (registry.client(), "projects/team/webhooks/distribution");
    hook.answer_with(307);
    let redirected = "307 Temporary Redirect; redirects are not followed, use the final URL";
    assert_eq!(test(&client, webhook).await, format!("failed: {redirected}"));
    push(&client, "team/tools", "v2").await;
    let failed = json!({"reference": "v2", "outcome": "failed", "response": redirected});
    until_listed(registry, webhook, failed).await;
    hook.answer_with(200);
    until_listed(registry, webhook, json!({"reference": "v2", "outcome": "delivered"})).await;
    assert!(hook.received().iter().all(|it| !it.request.contains("elsewhere")));
}

async fn only_allowed_hosts_are_reached(registry: &Registry, hook: &Webhook) {
    let (client, port) = (registry.client(), hook.port());
    let path = format!("{API}/projects/team/webhooks");
    let unlisted = json!({"name": "address", "url": format!("http://127.0.0.2:{port}/")});
    let refused = api(client.post(&path), unlisted).await.expect(400).text();
    assert!(refused.contains("webhookHosts"), "{refused}");

    // The wildcard matches the name, and the receiver's address is no longer listed.
    registry.reconfigure(&[(HOSTS, json!(["*"]))], &[]).await;
    let denied = "the host is not in `projects.limits.webhookHosts`";
    let is_denied = async || test(&client, "projects/team/webhooks/harbor").await.contains(denied);
    wait::until("the address is denied", is_denied).await;
    // The node of the repository may apply the file later than the one that ran the test.
    let mut number = 0;
    let is_listed = async || {
        number += 1;
        push(&client, "team/tools", &format!("late{number}")).await;
        let listed =
            api(client.get(&format!("{path}/harbor/deliveries")), Value::Null).await.json();
        let mut all = listed["deliveries"].as_array().into_iter().flatten();
        all.any(|it| it["eventType"] == "image.updated" && it["response"] == denied)
    };
    wait::until("an event is denied", is_listed).await;
    let named = json!({"name": "named", "url": format!("http://localhost:{port}/named")});
    api(client.post(&path), named).await.expect(200);
    let tested = test(&client, "projects/team/webhooks/named").await;
    assert!(tested.starts_with("failed: the host has an internal address"), "{tested}");
    assert!(received(hook, "/named").is_empty());
}

async fn story(shape: Shape, settings: Settings) {
    let hook = Webhook::start(port::free());
    let url = |path: &str| format!("http://127.0.0.1:{}/{path}", hook.port());
    let sink = json!({"type": "http", "address": url("sink"), "secret": "s3cret-sink", "types": ["image.updated"], "repositories": ["other/**"]});
    let admins = json!({"users": ["root"], "actions": ["read", "create", "update", "delete"]});
    let settings = settings
        .set("/http/auth", json!({"htpasswd": {"path": PASSWORDS}}))
        .set("/http/externalUrl", "http://registry.example")
        .set("/http/accessControl", json!({"adminPolicy": admins}))
        .set("/projects", json!({"enable": true}))
        .set(HOSTS, json!(["*", format!("127.0.0.1:{}", hook.port())]))
        .set("/extensions/events", json!({"enable": true, "sinks": [sink]}));
    let registry = shape.start(settings).await;
    let client = registry.client();
    let webhooks = json!([
        {"name": "harbor", "url": url("harbor"), "format": "harbor", "authorization": "s3cret-header"},
        {"name": "distribution", "url": url("distribution"), "format": "distribution"},
        {"name": "structured", "url": url("structured"), "format": "cloudevents-structured", "secret": "s3cret-key",
         "types": ["image.updated", "robot.expiring"], "repositories": ["web/**"]},
        {"name": "off", "url": url("off"), "enable": false},
    ]);
    let project = json!({"name": "team", "webhooks": webhooks});
    create_project(&client, project).await;
    assert_eq!(test(&client, "projects/team/webhooks/harbor").await, "delivered: 200 OK");
    assert_eq!(test(&client, "sinks/0").await, "delivered: 200 OK");
    assert_eq!(received(&hook, "/sink")[0].headers["ce-type"], "zotregistry.webhook.test");
    for (name, days) in [("lasting", 30), ("ending", 3)] {
        let end = SystemTime::now() + Duration::from_secs(days * 24 * 60 * 60);
        let end = humantime::format_rfc3339_seconds(end).to_string();
        let robot = json!({"name": name, "scopes": [{"actions": ["read"]}], "expiresAt": end});
        api(client.post(&format!("{API}/projects/team/robots")), robot).await.expect(201);
    }
    until_received(&hook, "/structured", "/data/robot", "robot+team+ending").await;

    the_next_push_is_sent(&client, &hook).await;
    each_format_arrives(&registry, &hook).await;
    deliveries_name_only_what_the_caller_can_pull(&client).await;
    a_failed_delivery_is_listed_and_retried(&registry, &hook).await;
    only_allowed_hosts_are_reached(&registry, &hook).await;
    assert_only_wanted_events(&hook);
    assert!(!registry.logs().contains("s3cret"));
}

fn assert_only_wanted_events(hook: &Webhook) {
    for Received { request, body, headers, .. } in hook.received() {
        let is_wanted = match request.strip_prefix("POST /").unwrap() {
            "sink" => headers["ce-type"].ends_with("test") || body["reference"] == "foreign",
            "structured" => {
                body["data"]["robot"] == "robot+team+ending"
                    || body["type"] == "zotregistry.image.updated"
                        && body["data"]["name"] == "team/web/app"
            }
            "harbor" | "distribution" => !body.to_string().contains("other/web/app"),
            "next" => body["reference"] != "early",
            _ => false,
        };
        assert!(is_wanted, "{request} {body}");
    }
}

async fn with_local_storage(shape: Shape) {
    story(shape, Settings::default()).await;
}

in_each_shape!(each_webhook_gets_its_own_events, with_local_storage);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, PostgreSQL and Redis"]
async fn with_shared_storage() {
    story(Shape::Cluster, Settings::default().shared()).await;
}

async fn a_quota_fills_up(shape: Shape) {
    let hook = Webhook::start(port::free());
    let url = |path: &str| format!("http://127.0.0.1:{}/{path}", hook.port());
    let sink = json!({"type": "http", "address": url("sink"), "types": ["quota.nearly_full"]});
    let webhook = json!({"name": "full", "url": url("full"), "types": ["quota.full"], "repositories": ["web"]});
    let project = json!({"name": "team", "quota": 1000, "webhooks": [webhook]});
    let admins = json!({"users": ["root"], "actions": ["read", "create", "update", "delete"]});
    let settings = Settings::default()
        .set("/http/auth", json!({"htpasswd": {"path": PASSWORDS}}))
        .set("/http/accessControl", json!({"adminPolicy": admins}))
        .set("/projects", json!({"enable": true, "static": [project]}))
        .set(HOSTS, json!([format!("127.0.0.1:{}", hook.port())]))
        .set("/extensions/events", json!({"enable": true, "sinks": [sink]}));
    let registry = shape.start(settings).await;
    let (client, blob) = (registry.client(), vec![7; 1000]);
    let path = format!("/v2/team/app/blobs/uploads/?digest={}", digest_of(&blob));
    client.post(&path).basic("root", "secret").body(blob).await.expect(201);
    for (path, kind) in [("/sink", "quota.nearly_full"), ("/full", "quota.full")] {
        let event = until_received(&hook, path, "/quota", "project team").await;
        assert_eq!(event.headers["ce-type"], format!("zotregistry.{kind}"));
        let data =
            json!({"name": "team", "quota": "project team", "usedBytes": 1000, "limitBytes": 1000});
        assert_eq!(event.body, data);
    }
}

in_each_shape!(a_full_quota_is_announced, a_quota_fills_up);
