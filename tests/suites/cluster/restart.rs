//! The whole cluster ends, in order or by force, and restarts from its disks.

use zot_services::port;
use zot_tests::{Client, Cluster, Image, wait};

use crate::start::{repositories, shared_with_dynamodb, until_ready};

async fn everything_is_there_after_a_restart(mut cluster: Cluster) {
    for killed in [true, false] {
        let client = cluster.gateway(0).client().patient();
        for (seed, repository) in (0..).zip(repositories()) {
            client.push_image(&repository, &format!("killed-{killed}"), &Image::small(seed)).await;
        }
        if killed {
            cluster.kill9();
        } else {
            cluster.terminate().await;
        }
        cluster.start().await;
        let client = cluster.gateway(1).client();
        for (seed, repository) in (0..).zip(repositories()) {
            let found = client
                .retry(|client| client.get_manifest(&repository, &format!("killed-{killed}")))
                .await
                .reply
                .expect(200);
            assert!(found.body == Image::small(seed).manifest.bytes);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn a_cluster_with_shared_storage_starts_again() {
    let builder = shared_with_dynamodb().await;
    everything_is_there_after_a_restart(builder.start().await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_of_disks_starts_again() {
    everything_is_there_after_a_restart(Cluster::builder().start().await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_not_ready_again_before_it_reaches_the_others() {
    let (mut cluster, port) = (Cluster::builder().prepare(), port::free());
    cluster.node(0).set("/extensions/metrics/prometheus/listen", format!("127.0.0.1:{port}"));
    cluster.start().await;
    // The status is the leader's, and a follower learns of a view later.
    let (view, metrics) = (cluster.all_nodes_up().await.view, format!("http://127.0.0.1:{port}"));
    wait::until("the node has this view", async || {
        let metrics = Client::new(&metrics).get("/metrics").await.text();
        let known = metrics.lines().find_map(|line| line.strip_prefix("zot_cluster_view "));
        known.is_some_and(|known| known.parse::<u64>().unwrap() >= view)
    })
    .await;
    cluster.kill9();
    cluster.node(0).spawn();
    let status =
        cluster.status_in_which("the node answers alone", |status| status.leader.is_none()).await;
    assert!(status.up().contains(&"node-0"), "its disk says that it is up");
    let refusal = cluster.refuses("status", &["--ready"]).await;
    assert!(refusal.contains("node-0 has no contact with a leader"), "{refusal}");

    cluster.node(1).spawn();
    until_ready(&cluster, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_orderly_shutdown_is_not_logged_as_a_failure() {
    let mut cluster = Cluster::builder().start().await;
    let leader =
        cluster.status_in_which("there is a leader", |it| it.leader.is_some()).await.leader;
    let number = cluster.nodes().iter().position(|node| Some(node.name()) == leader.as_deref());
    let follower = (number.unwrap() + 1) % cluster.nodes().len();
    cluster.all_nodes_up().await;
    // It can announce its shutdown only once it knows the leader.
    until_ready(&cluster, follower).await;
    assert!(cluster.node(follower).terminate().await.success());
    let message = format!("node-{follower} is shutting down");
    wait::until("the leader logs the shutdown", async || cluster.logs().contains(&message)).await;
}
