//! The metadata loses projects, a cleanup deletes their markers, or a gateway misses a revocation.

use std::{
    fs,
    time::{Duration, Instant, UNIX_EPOCH},
};

use serde_json::{Value, json};
use zot_tests::{
    Client, Cluster, PASSWORDS, Sandbox,
    client::Call,
    cluster::{BUCKET, Services},
    digest_of,
    sandbox::Signal,
    wait,
};

use super::prefix;
use crate::doctor::assert_finds;

const PROJECTS: &str = "/zot/api/v1/projects";

/// Outside projects, every user may do everything.
fn settings() -> [(&'static str, Value); 4] {
    let all = json!(["read", "create", "update", "delete"]);
    let access = json!({
        "adminPolicy": {"users": ["root"], "actions": all},
        "repositories": {"**": {"defaultPolicy": all}},
    });
    [
        ("/http/auth", json!({"htpasswd": {"path": PASSWORDS}})),
        ("/http/accessControl", access),
        ("/extensions", json!({"search": {"enable": true}, "ui": {"enable": true}})),
        ("/projects", json!({"enable": true, "creators": {"users": ["bob"]}})),
    ]
}

fn sandbox() -> zot_tests::sandbox::Builder {
    settings().into_iter().fold(Sandbox::builder(), |all, (path, value)| all.set(path, value))
}

async fn cluster(gateways: usize) -> Cluster {
    let builder = Cluster::builder().sized(gateways, 1);
    settings().into_iter().fold(builder, |all, (path, value)| all.set(path, value)).start().await
}

fn post<'c>(client: &'c Client, user: &str, path: &str, body: &Value) -> Call<'c> {
    let call = client.post(&format!("{PROJECTS}{path}")).basic(user, "secret");
    call.header("content-type", "application/json").body(body.to_string())
}

fn push<'c>(
    client: &'c Client,
    user: &str,
    project: &str,
    reference: &str,
    index: &str,
) -> Call<'c> {
    let call =
        client.put(&format!("/v2/{project}/app/manifests/{reference}")).basic(user, "secret");
    call.header("content-type", "application/vnd.oci.image.index.v1+json").body(index.to_owned())
}

fn index(note: &str) -> String {
    let media_type = "application/vnd.oci.image.index.v1+json";
    let notes = json!({"note": note});
    json!({"schemaVersion": 2, "mediaType": media_type, "manifests": [], "annotations": notes})
        .to_string()
}

/// Creates a private project with the image `app:v1`.
async fn create(client: &Client, project: &str) {
    wait::until("the project exists", async || {
        let created = post(client, "root", "", &json!({"name": project})).await;
        matches!(created.status.as_u16(), 201 | 409)
    })
    .await;
    push(client, "root", project, "v1", &index("tagged")).await.expect(201);
}

async fn pull(client: &Client, user: &str, project: &str, reference: &str) -> u16 {
    let call = client.get_manifest(&format!("{project}/app"), reference);
    call.basic(user, "secret").await.status.as_u16()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_project_that_is_newer_than_the_backup_stays_closed() {
    let mut sandbox = sandbox().start().await;
    let (client, backups) = (sandbox.client(), tempfile::tempdir().unwrap());
    let backups = backups.path().to_str().unwrap();
    create(&client, "old").await;
    assert_eq!(sandbox.run_with("backup", &[backups]).code, Some(0));
    let untagged = digest_of(index("untagged").as_bytes());
    for project in ["new", "released", "deleted"] {
        create(&client, project).await;
        push(&client, "root", project, &untagged, &index("untagged")).await.expect(201);
    }
    let delete = |project: &str| {
        client.delete(&format!("{PROJECTS}/{project}?keepImages=true")).basic("root", "secret")
    };
    delete("deleted").await.expect(204);

    // An earlier release has left no markers.
    assert!(sandbox.terminate().await.success());
    let markers = sandbox.root().join("_zot/projects");
    fs::remove_dir_all(&markers).unwrap();
    sandbox.restart().await;
    wait::until("the projects have markers", async || {
        fs::read_dir(&markers).is_ok_and(|names| names.count() == 3)
    })
    .await;
    assert!(sandbox.terminate().await.success());

    fs::remove_file(sandbox.root().join("_zot/metadata.redb")).unwrap();
    for arguments in [&[backups, "--dry-run"][..], &[backups]] {
        let restored = sandbox.run_with("restore", arguments);
        let text = format!("{}{}", restored.stdout, restored.stderr);
        assert_eq!((restored.code, text.matches("was lost").count()), (Some(0), 2), "{text}");
        assert!(text.contains("`zot project create new --owner USER --adopt`"), "{text}");
        assert!(text.contains("It has released/app"), "{text}");
    }

    let policy = json!({"repositories": ["**"], "keepTags": [{"patterns": ["^release-"]}]});
    let retention = json!({"policies": [policy], "holdFor": "0s", "delay": "1s"});
    sandbox.set("/storage/retention", retention);
    sandbox.set("/storage/gc", true);
    sandbox.set("/storage/gcDelay", "1s");
    sandbox.restart().await;
    wait::until_logged("the project `new` was lost", || sandbox.logs()).await;
    assert_finds(&sandbox.url(), "problem lost-project", "zot project create new").await;
    assert_eq!(pull(&client, "bob", "deleted", "v1").await, 200);
    wait::until("retention has emptied the other repositories", async || {
        assert_eq!(sandbox.run("gc run").code, Some(0));
        pull(&client, "bob", "deleted", "v1").await == 404
            && pull(&client, "bob", "deleted", &untagged).await == 404
    })
    .await;
    for reference in ["v1", &untagged] {
        assert_eq!(pull(&client, "bob", "new", reference).await, 403);
        assert_eq!(pull(&client, "root", "new", reference).await, 200);
    }
    push(&client, "bob", "new", "v2", &index("other")).await.expect(403);
    push(&client, "root", "new", "v1", &index("other")).await.expect(403);
    let catalog = client.get("/v2/_catalog").basic("bob", "secret").await.expect(200).text();
    assert!(!catalog.contains("new/app"), "{catalog}");
    for (user, path, name) in [
        ("bob", "", "new"),
        ("bob", "?adopt=true", "new"),
        ("bob", "", "new/app"),
        ("root", "", "new"),
    ] {
        let refused = post(&client, user, path, &json!({"name": name})).await;
        assert!(refused.status.is_client_error(), "{refused:?}");
    }

    let again = json!({"name": "new", "members": [{"user": "alice", "role": "owner"}]});
    let created = post(&client, "root", "?adopt=true", &again).await.expect(201).json();
    assert_eq!(created["info"]["placeholder"], Value::Null);
    assert_eq!(pull(&client, "alice", "new", "v1").await, 200);
    assert_eq!(pull(&client, "bob", "new", "v1").await, 403);
    delete("released").await.expect(204);
    assert_eq!(pull(&client, "bob", "released", "v1").await, 200);
    assert_eq!(fs::read_dir(&markers).unwrap().count(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_closes_a_lost_project_and_names_it_in_its_status() {
    let mut cluster = cluster(1).await;
    let client = cluster.gateways()[0].client();
    create(&client, "team").await;
    let own = cluster.nodes()[0].directory().join("root/_zot");
    wait::until("the marker is written", async || own.join("has-projects").exists()).await;
    cluster.terminate().await;
    for lost in ["metadata.redb", "has-projects"] {
        fs::remove_file(own.join(lost)).unwrap();
    }
    cluster.start().await;
    wait::until("the placeholder protects the image", async || {
        let status = pull(&client, "bob", "team", "v1").await;
        assert!(matches!(status, 403 | 503), "{status}");
        status == 403 && pull(&client, "root", "team", "v1").await == 200
    })
    .await;
    wait::until("the Operations page names the project", async || {
        let page = client.get("/operations").basic("root", "secret").await;
        page.expect(200).text().contains("zot project create team")
    })
    .await;
    assert_finds(client.base(), "problem lost-project", "`team`").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn objects_that_a_lifecycle_rule_deletes_are_written_again() {
    let services = Services::shared().await;
    let sandbox = sandbox().shared(&services.endpoints()).start().await;
    create(&sandbox.client(), "team").await;
    let team = sandbox.client().get(&format!("{PROJECTS}/team")).basic("root", "secret").await;
    let info = team.expect(200).json()["info"].take();
    let created = humantime::parse_rfc3339(info["createdAt"].as_str().unwrap()).unwrap();
    let seconds = created.duration_since(UNIX_EPOCH).unwrap().as_secs();
    let marker = format!("projects/team.{}.{seconds}", info["createdRevision"]);
    let keys = [&*marker, "has-projects", "store.json"]
        .map(|it| format!("{}/_zot/{it}", prefix(&sandbox)));
    let are_written = async || {
        let s3 = services.s3.lock().await;
        keys.iter().all(|key| s3.has(BUCKET, key))
    };
    wait::until("the objects are written", are_written).await;
    for key in &keys {
        services.s3.lock().await.delete(BUCKET, key);
    }
    wait::until("the objects are written again", are_written).await;
    assert_finds(&sandbox.url(), "warning lost-object", "lifecycle rules").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resumed_gateway_refuses_a_robot_that_was_deleted_meanwhile() {
    let cluster = cluster(2).await;
    let [running, paused] = [0, 1].map(|number| cluster.gateways()[number].client());
    create(&running, "team").await;
    let robot = json!({"name": "ci", "scopes": [{"actions": ["read"]}]});
    let robot = post(&running, "root", "/team/robots", &robot).await.expect(201).json();
    let pull = async || {
        let call = paused.get_manifest("team/app", "v1");
        call.basic("robot+team+ci", robot["secret"].as_str().unwrap()).await.status
    };
    assert_eq!(pull().await, 200);

    cluster.gateways()[1].signal(Signal::STOP);
    running.delete(&format!("{PROJECTS}/team/robots/ci")).basic("root", "secret").await.expect(204);
    let deleted = Instant::now();
    let resume = async {
        let holds = async || deleted.elapsed() > Duration::from_secs(2);
        wait::until("the revocation has to hold everywhere", holds).await;
        cluster.gateways()[1].signal(Signal::CONT);
    };
    assert_eq!(tokio::join!(pull(), resume).0, 401);
}
