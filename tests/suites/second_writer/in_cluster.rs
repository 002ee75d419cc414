//! One node of a cluster has another file than the rest.

use serde_json::{Value, json};
use zot_services::{S3, wait};
use zot_tests::{
    Client, Cluster, Image,
    cluster::{BUCKET, Builder, Services},
};

use super::{
    OTHER_DATABASE, assert_pulls, assert_verify_fails_with, copy_of, image, with_postgres,
};
use crate::doctor::{self, assert_finds};

/// The node whose file is changed first.
const CHANGED: usize = 2;

fn with_administrator() -> Builder {
    doctor::settings().into_iter().fold(Cluster::builder(), |all, (path, it)| all.set(path, it))
}

/// Enough repositories for every node to own some.
fn repositories(route: &str) -> impl Iterator<Item = String> {
    (0..12).map(move |number| format!("{route}/app-{number}"))
}

async fn restart_with(cluster: &mut Cluster, node: usize, settings: &[(&str, Value)]) {
    let node = cluster.node(node);
    if node.is_running() {
        assert!(node.terminate().await.success());
    }
    settings.iter().for_each(|(path, value)| node.set(path, value.clone()));
    node.spawn();
}

async fn assert_ends_with(cluster: &mut Cluster, error: &str) {
    let node = cluster.node(CHANGED);
    wait::until(error, async || node.has_ended()).await;
    assert!(node.logs().text().contains(error), "{error}: {}", node.logs());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn a_node_on_a_copy_of_the_database_or_of_both_stores_stays_out() {
    let (server, endpoints) = with_postgres().await;
    let copied_bucket = "is a copy of the cluster's bucket";
    let builder = Cluster::builder().shared(&endpoints).sized(1, 3);
    let mut cluster =
        builder.tolerate_errors(OTHER_DATABASE).tolerate_errors(copied_bucket).start().await;
    // The node may adopt images into the first copy before it notices the others.
    let (old, empty, other_s3) = tokio::join!(copy_of(&server), copy_of(&server), S3::start());
    other_s3.create_bucket(BUCKET);
    let client = cluster.gateway(0).client().patient();
    for repository in repositories("team") {
        client.push_image(&repository, "v1", &image(1)).await;
    }

    let (url, bucket) = ("/storage/cacheDriver/url", "/storage/storageDriver/regionendpoint");
    restart_with(&mut cluster, CHANGED, &[(url, old.url("postgres").into())]).await;
    assert_ends_with(&mut cluster, OTHER_DATABASE).await;
    assert_verify_fails_with(|| cluster.nodes()[CHANGED].run("verify", &[]), OTHER_DATABASE).await;
    // Now its stores fit each other, have the right names, and nobody else uses them.
    let copies = [(url, empty.url("postgres").into()), (bucket, other_s3.endpoint().into())];
    restart_with(&mut cluster, CHANGED, &copies).await;
    assert_ends_with(&mut cluster, copied_bucket).await;

    let right = [(url, server.url("postgres").into()), (bucket, endpoints.s3.clone().into())];
    restart_with(&mut cluster, CHANGED, &right).await;
    cluster.all_nodes_up().await;
    for repository in repositories("team") {
        assert_pulls(&client, &repository, "v1", &image(1)).await;
    }
}

/// Whether every attempt to start an upload below `/team` gets this status.
async fn uploads_get(client: &Client, status: u16) -> bool {
    for repository in repositories("team") {
        if client.post(&format!("/v2/{repository}/blobs/uploads/")).await.status.as_u16() != status
        {
            return false;
        }
    }
    true
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn a_new_route_accepts_no_push_until_all_nodes_have_it() {
    let (_server, endpoints) = with_postgres().await;
    let builder = with_administrator().shared(&endpoints).sized(1, 3);
    let mut cluster = builder.tolerate_errors("storage.subPaths").start().await;
    let client = cluster.gateway(0).client();
    client.clone().patient().push_image("team/old", "v1", &image(1)).await;
    let mut store = endpoints.store();
    store["rootDirectory"] = json!(cluster.directory().join("team"));
    let route = [("/storage/subPaths", json!({"/team": store}))];

    restart_with(&mut cluster, CHANGED, &route).await;
    cluster.all_nodes_up().await;
    wait::until("no node accepts a push", async || uploads_get(&client, 503).await).await;
    // The other nodes may refuse pushes before this one has logged anything.
    for warning in ["hides repositories of the default store, such as team/old", "get 503"] {
        wait::until_logged(warning, || cluster.nodes()[CHANGED].logs()).await;
    }
    assert_finds(client.base(), "problem routes", "another store for `/team`").await;
    let patient = client.clone().patient();
    for repository in repositories("other") {
        patient.push_image(&repository, "v1", &image(2)).await;
    }

    for node in 0..CHANGED {
        restart_with(&mut cluster, node, &route).await;
        cluster.all_nodes_up().await;
    }
    wait::until("all nodes accept pushes", async || uploads_get(&client, 202).await).await;
    for repository in repositories("team") {
        patient.push_image(&repository, "v1", &image(3)).await;
        assert_pulls(&patient, &repository, "v1", &image(3)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn a_node_that_starts_first_with_an_old_database_or_its_own_route_accepts_no_push() {
    let (server, endpoints) = with_postgres().await;
    let builder = with_administrator().set("/http/auth/apikey", true);
    let mut cluster = builder.shared(&endpoints).sized(1, 3).start().await;
    let client = cluster.gateway(0).client();
    client.patient().push_image("other/app", "v1", &image(1)).await;
    cluster.all_nodes_up().await;
    assert!(cluster.gateway(0).terminate().await.success());
    // The last node has no quorum to record its shutdown, so it stays an owner and gets operations.
    for node in [0, 1, CHANGED] {
        assert!(cluster.node(node).terminate().await.success());
    }
    let old = copy_of(&server).await;
    let mut store = endpoints.store();
    store["rootDirectory"] = json!(cluster.directory().join("team"));

    cluster.gateway(0).spawn();
    for (path, wrong, right) in [
        ("/storage/cacheDriver/url", json!(old.url("postgres")), json!(server.url("postgres"))),
        ("/storage/subPaths", json!({"/team": store}), json!({})),
    ] {
        restart_with(&mut cluster, CHANGED, &[(path, wrong)]).await;
        wait::until("the node serves pulls", async || {
            let pulled = client.get_manifest("other/app", "v1").try_send().await;
            pulled.is_ok_and(|reply| reply.status == 200)
        })
        .await;
        let (upload, key, collection) = tokio::join!(
            client.post("/v2/team/app/blobs/uploads/"),
            client.post("/zot/auth/apikey").basic("root", "secret").body("{}"),
            client.post("/zot/api/v1/admin/gc/run").basic("root", "secret"),
        );
        upload.expect(503);
        key.expect(503);
        assert!(collection.text().contains("has seen no quorum"), "{}", collection.text());
        assert_finds(client.base(), "problem quorum", "1 of its 3 nodes").await;
        assert!(cluster.node(CHANGED).terminate().await.success());
        cluster.node(CHANGED).set(path, right);
    }

    cluster.start().await;
    cluster.all_nodes_up().await;
    let patient = client.patient();
    patient.push_image("team/app", "v1", &image(2)).await;
    assert_pulls(&patient, "team/app", "v1", &image(2)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn an_old_file_deletes_and_overwrites_nothing_that_another_node_protects() {
    let keeping = |count: u32| {
        let policy =
            json!({"repositories": ["ci/**"], "keepTags": [{"mostRecentlyPushedCount": count}]});
        json!({"policies": [policy], "holdFor": "0s"})
    };
    let builder =
        with_administrator().shared(&Services::shared_with_postgresql().await).sized(1, 2);
    let builder = builder.set("/storage/gcInterval", "1s").set("/storage/retention", keeping(1));
    let mut cluster = builder.prepare();
    cluster.node(1).set("/storage/retention", keeping(100));
    cluster.node(1).set("/storage/immutableTags", json!([{"tags": ["v*"]}]));
    cluster.start().await;
    cluster.all_nodes_up().await;

    let client = cluster.gateway(0).client().patient();
    let [first, second] = [1, 2].map(Image::small);
    for repository in repositories("ci") {
        client.push_image(&repository, "build", &first).await;
        client.put_manifest(&repository, "v1", &first.manifest).await.expect(201);
        client.push_image(&repository, "latest", &second).await;
        client.put_manifest(&repository, "v1", &second.manifest).await.expect_error(403, "DENIED");
    }
    for warning in ["`storage.immutableTags` is not the same here", "garbage collection skips the"]
    {
        wait::until_logged(warning, || cluster.nodes()[0].logs()).await;
    }
    for section in ["storage.retention", "storage.immutableTags"] {
        assert_finds(client.base(), "problem different-config", section).await;
    }
    // The gateway has the old file too, and its commands open the stores themselves.
    let gateway = &cluster.gateways()[0];
    let plan = gateway.run("retention plan", &["--json"]);
    assert!(plan.stdout.contains("has other retention settings"), "{plan:?}");
    assert_eq!(gateway.run("gc run", &[]).code, Some(0));
    for repository in repositories("ci") {
        assert_eq!(client.tags(&repository).await, ["build", "latest", "v1"], "{repository}");
    }
}
