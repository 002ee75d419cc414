//! A backlog at the database is no reason for a failover.

use std::time::Duration;

use futures::future::join_all;
use zot_services::proxy::Fault;
use zot_tests::{Cluster, wait};

use super::{flood::TenantClient, slow_registry::distant_database};

/// With one connection for each node, the last of them waits far longer than a failover takes.
const REQUESTS: usize = 120;
const LATENCY: Duration = Duration::from_millis(50);

#[tokio::test]
#[ignore = "needs PostgreSQL and S3"]
async fn a_backlog_changes_neither_the_members_nor_the_leader() {
    let (servers, proxy, _) = distant_database().await;
    let builder = Cluster::builder().shared(&servers).sized(1, 3);
    let cluster = builder.set("/storage/cacheDriver/pool_size", 1).start().await;
    let crawler = TenantClient::anonymous(&cluster.gateways()[0].client(), 1);
    proxy.set(Fault::Latency(LATENCY));
    // A machine that stands still does cause failovers.
    wait::until("a backlog is served without a failover", async || {
        let before = cluster.all_nodes_up().await;
        let served = join_all((0..REQUESTS).map(|_| crawler.crawl())).await;
        let after = cluster.all_nodes_up().await;
        !served.contains(&false) && (after.view, after.leader) == (before.view, before.leader)
    })
    .await;
}
