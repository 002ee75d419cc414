//! Starts clusters for tests, and prints measurements.

use std::{thread, time::Duration};

use zot_tests::{
    Cluster,
    cluster::{Builder, Endpoints, Services},
    skip::skip,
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

/// Prepares a cluster with S3, PostgreSQL and Redis. If it cannot run, reports that this test is
/// skipped, and returns `None`.
pub(crate) async fn shared() -> Option<Builder> {
    shared_endpoints().await?;
    Some(Cluster::builder().shared_with_redis(&Services::shared_with_postgresql().await))
}

/// Like [`shared`], with DynamoDB instead of PostgreSQL.
pub(crate) async fn shared_with_dynamodb() -> Option<Builder> {
    Some(Cluster::builder().shared(&shared_endpoints().await?))
}

/// Returns the URLs of the shared storage. If it cannot run, reports that this test is skipped, and
/// returns `None`.
pub(crate) async fn shared_endpoints() -> Option<Endpoints> {
    if let Err(reason) = Services::available() {
        skip(&this_test(), &reason);
        return None;
    }
    Some(Services::shared().await.endpoints())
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
