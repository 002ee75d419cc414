//! Production is one all-in-one process.

use serde_json::{Value, json};
use zot_services::{DynamoDb, Postgres, Redis, wait, wrong_clock};
use zot_tests::{
    Sandbox,
    sandbox::{Builder, OUTAGE, Signal},
};

use super::{
    OTHER_DATABASE, assert_fails_with, assert_pulls, assert_verify_fails_with, copy_of, heartbeats,
    image, with_postgres,
};
use crate::doctor::{self, assert_finds};

/// Prepares a registry that removes garbage and abandoned uploads as soon as it can.
fn eager(storage: &Value) -> Builder {
    let builder = Sandbox::builder()
        .in_services()
        .set("/storage/gc", true)
        .set("/storage/gcDelay", "10s")
        .set("/storage/gcInterval", "1s")
        .set("/storage/uploadExpiry", "3s")
        .set("/extensions/metrics", json!({"enable": true}));
    let keys = ["storageDriver", "cacheDriver", "remoteCache"];
    keys.iter().fold(builder, |all, key| all.set(&format!("/storage/{key}"), storage[key].clone()))
}

fn with_administrator(builder: Builder) -> Builder {
    doctor::settings().into_iter().fold(builder, |all, (path, value)| all.set(path, value))
}

/// Starts a staging registry with production's file, in which only the database server is another.
/// Returns its log.
async fn assert_staging_stays_out(
    production: &Sandbox,
    storage: &Value,
    server: (&str, String),
) -> String {
    let staging = eager(storage).set(&format!("/storage/cacheDriver/{}", server.0), server.1);
    let mut staging = staging.tolerate_errors(OTHER_DATABASE).prepare();
    let named = format!("{OTHER_DATABASE}: process {} on host", production.pid());
    assert_verify_fails_with(|| staging.run("verify"), &named).await;
    staging.spawn();
    assert!(!staging.ended().await.success());
    assert!(staging.logs().text().contains(&named), "{}", staging.logs());
    assert_pulls(&production.client(), "app", "v1", &image(1)).await;
    assert_eq!(production.run("gc run").code, Some(0));
    staging.logs().to_string()
}

/// The beginning of a PostgreSQL server's description.
fn connected_to(server: &Postgres) -> String {
    format!("connected to PostgreSQL at 127.0.0.1:{}, system identifier", server.port())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn production_says_that_staging_has_used_its_bucket_while_it_was_stopped() {
    const USED: &str = "another database has used this bucket";
    let (server, endpoints) = with_postgres().await;
    let storage = endpoints.store();
    let mut production = with_administrator(eager(&storage)).start().await;
    production.restart().await;
    assert!(production.terminate().await.success());
    assert!(!production.logs().text().contains(USED), "{}", production.logs());

    let copy = copy_of(&server).await;
    let staging = eager(&storage).set("/storage/cacheDriver/url", copy.url("postgres"));
    let mut staging = staging.start().await;
    let named = format!("{USED}: process {} on host", staging.pid());
    assert!(staging.terminate().await.success());
    production.restart().await;
    for text in [named, connected_to(&copy), format!("This process is {}", connected_to(&server))] {
        wait::until_logged(&text, || production.logs()).await;
    }
    assert_finds(&production.url(), "warning foreign-start", &connected_to(&copy)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn staging_on_a_dump_of_postgresql_and_the_same_bucket_does_not_start() {
    let (server, endpoints) = with_postgres().await;
    let storage = endpoints.store();
    let production = eager(&storage).start().await;
    let copy = copy_of(&server).await;
    production.client().push_image("app", "v1", &image(1)).await;
    for _ in 0..2 {
        let before = heartbeats(&server, &storage);
        wait::until("another heartbeat", async || heartbeats(&server, &storage) != before).await;
    }
    let copied = heartbeats(&copy, &storage);
    let log = assert_staging_stays_out(&production, &storage, ("url", copy.url("postgres"))).await;
    assert_eq!(heartbeats(&copy, &storage), copied);
    // To this process, a replica of the bucket or a switchover of the database looks the same.
    for advice in [
        format!("which is {}", connected_to(&server)),
        format!("This process is {}", connected_to(&copy)),
        "exclude `_zot/writers/` from the replication".to_owned(),
    ] {
        assert!(log.contains(&advice), "{advice}: {log}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn staging_on_an_empty_dynamodb_or_redis_and_the_same_bucket_does_not_start() {
    let (_, mut endpoints) = with_postgres().await;
    endpoints.postgresql = None;
    let (dynamodb, redis) = tokio::join!(DynamoDb::start_in_memory(), Redis::start());
    let mut in_redis = endpoints.store();
    in_redis["cacheDriver"] =
        json!({"name": "redis", "url": endpoints.redis, "keyprefix": "second-writer"});
    let cases =
        [(endpoints.store(), ("endpoint", dynamodb.endpoint())), (in_redis, ("url", redis.url()))];
    for (storage, server) in cases {
        let production = eager(&storage).start().await;
        production.client().push_image("app", "v1", &image(1)).await;
        assert_staging_stays_out(&production, &storage, server).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn rebuild_and_pair_from_a_laptop_name_the_running_registry_and_change_nothing() {
    let (_server, endpoints) = with_postgres().await;
    let storage = endpoints.store();
    let mut production = eager(&storage).start().await;
    production.client().push_image("app", "v1", &image(1)).await;
    let named = format!("a registry is running on this store: process {} on", production.pid());
    let mut laptop = eager(&storage).prepare();
    assert_fails_with(&laptop.run("rebuild"), &named);
    // With a copy of the bucket, `pair` would take production's database.
    laptop.set("/storage/storageDriver/rootdirectory", "/second-writer-copy");
    let advice = "needs its own bucket and its own database";
    assert_verify_fails_with(|| laptop.run("verify"), advice).await;
    assert_fails_with(&laptop.run("pair"), &named);
    assert_pulls(&production.client(), "app", "v1", &image(1)).await;

    production.restart().await;
    assert!(production.terminate().await.success());
    laptop.set("/storage/storageDriver", storage["storageDriver"].clone());
    assert_eq!(laptop.run("rebuild").code, Some(0));
    production.restart().await;
    assert_pulls(&production.client(), "app", "v1", &image(1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs libfaketime, S3, DynamoDB, PostgreSQL and Redis"]
async fn a_clock_that_is_hours_ahead_does_not_make_a_running_registry_look_stopped() {
    let (server, endpoints) = with_postgres().await;
    let storage = endpoints.store();
    let production = eager(&storage).start().await;
    let copy = copy_of(&server).await;
    production.client().push_image("app", "v1", &image(1)).await;
    let ahead = || {
        let variables = wrong_clock::variables("+2h");
        variables.iter().fold(eager(&storage), |all, (name, value)| all.environment(name, value))
    };
    let named = format!("process {} on host", production.pid());
    let laptop = ahead().prepare();
    let staging = ahead().set("/storage/cacheDriver/url", copy.url("postgres"));
    let mut staging = staging.tolerate_errors(OTHER_DATABASE).prepare();
    staging.spawn();
    assert_fails_with(&laptop.run("rebuild"), &named);
    assert!(!staging.ended().await.success());
    assert!(staging.logs().text().contains(&named), "{}", staging.logs());
    assert_verify_fails_with(|| staging.run("verify"), &named).await;
    assert_pulls(&production.client(), "app", "v1", &image(1)).await;
}

/// Whether the metric of a registry shows a second writer.
async fn alerts(registry: &Sandbox) -> bool {
    let metrics = registry.client().get("/metrics").await.expect(200).text();
    metrics.lines().any(|line| line.starts_with("zot_store_second_writer{") && line.ends_with(" 1"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn staging_that_started_while_production_was_frozen_deletes_nothing_once_both_run() {
    let (server, endpoints) = with_postgres().await;
    let storage = endpoints.store();
    let production = with_administrator(eager(&storage));
    let mut production = production.tolerate_errors("another registry").start().await;
    production.client().push_image("app", "v1", &image(1)).await;
    // Calls to the stores that the freeze interrupts time out, and fail their jobs.
    OUTAGE.iter().for_each(|error| production.tolerate_errors(error));
    production.signal(Signal::STOP);
    let copy = copy_of(&server).await;
    let staging = eager(&storage).set("/storage/cacheDriver/url", copy.url("postgres"));
    let mut staging = staging.tolerate_errors("another registry").start().await;
    staging.client().push_image("staging", "v1", &image(2)).await;
    // Both wait until production counts as stopped. The stop writes the image layout.
    assert_eq!(staging.run("gc run").code, Some(0));
    assert!(staging.terminate().await.success());
    staging.restart().await;
    assert_eq!(staging.run("gc run").code, Some(0));

    production.signal(Signal::CONT);
    wait::until("both alert", async || alerts(&production).await && alerts(&staging).await).await;
    wait::until_logged(OTHER_DATABASE, || production.logs()).await;
    assert_finds(&production.url(), "problem second-writer", &connected_to(&copy)).await;
    production.client().push_image("app", "v2", &image(3)).await;
    staging.client().delete(&format!("/v2/app/manifests/{}", image(1).digest())).await.expect(202);
    for registry in [&production, &staging] {
        assert_fails_with(&registry.run("gc run"), OTHER_DATABASE);
    }

    staging.kill9();
    wait::until("production resumes", async || !alerts(&production).await).await;
    assert_eq!(production.run("gc run").code, Some(0));
    // Only an image layout tells production of the layer that staging pushed.
    let kept = "image layouts need objects that the metadata does not know";
    wait::until(kept, async || production.logs().text().contains(kept)).await;
    production.restart().await;
    for (repository, tag, seed) in [("app", "v1", 1), ("app", "v2", 3), ("staging", "v1", 2)] {
        assert_pulls(&production.client(), repository, tag, &image(seed)).await;
    }
}
