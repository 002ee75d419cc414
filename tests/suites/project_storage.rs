//! Projects, roles and robots outlast a crash and a rebuild in every database, and a backup moves
//! them from one to the next.

use std::path::Path;

use serde_json::{Value, json};
use zot_tests::{
    Client, Cluster, PASSWORDS, Sandbox, client::Call, cluster::Services, sandbox::Builder,
    skip::skip, wait,
};

use crate::rebuild::rebuild;

const API: &str = "/zot/api/v1";

fn settings() -> [(&'static str, Value); 3] {
    let administrators = json!({"users": ["root"], "actions": ["read", "create", "update"]});
    [
        ("/http/auth", json!({"htpasswd": {"path": PASSWORDS}})),
        ("/http/accessControl", json!({"adminPolicy": administrators})),
        ("/projects", json!({"enable": true})),
    ]
}

fn with_projects(builder: Builder) -> Builder {
    settings().into_iter().fold(builder, |builder, (path, value)| builder.set(path, value))
}

fn post<'c>(client: &'c Client, path: &str, body: &Value) -> Call<'c> {
    let call = client.post(&format!("{API}/{path}")).basic("root", "secret");
    call.header("content-type", "application/json").body(body.to_string())
}

/// Creates a project with a robot, and returns the robot's login name and secret.
async fn create(client: &Client, project: &str) -> (String, String) {
    let members = json!([{"user": "alice", "role": "owner"}, {"user": "bob", "role": "reader"}]);
    post(client, "projects", &json!({"name": project, "members": members})).await.expect(201);
    let robot = json!({"name": "ci", "scopes": [{"actions": ["read"]}]});
    let made = post(client, &format!("projects/{project}/robots"), &robot).await.expect(201).json();
    (made["login"].as_str().unwrap().to_owned(), made["secret"].as_str().unwrap().to_owned())
}

async fn assert_kept(client: &Client, robots: &[(String, String)]) {
    for (login, secret) in robots {
        let project = login.split('+').nth(1).unwrap();
        let tags = format!("/v2/{project}/app/tags/list");
        client.get(&tags).basic(login, secret).await.expect_error(404, "NAME_UNKNOWN");
        client.get(&tags).basic("bob", "secret").await.expect_error(404, "NAME_UNKNOWN");
        let audit = client.get(&format!("{API}/projects/{project}/audit")).basic("alice", "secret");
        assert!(audit.await.expect(200).text().contains("robot.create"), "{project}");
    }
    client.get("/v2/other/app/tags/list").basic("bob", "secret").await.expect(403);
}

fn run(sandbox: &Sandbox, command: &str, backups: &Path) {
    let output = sandbox.run_with(command, &[backups.to_str().unwrap()]);
    assert_eq!(output.code, Some(0), "{output:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_carry_projects_through_every_database() {
    if let Err(reason) = Services::available() {
        return skip("project_storage::backups_carry_projects_through_every_database", &reason);
    }
    let mut local = with_projects(Sandbox::builder()).start().await;
    let role = json!({"name": "reader", "actions": ["read"]});
    post(&local.client(), "roles", &role).await.expect(201);
    let mut robots = vec![create(&local.client(), "redb").await];
    local.kill9();
    rebuild(&local);
    let mut backups = tempfile::tempdir().unwrap();
    run(&local, "backup", backups.path());

    let (dynamodb, postgresql) =
        (Services::shared().await.endpoints(), Services::shared_with_postgresql().await);
    let redis = zot_services::Redis::start().await;
    let in_redis = json!({"name": "redis", "url": redis.url()});
    for (name, builder) in [
        ("dynamodb", Sandbox::builder().shared(&dynamodb)),
        ("postgresql", Sandbox::builder().shared(&postgresql)),
        ("redis", Sandbox::builder().shared(&postgresql).set("/storage/cacheDriver", in_redis)),
    ] {
        let mut sandbox = with_projects(builder).start().await;
        run(&sandbox, "restore", backups.path());
        robots.push(create(&sandbox.client(), name).await);
        assert!(sandbox.terminate().await.success());
        assert!(sandbox.logs().text().contains("format version 4 for projects"), "{name}");
        rebuild(&sandbox);
        sandbox.restart().await;
        assert_kept(&sandbox.client(), &robots).await;
        backups = tempfile::tempdir().unwrap();
        run(&sandbox, "backup", backups.path());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_would_not_enforce_a_project_refuses_to_store_it() {
    let builder = Cluster::builder().sized(1, 1).tolerate_errors("projects.enable");
    let builder = settings().into_iter().fold(builder, |all, (path, value)| all.set(path, value));
    let mut cluster = builder.prepare();
    cluster.node(0).set("/projects/enable", false);
    cluster.start().await;
    let (client, team) = (cluster.gateways()[0].client(), json!({"name": "team"}));
    wait::until("the gateway has the cause in its log", async || {
        let refused = post(&client, "projects", &team).await;
        assert!(refused.status.is_server_error(), "{refused:?}");
        cluster.logs().contains("set `projects.enable` for every node")
    })
    .await;
    client.get(&format!("{API}/projects/team")).basic("root", "secret").await.expect(404);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_registry_does_not_start_without_its_projects() {
    let mut sandbox = with_projects(Sandbox::builder()).start().await;
    let client = sandbox.client();
    post(&client, "roles", &json!({"name": "reader", "actions": ["read"]})).await.expect(201);
    let robots = [create(&client, "team").await];
    let marker = sandbox.root().join("_zot/has-projects");
    wait::until("the marker is written", async || marker.exists()).await;
    let backups = tempfile::tempdir().unwrap();
    run(&sandbox, "backup", backups.path());
    assert!(sandbox.terminate().await.success());
    let assert_refused = |sandbox: &Sandbox, advice: &str| {
        let output = sandbox.run("serve");
        let text = format!("{}{}", output.stdout, output.stderr);
        assert!(output.code == Some(1) && text.contains(advice), "{output:?}");
    };

    sandbox.set("/projects", json!({"enable": false}));
    assert_refused(&sandbox, "projects.ignoreStored");
    sandbox.set("/projects", json!({"ignoreStored": true}));
    sandbox.restart().await;
    assert!(sandbox.terminate().await.success());

    sandbox.set("/projects", json!({"enable": true}));
    std::fs::remove_file(sandbox.root().join("_zot/metadata.redb")).unwrap();
    assert_refused(&sandbox, "has-projects");
    run(&sandbox, "restore", backups.path());
    sandbox.restart().await;
    assert_kept(&sandbox.client(), &robots).await;
}
