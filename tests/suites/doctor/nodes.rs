//! The nodes of a cluster restart, get different files, hang, and lose their gateway or Redis.

use std::fs;

use serde_json::{Value, json};
use zot_services::Redis;
use zot_tests::{Cluster, sandbox::Signal};

use super::{assert_finds, diagnose, diagnosis, findings, has, is_healthy, settings, until};

/// Whether all nodes are examined, and none is changing.
fn is_settled(found: &Value) -> bool {
    let is_changing = |it: &Value| it["check"] == "node" || it["check"] == "quorum";
    is_healthy(found) && !findings(found).iter().any(is_changing)
}

/// A machine under load may be too slow for one diagnosis, which is then a problem for good reason.
#[track_caller]
fn assert_healthy_unless_slow(found: &Value) {
    let is_slow = has(found, "problem node", "does not respond")
        || has(found, "problem node", "timed out")
        || has(found, "problem unchecked", "")
        || has(found, "problem store", "no response");
    assert!(is_healthy(found) || is_slow, "{found:#}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_restart_is_no_problem_but_another_file_or_a_frozen_node_is() {
    let builder = settings().into_iter().fold(Cluster::builder(), |all, (at, it)| all.set(at, it));
    let mut cluster = builder.sized(1, 3).start().await;
    let url = cluster.gateways()[0].url();
    until("the cluster is healthy", || diagnose(&url), is_settled).await;
    for number in 0..3 {
        assert!(cluster.node(number).terminate().await.success());
        let is_named = |found: &Value| {
            assert_healthy_unless_slow(found);
            has(found, "warning node", &format!("`node-{number}` was shut down"))
        };
        until("the node is named", || diagnose(&url), is_named).await;
        cluster.node(number).spawn();
        let is_back = |found: &Value| {
            assert_healthy_unless_slow(found);
            is_settled(found)
        };
        until("the node is back", || diagnose(&url), is_back).await;
    }

    // With local storage, the nodes compare nothing themselves.
    let file = cluster.nodes()[1].config_file();
    let mut config: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    config["storage"]["immutableTags"] = json!([{"tags": ["v*"]}]);
    fs::write(&file, config.to_string()).unwrap();
    assert_finds(&url, "problem different-config", "on node-0, node-2").await;

    // It has announced a stop before, and then its start.
    cluster.nodes()[2].signal(Signal::STOP);
    assert_finds(&url, "problem node", "`node-2` could not be examined").await;
    cluster.gateway(0).kill9();
    let with_file = || diagnosis(&cluster.gateways()[0].run("doctor", &["--json"]));
    let has_both = |found: &Value| {
        has(found, "problem node", "node-2") && has(found, "problem different-config", "node-1")
    };
    until("the command needs no gateway", with_file, has_both).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Redis"]
async fn each_process_that_cannot_reach_redis_is_named() {
    let mut redis = Redis::start().await;
    let builder = settings().into_iter().fold(Cluster::builder(), |all, (at, it)| all.set(at, it));
    let cluster = builder.sized(1, 1).set("/cluster/redis/url", redis.url()).start().await;
    let url = cluster.gateways()[0].url();
    redis.kill();
    let names_both = |found: &Value| {
        has(found, "problem redis", "node-0") && has(found, "problem redis", "\"gateway ")
    };
    until("both processes are named", || diagnose(&url), names_both).await;
    redis.restart().await;
    until("Redis is back", || diagnose(&url), is_healthy).await;
}
