//! Pulls while the metadata database is down.

use futures::future::join_all;
use serde_json::{Value, json};
use zot_services::Postgres;
use zot_tests::{
    Client, Cluster, Image, PASSWORDS, Reply, Sandbox,
    cluster::{Builder, Endpoints, Services},
    content::bytes,
    digest_of,
    sandbox::OUTAGE,
    wait,
};

const PRIVATE: &[u8] = b"only for users who have logged in";

async fn database() -> (Postgres, Endpoints) {
    let (server, shared) = (Postgres::start().await, Services::shared().await.endpoints());
    let endpoints = Endpoints { postgresql: Some(server.url("postgres")), ..shared };
    (server, endpoints)
}

/// Returns the responses for a manifest and its blobs, after checking their content.
async fn pull(client: &Client, repository: &str, reference: &str, image: &Image) -> Vec<Reply> {
    let manifest = client.get_manifest(repository, reference).await.expect(200);
    assert!(manifest.body == image.manifest.bytes);
    let head = client.head(&format!("/v2/{repository}/manifests/{reference}")).await.expect(200);
    let mut replies = vec![manifest, head];
    for blob in image.blobs() {
        let reply = client.get_blob(repository, &digest_of(blob)).await.expect(200);
        assert!(reply.body == blob);
        replies.push(reply);
    }
    replies
}

fn is_stale(reply: &Reply) -> bool {
    reply.header("warning").starts_with("299 - \"the registry's database is unreachable")
}

/// Returns settings under which the repository `signed` has a pull policy, and `private` needs a login.
fn with_policy() -> [(&'static str, Value); 3] {
    let open = json!({"anonymousPolicy": ["read", "create", "update", "delete"]});
    let signed = json!({"anonymousPolicy": ["read", "create"], "requireSignature": true});
    let private = json!({"defaultPolicy": ["read", "create"]});
    let repositories = json!({"app": open, "signed": signed, "private": private});
    [
        ("/http/auth", json!({"htpasswd": {"path": PASSWORDS}, "apikey": true})),
        ("/http/accessControl", json!({"repositories": repositories})),
        ("/extensions/trust", json!({"enable": true, "cosign": true})),
    ]
}

/// Has Alice push a private blob, and pull it with a new API key. Returns the key.
async fn pull_with_a_key(client: &Client) -> String {
    let path = format!("/v2/private/blobs/uploads/?digest={}", digest_of(PRIVATE));
    client.post(&path).basic("alice", "secret").body(PRIVATE).await.expect(201);
    let made = client.post("/zot/auth/apikey").basic("alice", "secret").body("{}").await;
    let key = made.expect(201).json()["apiKey"].as_str().unwrap().to_owned();
    client.get_blob("private", &digest_of(PRIVATE)).basic("alice", &key).await.expect(200);
    key
}

/// A password file needs no database. A key does, because it may have been revoked.
async fn only_logins_that_can_be_decided_succeed(client: &Client, key: &str) {
    let get = || client.get_blob("private", &digest_of(PRIVATE));
    let by_password = async {
        assert!(is_stale(&get().basic("alice", "secret").await.expect(200)));
        get().basic("alice", "wrong").await.expect(401);
        get().await.expect(401);
    };
    let by_key = wait::until("the key cannot be checked", async || {
        let status = get().basic("alice", key).await.status.as_u16();
        assert!([200, 503].contains(&status), "{status}");
        status == 503
    });
    tokio::join!(by_password, by_key);
}

async fn recent_content_is_served(client: &Client, server: &mut Postgres, has_stale_tags: bool) {
    let [pulled, unpulled] =
        [1, 2].map(|seed| Image::with_layers(seed, vec![bytes(seed, 100_000)]));
    // Other nodes than the owner serve its segments, and keep its link in memory.
    let large = bytes(3, 13 << 20);
    let large_digest = digest_of(&large);
    let deleted = Image::with_layers(3, vec![large]);
    for (tag, image) in [("pulled", &pulled), ("unpulled", &unpulled), ("deleted", &deleted)] {
        client.patient().push_image("app", tag, image).await;
    }
    assert!(!pull(client, "app", "pulled", &pulled).await.iter().any(is_stale));
    pull(client, "app", "deleted", &deleted).await;
    client.delete(&format!("/v2/app/manifests/{}", deleted.digest())).await.expect(202);
    client.delete(&format!("/v2/app/blobs/{large_digest}")).await.expect(202);
    // The node has both manifests in memory, but only the first has been checked.
    client.push_image("signed", "v1", &pulled).await;
    client.get_manifest("signed", &pulled.digest()).await.expect(401);
    client.push_image("signed", "v2", &unpulled).await;
    client.head(&format!("/v2/signed/manifests/{}", unpulled.digest())).await.expect(200);
    let key = pull_with_a_key(client).await;

    server.kill();
    let replies = pull(client, "app", &pulled.digest(), &pulled).await;
    assert!(
        replies.iter().all(|it| is_stale(it) && it.header("cache-control") == "private, no-store")
    );
    let mut refused = vec![unpulled.digest(), deleted.digest(), "deleted".into(), "unknown".into()];
    if has_stale_tags {
        assert!(pull(client, "app", "pulled", &pulled).await.iter().all(is_stale));
    } else {
        refused.push("pulled".to_owned());
    }
    let refusals = refused.iter().map(|it| async move { client.get_manifest("app", it).await });
    let (refusals, undecided, ()) = tokio::join!(
        join_all(refusals),
        client.get_manifest("signed", &unpulled.digest()).into_future(),
        only_logins_that_can_be_decided_succeed(client, &key)
    );
    for reply in refusals.into_iter().chain([undecided]) {
        reply.expect_error(503, "UNAVAILABLE");
    }
    client.get_blob("app", &large_digest).await.expect_error(503, "UNAVAILABLE");
    let unsigned = client.get_manifest("signed", &pulled.digest()).await;
    assert!([401, 503].contains(&unsigned.status.as_u16()), "{unsigned:?}");

    server.restart().await;
    wait::until("responses are current again", async || {
        let reply = client.get_manifest("app", &pulled.digest()).await;
        reply.status == 200 && !is_stale(&reply)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn a_cluster_serves_recent_content_by_digest() {
    let (mut server, endpoints) = database().await;
    let builder = Cluster::builder().sized(1, 3).shared(&endpoints);
    let builder = with_policy().into_iter().fold(builder, |all, (key, value)| all.set(key, value));
    let mut cluster = OUTAGE.into_iter().fold(builder, Builder::tolerate_errors).prepare();
    for number in 0..3 {
        let node = cluster.node(number);
        node.set("/storage/blobCache", json!({"directory": node.directory().join("cache")}));
    }
    cluster.start().await;
    cluster.all_nodes_up().await;
    recent_content_is_served(&cluster.gateways()[0].client(), &mut server, false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn one_process_serves_recent_tags_if_they_may_be_stale() {
    let (mut server, endpoints) = database().await;
    let builder = Sandbox::builder().shared(&endpoints);
    let builder = with_policy().into_iter().fold(builder, |all, (key, value)| all.set(key, value));
    let mut registry =
        builder.set("/storage/metadataCache", json!({"staleTags": true})).start().await;
    OUTAGE.iter().for_each(|error| registry.tolerate_errors(error));
    recent_content_is_served(&registry.client(), &mut server, true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn the_last_known_projects_decide_about_pulls() {
    let (mut server, endpoints) = database().await;
    let team = json!({"name": "team", "members": [{"user": "alice", "role": "owner"}]});
    let builder = Cluster::builder()
        .sized(1, 1)
        .shared(&endpoints)
        .set("/http/auth", json!({"htpasswd": {"path": PASSWORDS}}))
        .set("/http/accessControl/adminPolicy", json!({"users": ["root"], "actions": ["update"]}))
        .set("/projects", json!({"enable": true, "static": [team]}));
    let mut cluster = OUTAGE.into_iter().fold(builder, Builder::tolerate_errors).start().await;
    let client = cluster.gateways()[0].client();
    let robot = json!({"name": "ci", "scopes": [{"actions": ["read", "create"]}]});
    let create = client.post("/zot/api/v1/projects/team/robots").basic("alice", "secret");
    let made = create.header("content-type", "application/json").body(robot.to_string()).await;
    let secret = made.expect(201).json()["secret"].as_str().unwrap().to_owned();
    let (login, digest) = ("robot+team+ci", digest_of(PRIVATE));
    let upload = format!("/v2/team/app/blobs/uploads/?digest={digest}");
    client.post(&upload).basic(login, &secret).body(PRIVATE).await.expect(201);
    client.get_blob("team/app", &digest).basic(login, &secret).await.expect(200);

    server.kill();
    // This push outlasts the time for which the snapshot counts as current.
    client.post(&upload).basic(login, &secret).body(PRIVATE).await.expect(503);
    assert!(is_stale(
        &client.get_blob("team/app", &digest).basic(login, &secret).await.expect(200)
    ));
    client.get_blob("team/app", &digest).basic("bob", "secret").await.expect(403);

    server.restart().await;
    let push = async || client.post(&upload).basic(login, &secret).body(PRIVATE).await.status;
    wait::until("pushes work again", async || push().await == 201).await;
    cluster.terminate().await;
    let lowered = cluster.nodes()[0].run("downgrade", &[]);
    assert!(lowered.stdout.contains("has format 2"), "{lowered:?}");
}
