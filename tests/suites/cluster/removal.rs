//! Nodes that are removed from a cluster: the content that is lost with them, and how they return.

use zot_services::port;
use zot_tests::{Client, Cluster, Image, cluster::Services, wait};

use crate::start::{repositories, shared};

async fn push_to_all(client: &Client) {
    for repository in repositories() {
        client.patient().push_image(&repository, "v1", &Image::small(1)).await;
    }
}

async fn all_are_served(cluster: &mut Cluster) {
    for number in 0..cluster.gateways().len() {
        let client = cluster.gateway(number).client();
        for repository in repositories() {
            let found = client
                .retry(|client| client.get_manifest(&repository, "v1"))
                .await
                .reply
                .expect(200);
            assert!(found.body == Image::small(1).manifest.bytes);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn a_node_that_was_removed_is_a_new_member_when_it_starts_again() {
    let builder = shared().await;
    let builder = builder.tolerate_errors("was removed from its cluster before it started");
    let (mut cluster, port) = (builder.prepare(), port::free());
    cluster.node(1).set("/extensions/metrics/prometheus/listen", format!("127.0.0.1:{port}"));
    cluster.start().await;
    cluster.all_nodes_up().await;
    push_to_all(&cluster.gateway(0).client()).await;
    for runs_when_removed in [true, false] {
        if !runs_when_removed {
            assert!(cluster.node(1).terminate().await.success());
        }
        cluster.remove("node-1").await;
        cluster
            .status_in_which("two nodes are left", |status| status.up() == ["node-0", "node-2"])
            .await;
        if runs_when_removed {
            // A supervisor has no reason to restart it.
            wait::until("it knows that it was removed", async || {
                cluster.node(1).logs().text().contains("was removed from its cluster")
            })
            .await;
            // It forgets the cluster's view after it has logged that.
            wait::until("it is not ready", async || !cluster.is_ready(1).await).await;
            assert!(cluster.node(1).is_running());
            let metrics = Client::new(&format!("http://127.0.0.1:{port}"))
                .get("/metrics")
                .await
                .expect(200)
                .text();
            assert!(
                !metrics.contains("\nzot_cluster_has_leader "),
                "it would raise an alarm: {metrics}"
            );
            all_are_served(&mut cluster).await;
            assert!(cluster.node(1).terminate().await.success());
        }
        cluster.node(1).spawn();
        let has_joined = async || {
            // If the leader takes more than a second to answer, the node learns of its removal
            // later, and ends. A supervisor starts it again.
            if cluster.node(1).has_ended() {
                cluster.node(1).spawn();
            }
            cluster.status().await.is_some_and(|status| status.up().len() == 3)
                && cluster.is_ready(1).await
        };
        wait::until("the node is a member again", has_joined).await;
        all_are_served(&mut cluster).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_a_disk_of_its_own_is_removed_only_if_its_repositories_may_be_lost() {
    let mut cluster = Cluster::builder().start().await;
    push_to_all(&cluster.gateway(0).client()).await;
    for act in ["drain", "remove"] {
        let said = cluster.refuses(act, &["node-1"]).await;
        assert!(said.contains("only the disk of `node-1` has its repositories"), "{said}");
    }
    cluster.all_nodes_up().await;
    all_are_served(&mut cluster).await;
    cluster.run_command("remove", &["node-1", "--lose-repositories"]).await;
    cluster
        .status_in_which("two nodes are left", |status| status.up() == ["node-0", "node-2"])
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn gateways_go_over_to_a_cluster_that_was_formed_anew() {
    let builder = shared().await;
    let mut cluster = builder.start().await;
    push_to_all(&cluster.gateway(0).client()).await;
    // The new cluster's first views have numbers that the old cluster has already passed.
    for act in ["drain", "undrain", "drain", "undrain", "drain", "undrain"] {
        cluster.run_command(act, &["node-0"]).await;
    }
    for number in 0..3 {
        cluster.node(number).kill9();
        std::fs::remove_dir_all(cluster.node(number).directory().join("cluster"))
            .expect("the node's part of the cluster");
    }
    for number in 0..3 {
        cluster.node(number).spawn();
    }
    cluster.all_nodes_up().await;
    for number in 0..cluster.gateways().len() {
        let went_over = async || {
            cluster
                .gateway(number)
                .logs()
                .text()
                .contains("most of the configured nodes belong to cluster")
        };
        wait::until("the gateway goes over", went_over).await;
    }
    all_are_served(&mut cluster).await;
}

/// It has servers of its own, because the test reads all notes about members in Redis.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn the_only_node_that_the_files_name_returns_to_its_cluster_without_its_disk() {
    let services = Services::start().await;
    let mut cluster = Cluster::builder().sized(1, 1).shared(&services.endpoints()).start().await;
    cluster.add_node();
    let last = cluster.add_node();
    cluster.all_nodes_up().await;
    let address = cluster.node(last).address().to_string();
    let search = "for _, key in ipairs(redis.call('KEYS', '*members*')) do if string.find(redis.call('GET', key), ARGV[1], 1, true) then \
                  return 'noted' end end return 'absent'";
    let is_noted = async || {
        services.redis.lock().await.query(&["EVAL", search, "0", &address]).contains("noted")
    };
    wait::until("the gateway has noted all members", is_noted).await;
    cluster.node(0).kill9();
    std::fs::remove_dir_all(cluster.node(0).directory().join("cluster"))
        .expect("the node's part of the cluster");
    cluster.node(0).spawn();
    let log = || cluster.nodes()[0].logs();
    wait::until("the node is a member again", async || {
        log().with_message("this node is a member of its cluster").len() == 2
    })
    .await;
    assert_eq!(log().text().matches("forming a cluster").count(), 1, "it forms no second one");
    cluster.all_nodes_up().await;
}
