//! Finds the cluster of a node that lost its disk, where the configuration names no other node.
//!
//! Such a node would form a second cluster over the same stores. Gateways record the members in
//! Redis, signed with the cluster secret.

use std::time::Duration;

use tokio::time::timeout;
use zot_cluster::{ClaimKeys, ClusterView};
use zot_config::cluster::ClusterConfig;
use zot_redis::RedisConnection;
use zot_rpc::{NodeDialer, fetch_views};
use zot_runtime::telemetry::chain;

/// How long Redis may take. The node starts without it too.
const ANSWERS_WITHIN: Duration = Duration::from_secs(5);

/// Returns the addresses of the noted members that still belong to the noted cluster. There are
/// none if the configuration names other nodes than `own`.
pub(super) async fn find(
    cluster: &ClusterConfig,
    own: &str,
    dialer: &NodeDialer,
    keys: &ClaimKeys,
) -> Vec<String> {
    let nodes = cluster.node_addresses();
    let Some(redis) = cluster.redis.as_ref().filter(|_| nodes.iter().all(|node| node == own))
    else {
        return Vec::new();
    };
    let noted = async {
        let redis = RedisConnection::open(redis)?;
        anyhow::Ok(redis.get(&redis.key_of_members(&nodes)).await?)
    };
    let noted = match timeout(ANSWERS_WITHIN, noted).await {
        Ok(Ok(noted)) => noted,
        Ok(Err(error)) => {
            tracing::warn!(error = %chain(&*error), "could not read from Redis which nodes this cluster had");
            return Vec::new();
        }
        Err(_) => {
            tracing::warn!("Redis does not say which nodes this cluster had");
            return Vec::new();
        }
    };
    let Some(view) = noted
        .and_then(|noted| serde_json::from_slice::<ClusterView>(&keys.open_note(&noted)?).ok())
    else {
        return Vec::new();
    };
    let others: Vec<String> = view
        .members
        .iter()
        .map(|member| member.address.clone())
        .filter(|address| address != own)
        .collect();
    let reported = fetch_views(dialer, &others).await;
    let is_ours =
        |reported: &ClusterView| reported.cluster.is_some() && reported.cluster == view.cluster;
    reported
        .into_iter()
        .filter(|(_, reported)| is_ours(reported))
        .map(|(address, _)| address)
        .collect()
}
