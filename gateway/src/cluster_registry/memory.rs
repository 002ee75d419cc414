//! The last known members, remembered in Redis. A gateway that starts finds the cluster there if
//! its configuration names none of the members any more.
//!
//! This is a hint: the gateway uses only members that name the same cluster and accept its proofs.

use std::{fmt, time::Duration};

use zot_cluster::{ClaimKeys, ClusterView};
use zot_macros::boxed;
use zot_redis::{RedisConnection, RedisKey};
use zot_runtime::telemetry::chain;

/// How long a view is remembered after the last gateway has seen it.
const REMEMBERED_FOR: Duration = Duration::from_secs(90 * 24 * 3600);

/// A place where gateways leave their view for those that start later.
#[boxed]
pub trait ViewMemory: fmt::Debug + Send + Sync {
    /// Returns the last view that a gateway with the same configured nodes has left.
    async fn recall(&self) -> Option<ClusterView>;

    /// Leaves a view.
    async fn remember(&self, view: &ClusterView);
}

/// The memory in Redis. Gateways with the same `cluster.nodes` share it.
#[derive(Debug)]
pub struct RedisMemory {
    redis: RedisConnection,
    key: RedisKey,
    /// Seal the view: a client that can write to Redis must not choose the cluster.
    keys: ClaimKeys,
}

impl RedisMemory {
    /// Uses the memory of gateways that name these nodes.
    pub fn new(redis: RedisConnection, nodes: &[String], keys: ClaimKeys) -> Self {
        let key = redis.key_of_members(nodes);
        Self { redis, key, keys }
    }
}

#[boxed]
impl ViewMemory for RedisMemory {
    async fn recall(&self) -> Option<ClusterView> {
        let sealed = self.redis.get(&self.key).await.inspect_err(|error| {
            tracing::debug!(error = %chain(error), "could not read the last known nodes of the cluster from Redis");
        });
        serde_json::from_slice(&self.keys.open_note(&sealed.ok()??)?).ok()
    }

    async fn remember(&self, view: &ClusterView) {
        // Numbers and strings always serialise. An empty note is ignored.
        let text = serde_json::to_vec(view).unwrap_or_default();
        if let Err(error) =
            self.redis.set(&self.key, &self.keys.seal_note(&text), REMEMBERED_FOR).await
        {
            tracing::debug!(error = %chain(&error), "could not save the cluster's nodes in Redis");
        }
    }
}
