//! A node whose configuration leads to another bucket, to other tables or to its own disk: it stays
//! outside, says which setting is wrong, and no image is lost.

use std::fs;

use serde_json::{Value, json};
use zot_services::DynamoDb;
use zot_tests::{Client, Cluster, Image, cluster::Services, wait};

use crate::start::{REPOSITORIES, repositories, shared_with_dynamodb};

/// The node whose configuration is changed.
const CHANGED: usize = 2;

/// A change of some settings, and a text of the error that it causes.
struct Mistake {
    changes: Vec<(&'static str, Value)>,
    error: &'static str,
}

/// The settings of `storage` that a node has when its cluster starts.
fn storage(cluster: &mut Cluster) -> Value {
    let config = fs::read(cluster.node(CHANGED).config_file()).unwrap();
    serde_json::from_slice::<Value>(&config).unwrap()["storage"].clone()
}

/// The tables of a database under other names.
fn renamed(database: &Value) -> Value {
    let mut database = database.clone();
    for (_, name) in
        database.as_object_mut().unwrap().iter_mut().filter(|(key, _)| key.ends_with("Tablename"))
    {
        *name = format!("other-{}", name.as_str().unwrap()).into();
    }
    database
}

/// Pushes an image to every repository, which needs all nodes that gateways ask.
async fn push(client: &Client, round: usize) {
    for (seed, repository) in (0..).zip(repositories()) {
        client
            .push_image(&repository, &format!("v{round}"), &Image::small(seed + round as u64 * 100))
            .await;
    }
}

async fn refuses(cluster: &mut Cluster, mistake: &Mistake) {
    let node = cluster.node(CHANGED);
    assert!(node.terminate().await.success());
    let before = node.logs().text().len();
    mistake.changes.iter().for_each(|(setting, value)| node.set(setting, value.clone()));
    node.spawn();
    wait::until(mistake.error, async || node.has_ended()).await;
    let logged = node.logs().text()[before..].to_owned();
    assert!(logged.contains(mistake.error), "{}: {logged}", mistake.error);
    let verified = node.run("verify", &[]);
    let setting = mistake.error.split(": ").next().unwrap_or_default();
    assert!(
        verified.code == Some(1) && (verified.stdout.clone() + &verified.stderr).contains(setting),
        "{setting}: {verified:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn a_node_with_another_store_acknowledges_nothing_and_says_which_setting_is_wrong() {
    let builder = shared_with_dynamodb().await;
    let mut cluster = builder.sized(1, 3).tolerate_errors("storage").start().await;
    Services::shared().await.s3.lock().await.create_bucket("elsewhere");
    let client = cluster.gateway(0).client().patient();
    push(&client, 0).await;
    let right = storage(&mut cluster);
    let (bucket, tables) = (
        ("/storage/storageDriver/bucket", json!("elsewhere")),
        ("/storage/cacheDriver", renamed(&right["cacheDriver"])),
    );
    // All names are right there, and the tables empty.
    let other_database = DynamoDb::start_in_memory().await;
    let mistakes = [
        Mistake { changes: vec![bucket.clone()], error: "storage.storageDriver.bucket" },
        Mistake { changes: vec![tables.clone()], error: "storage.cacheDriver.cacheTablename" },
        Mistake {
            changes: vec![("/storage/storageDriver/rootdirectory", "/elsewhere".into())],
            error: "storage.storageDriver.rootdirectory",
        },
        Mistake {
            changes: ["storageDriver", "cacheDriver", "remoteCache"]
                .map(|key| (["/storage/", key].concat().leak() as &str, Value::Null))
                .into(),
            error: "storage.storageDriver: is not in use",
        },
        Mistake {
            changes: vec![("/storage/cacheDriver/endpoint", other_database.endpoint().into())],
            error: "storage.cacheDriver: points to an empty database",
        },
        // A store of its own: nothing in it is wrong.
        Mistake { changes: vec![bucket, tables], error: "on this node and" },
    ];
    for (round, mistake) in (1..).zip(&mistakes) {
        refuses(&mut cluster, mistake).await;
        push(&client, round).await;
        cluster.node(CHANGED).set("/storage", right.clone());
        cluster.node(CHANGED).spawn();
        cluster.all_nodes_up().await;
    }

    // Without the memory of its cluster, a node learns it from the others.
    let node = cluster.node(CHANGED);
    assert!(node.terminate().await.success());
    fs::remove_dir_all(node.directory().join("cluster")).unwrap();
    mistakes[5].changes.iter().for_each(|(setting, value)| node.set(setting, value.clone()));
    node.spawn();
    wait::until("the node waits", async || {
        node.logs().text().contains("waiting for a correct configuration: `storage.")
    })
    .await;
    // The status leaves out a node that responds late.
    wait::until("the status names the node", async || {
        cluster.shows("status").await.contains("node-2 is outside the cluster: `storage.")
    })
    .await;
    push(&client, 7).await;
    let node = cluster.node(CHANGED);
    assert!(node.terminate().await.success());
    node.set("/storage", right);
    node.spawn();
    cluster.all_nodes_up().await;
    for (seed, repository) in (0..REPOSITORIES as u64).zip(repositories()) {
        for round in 0..=7 {
            let found = client.get_manifest(&repository, &format!("v{round}")).await.expect(200);
            assert!(
                found.body == Image::small(seed + round * 100).manifest.bytes,
                "{repository}:v{round}"
            );
        }
    }
}
