//! Malformed, stale and forged requests, and the operations that depend on a project's images.

use std::{fs, path::Path};

use serde_json::{Value, json};
use zot_tests::{Client, Image, Reply, Sandbox, shapes::Shape, wait};

use super::{
    ALICE, BOB, ROOT,
    described::{DescribedApi, PREFIX},
    pull, push, settings,
};

const NONE: &Value = &Value::Null;

fn assert_says(reply: Reply, status: u16, reason: &str) {
    let text = reply.expect(status).text();
    assert!(text.contains(reason), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mistakes_are_refused_with_their_reason() {
    let projects = json!({"creators": {"everyone": true}, "personal": {"enable": true}});
    let directory = tempfile::tempdir().unwrap();
    let log = directory.path().join("audit.log");
    let settings = settings(projects).set("/log/audit", log.to_str().unwrap());
    let registry = Shape::AllInOne.start(settings).await;
    let (client, api) = (registry.client(), DescribedApi::of(registry.client()).await);
    let created = api.send(ALICE, "POST /projects", &json!({"name": "org/team"})).await.expect(201);
    assert_eq!(created.header("location"), format!("{PREFIX}/projects/org%2Fteam"));

    let (patch, read) = ("PATCH /projects/org%2Fteam", Some(created.header("etag")));
    let described = |text: &str| json!({ "description": text });
    assert_says(api.send_if(ALICE, patch, &described("none"), None).await, 428, "If-Match");
    api.send_if(ALICE, patch, &described("first"), read).await.expect(200);
    assert_says(api.send_if(ROOT, patch, &described("second"), read).await, 412, "somebody else");
    assert_says(api.send_if(ROOT, "DELETE /projects/org%2Fteam", NONE, read).await, 412, "changed");

    for (request, body, reason) in [
        (patch, json!({"visibilty": "public"}), "did you mean `visibility`"),
        (patch, json!({"visibilty": null}), "visibilty: unknown key"),
        (patch, json!({"name": "other"}), "cannot be renamed"),
        (patch, json!([]), "must be a JSON object"),
        (patch, json!({"immutableTags": [{"tags": ["v.*"]}]}), "write `v*`"),
        (patch, json!({"immutableTags": [{"tags": ["{"]}]}), "immutableTags[0].tags[0]"),
        ("POST /projects", json!({"name": "Team"}), "lower-case"),
        ("POST /projects/org%2Fteam/members", json!({"user": "bob", "role": "dev"}), "developer"),
        ("POST /projects/org%2Fteam/robots", json!({"name": "ci", "secrets": []}), "unknown field"),
        ("POST /apply?dry-run=true", json!({}), "dryRun"),
        ("POST /apply", json!({"projects": [{"name": "a"}, {"name": "a"}]}), "listed twice"),
        ("GET /projects?limit=0", Value::Null, "1 to 1000"),
    ] {
        assert_says(api.send(ALICE, request, &body).await, 400, reason);
    }
    assert_says(api.send(ALICE, patch, &described(&"x".repeat(257 << 10))).await, 413, "262144");
    dry_runs_are_no_changes(&api, &log).await;
    pages_of_other_origins_change_nothing(&client, &api).await;
    projects_neither_capture_nor_delete_images(&client, &api).await;
}

async fn dry_runs_are_no_changes(api: &DescribedApi, log: &Path) {
    for request in [
        "POST /apply?dryRun=true",
        "POST /projects/org%2Fteam/retention/preview",
        "POST /apply?dryRun=false",
    ] {
        api.send(ALICE, request, &json!({})).await.expect(200);
    }
    let read = || fs::read_to_string(log).unwrap();
    wait::until("the change is logged", async || read().contains("dryRun=false")).await;
    let lines = read();
    assert!(!lines.contains("dryRun=true") && !lines.contains("preview"), "{lines}");
}

async fn pages_of_other_origins_change_nothing(client: &Client, api: &DescribedApi) {
    let path = format!("{PREFIX}/projects");
    let create = |media_type: &str| {
        client.post(&path).header("content-type", media_type).body(r#"{"name": "web"}"#)
    };
    let (user, password) = ALICE;
    let as_pages =
        client.get(&path).basic(user, password).header("x-zot-api-client", "zot-ui").await;
    let cookies = as_pages.all("set-cookie").into_iter().map(|it| it.split(';').next().unwrap());
    let (cookies, json) = (cookies.collect::<Vec<_>>().join("; "), "application/json");
    for (call, status) in [
        (create(json).header("cookie", &cookies), 401),
        (create(json).basic(user, password).header("origin", "https://other.example"), 403),
        (create("text/plain").basic(user, password), 415),
        (create(json).header("cookie", &cookies).header("x-zot-api-client", "zot-ui"), 201),
    ] {
        api.check_response("POST /projects", &call.await.expect(status));
    }
    let preflight =
        client.request(http::Method::OPTIONS, &path).header("origin", "https://other.example");
    assert!(!preflight.await.expect(405).headers.contains_key("access-control-allow-origin"));
}

async fn projects_neither_capture_nor_delete_images(client: &Client, api: &DescribedApi) {
    for name in ["old/app:v1", "alone:v1", "free-2/app:v1", "bob/tools:v1"] {
        push(client, ROOT, name, 1).await.expect(201);
    }
    for name in ["old", "alone"] {
        let refused = api.send(ALICE, "POST /projects", &json!({ "name": name })).await;
        assert!(!refused.text().contains("/app"), "{}", refused.text());
        assert_says(refused, 403, "repositories exist");
    }
    api.send(ALICE, "POST /projects", &json!({"name": "free"})).await.expect(201);
    assert_says(push(client, BOB, "bob/app:v1", 2).await, 403, "personal namespace");
    assert_eq!(pull(client, BOB, "bob/tools:v1").await, 403);
    // oras begins a push like this, and gives up after a 403.
    client.head("/v2/alice/app/manifests/v1").basic(ALICE.0, ALICE.1).await.expect(404);
    push(client, ALICE, "alice/app:v1", 2).await.expect(201);
    assert_eq!(
        api.send(ALICE, "GET /projects/alice", NONE).await.json()["roles"],
        json!(["owner"])
    );

    let old = json!({"name": "old", "members": [{"user": "alice", "role": "owner"}]});
    assert_says(api.send(ROOT, "POST /projects", &old).await, 409, "`old/app`");
    api.send(ROOT, "POST /projects?adopt=true", &old).await.expect(201);
    assert_eq!(pull(client, ALICE, "old/app:v1").await, 200);
    assert_says(api.send(ROOT, "DELETE /projects/old", NONE).await, 409, "keepImages");
    assert_says(
        api.send(ROOT, "POST /apply?prune=projects", &json!({"projects": []})).await,
        409,
        "has images",
    );
    api.send(ROOT, "DELETE /projects/old?keepImages=true", NONE).await.expect(204);
    assert_eq!(pull(client, ROOT, "old/app:v1").await, 200);

    for reference in ["v1".to_owned(), Image::small(2).digest()] {
        assert_says(api.send(ALICE, "DELETE /projects/alice", NONE).await, 409, "has images");
        let deletion = client.delete(&format!("/v2/alice/app/manifests/{reference}"));
        deletion.basic(ALICE.0, ALICE.1).await.expect(202);
    }
    api.send(ALICE, "DELETE /projects/alice", NONE).await.expect(204);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_registry_without_projects_says_so() {
    let sandbox = Sandbox::start().await;
    let api = DescribedApi::of(sandbox.client()).await;
    assert_says(api.send(("", ""), "GET /projects", NONE).await, 404, "projects.enable");
    assert_eq!(api.send(("", ""), "GET /sinks", NONE).await.json(), json!({"sinks": []}));
}
