//! Projects, roles and robots outlast a crash and a rebuild in every database, and a backup moves
//! them from one to the next. Their repositories are never served without them.

use std::{fs, path::Path};

use serde_json::{Value, json};
use zot_tests::{
    Client, Cluster, PASSWORDS, Sandbox,
    client::Call,
    cluster::Services,
    sandbox::{Builder, Output},
    wait,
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

fn says(output: &Output, code: i32, text: &str) -> bool {
    output.code == Some(code) && (output.stdout.contains(text) || output.stderr.contains(text))
}

#[track_caller]
fn assert_says(output: &Output, code: i32, text: &str) {
    assert!(says(output, code, text), "{output:?}");
}

async fn push_empty_index(client: &Client, repository: &str) {
    let media_type = "application/vnd.oci.image.index.v1+json";
    let index = json!({"schemaVersion": 2, "mediaType": media_type, "manifests": []});
    let call = client.put(&format!("/v2/{repository}/manifests/v1")).basic("root", "secret");
    call.header("content-type", media_type).body(index.to_string()).await.expect(201);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, PostgreSQL and Redis"]
async fn backups_carry_projects_through_every_database() {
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
async fn a_member_that_has_projects_off_neither_stores_nor_serves_one() {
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

    cluster.node(0).kill9();
    cluster.node(0).set("/projects/enable", true);
    cluster.start().await;
    wait::until("the project exists", async || {
        matches!(post(&client, "projects", &team).await.status.as_u16(), 201 | 409)
    })
    .await;
    cluster.gateway(0).kill9();
    cluster.gateway(0).set("/projects/enable", false);
    cluster.start().await;
    let get = |path: &str| client.get(path).basic("root", "secret");
    wait::until("the node refuses the gateway", async || {
        get("/v2/team/app/tags/list").await.text().contains("without `projects.enable`")
    })
    .await;
    get("/v2/team/app/tags/list").await.expect(503);
    get("/v2/_catalog").await.expect(503);
    get("/v2/other/app/tags/list").await.expect_error(404, "NAME_UNKNOWN");
    // On a busy machine, `verify` may not wait for the node.
    wait::until("`verify` finds the problem", async || {
        says(&cluster.gateways()[0].verify(), 1, "the cluster has projects")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, PostgreSQL and Redis"]
async fn a_bucket_is_not_served_without_its_projects() {
    let (redis, emptied) = (zot_services::Redis::start().await, zot_services::Redis::start().await);
    let builder = Sandbox::builder().shared(&Services::shared_with_postgresql().await);
    let builder = builder.set("/storage/cacheDriver", json!({"name": "redis", "url": redis.url()}));
    let mut sandbox = with_projects(builder).start().await;
    let file: Value = serde_json::from_slice(&fs::read(sandbox.config_file()).unwrap()).unwrap();
    let mut unaware = Sandbox::builder().in_services().tolerate_errors("projects.enable");
    for key in ["storageDriver", "cacheDriver"] {
        unaware = unaware.set(&format!("/storage/{key}"), file["storage"][key].clone());
    }
    let mut unaware = unaware.start().await;

    let role = json!({"name": "reader", "actions": ["read"]});
    post(&sandbox.client(), "roles", &role).await.expect(201);
    let robots = [create(&sandbox.client(), "team").await, create(&sandbox.client(), "ops").await];
    assert!(!unaware.ended().await.success());
    assert!(unaware.logs().text().contains("projects.ignoreStored"));
    assert_says(&unaware.run("verify"), 1, "projects.ignoreStored");

    wait::until("the marker is written", async || sandbox.logs().text().contains("has-projects"))
        .await;
    push_empty_index(&sandbox.client(), "team/other").await;
    let backups = tempfile::tempdir().unwrap();
    run(&sandbox, "backup", backups.path());
    assert!(sandbox.terminate().await.success());
    sandbox.set("/storage/cacheDriver/url", emptied.url());
    for command in ["serve", "verify"] {
        assert_says(&sandbox.run(command), 1, "has-projects");
    }
    // The layouts have the images of all projects, so restoring one repository restores them all.
    let restored = sandbox.run_with("restore", &[backups.path().to_str().unwrap(), "team/other"]);
    assert_says(&restored, 0, "restored project ops");
    sandbox.restart().await;
    assert_kept(&sandbox.client(), &robots).await;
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

    sandbox.set("/projects", json!({"enable": false}));
    assert_says(&sandbox.run("serve"), 1, "projects.ignoreStored");
    assert_says(&sandbox.run("verify"), 0, "projects.ignoreStored");
    sandbox.set("/projects", json!({"ignoreStored": true}));
    sandbox.restart().await;
    assert!(sandbox.terminate().await.success());

    sandbox.set("/projects", json!({"enable": true}));
    fs::remove_file(sandbox.root().join("_zot/metadata.redb")).unwrap();
    for command in ["verify", "serve"] {
        assert_says(&sandbox.run(command), 1, "has-projects");
    }
    sandbox.set("/projects", json!({"enable": false}));
    let refused = sandbox.run_with("restore", &[backups.path().to_str().unwrap()]);
    assert_says(&refused, 1, "the backup has projects");
    sandbox.set("/projects", json!({"enable": true}));
    run(&sandbox, "restore", backups.path());
    sandbox.restart().await;
    assert_kept(&sandbox.client(), &robots).await;
}
