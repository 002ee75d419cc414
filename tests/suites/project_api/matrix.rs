//! Sends every operation as every role, and as every other kind of caller.

use std::{collections::BTreeSet, fs};

use serde_json::{Value, json};
use zot_services::{Webhook, port};
use zot_tests::{PASSWORDS, shapes::Shape};

use super::{ROOT, described::DescribedApi, push, settings};

/// The users with their letters in the table. The first five have the role of their name, `web` is
/// an owner of some repositories, and `inspector` is one of `projects.auditors`.
const USERS: [(char, &str); 9] = [
    ('g', "guest"),
    ('a', "auditor"),
    ('d', "developer"),
    ('m', "maintainer"),
    ('o', "owner"),
    ('w', "web"),
    ('i', "inspector"),
    ('s', "stranger"),
    ('r', "root"),
];

/// A request, its body, and the callers who may send it. Besides the users, `b` is a robot that
/// pushes and reports, `k` is the owner with an API key, `x` is the owner with a key that has scopes, and `-`
/// has no login. `URL` is that of a webhook receiver.
const TABLE: &[(&str, &str, &str)] = &[
    ("GET /openapi.json", "", "gadmowisrbkx-"),
    ("GET /overview", "", "gadmowisrbk"),
    ("GET /projects", "", "gadmowisrbk"),
    ("POST /projects", r#"{"name": "new"}"#, "r"),
    ("GET /projects/team", "", "gadmowirbk"),
    ("PATCH /projects/team", r#"{"visibility": "public"}"#, "ork"),
    ("PATCH /projects/team", r#"{"description": "text"}"#, "ork"),
    ("PATCH /projects/team", r#"{"quota": "2GB"}"#, "r"),
    ("PATCH /projects/team", r#"{"retention": [{"keepTags": [{"pulledWithin": "24h"}]}]}"#, "mork"),
    ("PATCH /projects/team", r#"{"immutableTags": [{"tags": ["v*"]}]}"#, "mork"),
    ("PATCH /projects/team", r#"{"pullPolicies": [{"repositories": ["prod/**"]}]}"#, "ork"),
    ("PATCH /projects/team", r#"{"webhooks": null}"#, "ork"),
    ("DELETE /projects/empty", "", "ork"),
    ("DELETE /projects/empty?keepImages=true", "", "r"),
    ("GET /projects/team/usage", "", "gadmoirbk"),
    ("POST /projects/team/retention/preview", "", "admoirk"),
    (
        "POST /projects/team/retention/preview",
        r#"{"retention": [{"keepTags": [{"patterns": ["x"]}]}]}"#,
        "mork",
    ),
    ("GET /projects/team/audit?action=member&limit=2", "", "amoirk"),
    ("POST /projects/team/members", r#"{"group": "new", "role": "guest"}"#, "ork"),
    ("DELETE /projects/team/members?user=guest", "", "gork"),
    ("GET /projects/team/robots", "", "admoirk"),
    ("POST /projects/team/robots", r#"{"name": "new", "scopes": [{"actions": ["read"]}]}"#, "ork"),
    ("GET /projects/team/robots/old", "", "admoirk"),
    ("PATCH /projects/team/robots/old", r#"{"disabled": true}"#, "ork"),
    ("POST /projects/team/robots/old/secrets", r#"{"grace": "0s"}"#, "ork"),
    ("DELETE /projects/team/robots/old/secrets/previous", "", "ork"),
    ("DELETE /projects/team/robots/old", "", "ork"),
    ("POST /projects/team/webhooks", r#"{"name": "new", "url": "URL"}"#, "ork"),
    ("PATCH /projects/team/webhooks/ci", r#"{"format": "harbor"}"#, "ork"),
    ("DELETE /projects/team/webhooks/ci", "", "ork"),
    ("POST /projects/team/webhooks/ci/test", "", "ork"),
    ("GET /projects/team/webhooks/ci/deliveries", "", "admoirk"),
    ("GET /roles", "", "gadmowisrbk"),
    ("POST /roles", r#"{"name": "new", "actions": ["read"]}"#, "r"),
    ("GET /roles/owner", "", "gadmowisrbk"),
    ("PATCH /roles/spare", r#"{"actions": ["delete"]}"#, "r"),
    ("DELETE /roles/spare", "", "r"),
    ("GET /sinks", "", "r"),
    ("POST /sinks/0/test", "", "r"),
    ("GET /sinks/0/deliveries", "", "r"),
    ("GET /audit?project=team", "", "ir"),
    ("POST /apply?dryRun=true", r#"{"projects": [{"name": "team"}]}"#, "admoirk"),
    ("POST /apply", r#"{"projects": [{"name": "team", "description": "text"}]}"#, "ork"),
    ("GET /export?project=team", "", "admoirk"),
    ("POST /in-use/sources/prod/listings", "", "b"),
    ("PUT /in-use/sources/prod", REPORT, "b"),
    ("GET /in-use/sources", "", "gadmowisrbkx"),
    ("GET /in-use/images?image=team/app", "", "gadmoirbkx"),
    ("DELETE /in-use/sources/prod", "", "morbk"),
    ("DELETE /in-use/images?image=team/app:v1", "", "morkx"),
];

const REPORT: &str = r#"{"images": [{"reference": "team/app:v1", "workloads": ["web"]}]}"#;

/// The state before each request.
fn document(url: &str) -> Value {
    let mut members: Vec<Value> =
        USERS[..5].iter().map(|(_, name)| json!({"user": name, "role": name})).collect();
    members.push(json!({"user": "web", "role": "owner", "repositories": ["web/**"]}));
    let robots = ["ci", "old"].map(
        |name| json!({"name": name, "scopes": [{"actions": ["read", "create", "reportUse"]}]}),
    );
    let webhooks = json!([{"name": "ci", "url": url}]);
    json!({
        "roles": [{"name": "spare", "actions": ["read"]}],
        "projects": [
            {"name": "team", "quota": "1GB", "members": members, "robots": robots, "webhooks": webhooks},
            {"name": "empty", "members": members},
        ],
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_caller_may_do_what_the_table_says() {
    let (hook, directory) = (Webhook::start(port::free()), tempfile::tempdir().unwrap());
    let (host, passwords) =
        (format!("127.0.0.1:{}", hook.port()), directory.path().join("htpasswd"));
    let (url, root) = (format!("http://{host}/hook"), fs::read_to_string(PASSWORDS).unwrap());
    let lines = USERS.map(|(_, name)| root.lines().next().unwrap().replacen("root", name, 1));
    fs::write(&passwords, lines.join("\n")).unwrap();
    let projects =
        json!({"auditors": {"users": ["inspector"]}, "limits": {"webhookHosts": [host]}});
    let settings =
        settings(projects).set("/http/auth/htpasswd/path", passwords.to_str().unwrap()).set(
            "/extensions/events",
            json!({"enable": true, "sinks": [{"type": "http", "address": url}]}),
        );
    let registry = Shape::AllInOne.start(settings).await;
    let (client, api) = (registry.client(), DescribedApi::of(registry.client()).await);
    let (reset, document) = ("POST /apply?prune=settings,robots,projects,roles", document(&url));
    api.send(ROOT, reset, &document).await.expect(200);
    push(&client, ROOT, "team/app:v1", 1).await.expect(201);

    let secret = |reply: Value, key: &str| reply[key].as_str().unwrap().to_owned();
    let mut callers = USERS.map(|(letter, name)| (letter, name, "secret".to_owned())).to_vec();
    let robot = api.send(ROOT, "POST /projects/team/robots/ci/secrets", &Value::Null).await;
    callers
        .extend([('b', "robot+team+ci", secret(robot.json(), "secret")), ('-', "", String::new())]);
    for (letter, scopes) in
        [('k', json!([])), ('x', json!(["repository:team/**:pull,push,delete"]))]
    {
        let key = client.post("/zot/auth/apikey").basic("owner", "secret");
        let key = key.body(json!({"label": "key", "scopes": scopes}).to_string()).await.expect(201);
        callers.push((letter, "owner", secret(key.json(), "apiKey")));
    }
    for (request, body, allowed) in TABLE {
        let body: Value = serde_json::from_str(&body.replace("URL", &url)).unwrap_or_default();
        for (letter, name, password) in &callers {
            let reply = api.send((name, password), request, &body).await;
            let is_hidden = *letter == 's' && body["name"].is_null() && request.contains("team")
                || "sb".contains(*letter) && request.contains("empty");
            let is_hidden = match *request {
                "GET /in-use/images?image=team/app" => true,
                "DELETE /in-use/sources/prod" => "gdwsx".contains(*letter),
                _ => is_hidden && !request.starts_with("DELETE /in-use"),
            };
            let is_expected = match reply.status.as_u16() {
                status if allowed.contains(*letter) => status < 300,
                401 => *letter == '-',
                403 => *letter != '-' && (!is_hidden || request.starts_with("GET /audit")),
                404 => is_hidden || *letter == 's',
                _ => false,
            };
            assert!(is_expected, "{request} {body} by {letter}: {} {}", reply.status, reply.text());
            if reply.status.is_success() && request.starts_with("DELETE /in-use") {
                push(&client, ROOT, "team/app:v1", 1).await.expect(201);
                let login = ("robot+team+ci", &*secret(robot.json(), "secret"));
                api.send(login, "PUT /in-use/sources/prod", &REPORT.parse().unwrap())
                    .await
                    .expect(200);
            }
            if reply.status.is_success() && !request.starts_with("GET") {
                api.send(ROOT, reset, &document).await.expect(200);
            }
        }
    }
    let sent =
        TABLE.iter().map(|(request, ..)| api.operation(request)["operationId"].as_str().unwrap());
    // The suite `administration` has the others.
    let described = api.operations(|path| !path.starts_with("/admin/"));
    assert_eq!(sent.collect::<BTreeSet<_>>(), described, "each needs a row");
}
