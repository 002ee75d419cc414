//! Starts clusters for tests, and prints measurements.

use std::{thread, time::Duration};

use zot_tests::{
    Client, Cluster, Reply,
    cluster::{Builder, Endpoints, Services},
    stall::missed_deadline,
    wait,
};

/// The number of repositories. It is large enough for every node to own some.
pub(crate) const REPOSITORIES: usize = 12;

/// The longest allowed standstill. After a longer one, other processes may consider a process dead,
/// and a client must send a long body again, which takes three seconds.
pub(crate) const STALL: Duration = Duration::from_secs(2);

/// Returns the names of these repositories.
pub(crate) fn repositories() -> Vec<String> {
    (0..REPOSITORIES).map(|number| format!("team-{number}/app")).collect()
}

/// Prepares a cluster with S3, PostgreSQL and Redis.
pub(crate) async fn shared() -> Builder {
    Cluster::builder().shared_with_redis(&Services::shared_with_postgresql().await)
}

/// Like [`shared`], with DynamoDB instead of PostgreSQL.
pub(crate) async fn shared_with_dynamodb() -> Builder {
    Cluster::builder().shared(&shared_endpoints().await)
}

/// Returns the URLs of the shared storage.
pub(crate) async fn shared_endpoints() -> Endpoints {
    Services::shared().await.endpoints()
}

/// Treats 503 as a missed deadline, because a stall makes healthy processes count as dead. Every
/// other status is left to the caller.
#[track_caller]
pub(crate) fn in_time(reply: Reply) -> Reply {
    if reply.status == 503 {
        missed_deadline(format!("the cluster is unavailable: {}", reply.text()));
    }
    reply
}

/// Like [`Client::start_upload`], but [`in_time`].
pub(crate) async fn start_upload(client: &Client, repository: &str) -> String {
    in_time(client.post(&format!("/v2/{repository}/blobs/uploads/")).await).expect(202).location()
}

/// Waits until a node is up and hears the leader. The cluster's status does not show that: it may
/// be from before the node restarted.
pub(crate) async fn until_ready(cluster: &Cluster, node: usize) {
    wait::until("the node is ready", async || cluster.is_ready(node).await).await;
}

/// Prints a measurement, also from a test that passes.
pub(crate) fn print_note(text: &str) {
    zot_tests::print_note(&format!("{}: {text}", this_test()));
}

/// Formats durations.
pub(crate) fn spread(mut times: Vec<Duration>) -> String {
    times.sort_unstable();
    let at = |share: usize| {
        times
            .get((times.len() * share / 100).min(times.len().saturating_sub(1)))
            .copied()
            .unwrap_or_default()
    };
    format!("median {:.1?}, longest {:.1?} of {}", at(50), at(100), times.len())
}

fn this_test() -> String {
    thread::current().name().unwrap_or("cluster").to_owned()
}
