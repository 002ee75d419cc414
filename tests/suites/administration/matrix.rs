//! Sends every administrative operation as every kind of caller, and reads the audit log.

use std::{collections::BTreeSet, fs, path::Path};

use serde_json::{Value, json};
use tokio::{
    io::AsyncWriteExt as _,
    net::{TcpListener, TcpStream},
};
use zot_tests::{Client, in_each_shape, shapes::Shape, wait};

use super::{ALL_ACTIONS, ROOT, lines, settings};
use crate::project_api::described::DescribedApi;

/// A request, its body, and the actions that it needs in `adminPolicy`. The reads name images of
/// `commands.rs`.
pub(super) const TABLE: &[(&str, &str, &str)] = &[
    ("GET /admin/gc/plan", "", "read"),
    ("GET /admin/gc/status", "", "read"),
    ("POST /admin/gc/run", "", "update delete"),
    ("GET /admin/retention/plan", "", "read"),
    ("POST /admin/retention/confirm", r#"{"repository": "app/a"}"#, "update delete"),
    ("POST /admin/scrub", "", "read"),
    ("GET /admin/tags/history?repository=app/a&tag=v1", "", "read"),
    ("POST /admin/tags/restore", r#"{"repository": "app/a", "tag": "v1"}"#, "update"),
    ("POST /admin/tags/restore-deleted", r#"{"removed_since_unix_ms": 1}"#, "update"),
    ("POST /admin/scan", r#"{"image": {"repository": "prod/app", "tag": "old"}}"#, "read"),
    ("GET /admin/sync/status", "", "read"),
    ("POST /admin/sync/run", "", "update"),
    (
        "POST /admin/sync/accept",
        r#"{"images": [{"repository": "a", "reference": "v1"}]}"#,
        "update",
    ),
    ("GET /admin/replication/status", "", "read"),
    ("GET /admin/rules/check?repository=prod/app&reference=old", "", "read"),
    ("GET /admin/rules/refused", "", "read"),
    ("GET /admin/doctor", "", "read"),
    ("GET /admin/doctor/bundle", "", "read"),
    ("GET /admin/cluster/status", "", "read"),
    ("POST /admin/cluster/join", r#"{"address": "node.invalid:9090"}"#, "update"),
    ("POST /admin/cluster/drain", r#"{"node": "a"}"#, "update"),
    ("POST /admin/cluster/undrain", r#"{"node": "a"}"#, "update"),
    ("POST /admin/cluster/remove", r#"{"node": "a"}"#, "update delete"),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_administrators_with_the_actions_of_the_table_start_operations() {
    let directory = tempfile::tempdir().unwrap();
    let audit = directory.path().join("audit.log");
    let settings = settings()
        .set("/http/auth/apikey", true)
        .set("/projects/enable", true)
        .set("/log/audit", audit.to_str().unwrap());
    let registry = Shape::AllInOne.start(settings).await;
    let client = registry.client();
    let api = DescribedApi::of(registry.client()).await;
    let sent =
        TABLE.iter().map(|(request, ..)| api.operation(request)["operationId"].as_str().unwrap());
    let described = api.operations(|path| path.starts_with("/admin/"));
    assert_eq!(sent.collect::<BTreeSet<_>>(), described, "each needs a row");

    let robot = robot_secret(&api).await;
    let scoped = api_key(&client, json!(["repository:team/**:pull,push,delete"])).await;
    let key = api_key(&client, json!([])).await;
    for (login, status) in [
        (("", ""), 401),
        (("alice", "secret"), 403),
        (("robot+team+ci", robot.as_str()), 403),
        (("root", scoped.as_str()), 403),
    ] {
        for (request, body, _) in TABLE {
            let reply = api.send(login, request, &parse(body)).await;
            assert_eq!(reply.status, status, "{request} by {}: {}", login.0, reply.text());
        }
    }
    check_administrator(&api, ("root", key.as_str()), ALL_ACTIONS).await;
    check_audit_log(&audit).await;
    check_parameters(&api).await;
    for actions in [&["read", "update"][..], &["read"], &["delete"]] {
        let change = ("/http/accessControl/adminPolicy/actions", json!(actions));
        registry.reconfigure(&[change], &[]).await;
        check_administrator(&api, ROOT, actions).await;
    }
}

fn parse(body: &str) -> Value {
    serde_json::from_str(body).unwrap_or_default()
}

/// Creates a project of `alice`, with a robot.
async fn robot_secret(api: &DescribedApi) -> String {
    let members = json!([{"user": "alice", "role": "owner"}]);
    let robots = json!([{"name": "ci", "scopes": [{"actions": ["read", "create"]}]}]);
    let document = json!({"projects": [{"name": "team", "members": members, "robots": robots}]});
    api.send(ROOT, "POST /apply", &document).await.expect(200);
    let reply = api.send(ROOT, "POST /projects/team/robots/ci/secrets", &Value::Null).await;
    reply.json()["secret"].as_str().unwrap().to_owned()
}

async fn api_key(client: &Client, scopes: Value) -> String {
    let body = json!({"label": "key", "scopes": scopes}).to_string();
    let reply = client.post("/zot/auth/apikey").basic(ROOT.0, ROOT.1).body(body).await.expect(201);
    reply.json()["apiKey"].as_str().unwrap().to_owned()
}

/// An operation that starts may still fail here, because its feature is off.
async fn check_administrator(api: &DescribedApi, login: (&str, &str), actions: &[&str]) {
    for (request, body, needs) in TABLE {
        let reply = api.send(login, request, &parse(body)).await;
        let text = reply.text();
        let is_expected = match needs.split(' ').find(|action| !actions.contains(action)) {
            Some(action) => reply.status == 403 && text.contains(&format!("the action `{action}`")),
            None if reply.status == 200 => {
                let last = lines(&reply).pop().unwrap();
                last["done"].is_object() || last["failed"].is_string()
            }
            None => false,
        };
        assert!(is_expected, "{request} with {actions:?}: {} {text}", reply.status);
    }
}

/// A mistake in the parameters must not turn into an operation on the whole registry.
async fn check_parameters(api: &DescribedApi) {
    for (request, body) in [
        ("POST /admin/gc/run?dryRun=true", ""),
        ("POST /admin/gc/run", r#"{"dryRun": true}"#),
        ("POST /admin/retention/confirm?repository=app/a", ""),
        ("POST /admin/retention/confirm", r#"{"repo": "app/a"}"#),
        ("POST /admin/retention/confirm", r#"{"repository": ""}"#),
    ] {
        api.send(ROOT, request, &parse(body)).await.expect(400);
    }
    let reply = api.send(ROOT, "POST /admin/tags/restore-deleted", &Value::Null).await;
    assert!(reply.text().starts_with(r#"{"failed":"name the tags"#), "{}", reply.text());
}

async fn check_audit_log(file: &Path) {
    let read = || fs::read_to_string(file).unwrap();
    wait::until("the last operation is logged", async || read().contains("RemoveNode")).await;
    let entries: Vec<Value> = read().lines().map(parse).collect();
    let of = |operation: &str| -> Vec<Value> {
        entries.iter().filter(|entry| entry["operation"] == operation).cloned().collect()
    };
    let confirmed = of("ConfirmRetention");
    let outcomes = ["started an administrative operation", "completed an administrative operation"];
    assert_eq!(confirmed.iter().map(|entry| &entry["message"]).collect::<Vec<_>>(), outcomes);
    assert_eq!(confirmed[0]["user"], "root");
    assert_eq!(confirmed[0]["parameters"], r#"{"repository":"app/a"}"#);
    assert_eq!(of("RestoreTag")[1]["message"], "an administrative operation failed");
    assert!(of("Scrub").is_empty(), "it changes nothing");
    let is_denial = |entry: &Value| {
        entry["subject"] == "alice"
            && entry["object"] == "/zot/api/v1/admin/gc/run"
            && entry["status"] == 403
    };
    assert!(entries.iter().any(is_denial), "{entries:#?}");
}

async fn a_cancelled_change_is_audited(shape: Shape) {
    let directory = tempfile::tempdir().unwrap();
    let audit = directory.path().join("audit.log");
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let settings = settings()
        .set("/extensions/sync/registries", json!([{"urls": [url], "onDemand": true}]))
        .set("/log/audit", audit.to_str().unwrap());
    let registry = shape.start(settings).await;
    let read = || fs::read_to_string(&audit).unwrap_or_default();

    let body = r#"{"images": [{"repository": "app", "tag": "v1"}]}"#;
    let request = format!(
        "POST /zot/api/v1/admin/sync/run HTTP/1.1\r\nHost: zot\r\nAuthorization: Basic cm9vdDpzZWNyZXQ=\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let address = registry.gateways()[0].base().replace("http://", "");
    let mut connection = TcpStream::connect(address).await.unwrap();
    connection.write_all(request.as_bytes()).await.unwrap();
    wait::until_logged("started an administrative operation", read).await;
    drop(connection);
    wait::until_logged("an administrative operation was cancelled", read).await;
}
in_each_shape!(cancelled_change, a_cancelled_change_is_audited);
