//! Lists the keys of a namespace on all primaries.

use std::collections::{BTreeMap, BTreeSet};

use redis::{
    RedisResult, Value,
    aio::ConnectionLike,
    cluster_routing::{Route, RoutingInfo, SingleNodeRoutingInfo, SlotAddr},
    from_redis_value,
};

use crate::{
    connection::RedisConnection,
    error::Result,
    key::{self, RedisKey, RedisKeyGroup},
    link::OpenRedisConnection,
};

/// The number of keys that a server scans for one result page.
const PAGE_KEYS: usize = 1000;
/// The action in errors.
const ACT: &str = "list keys";

impl RedisConnection {
    /// Returns the ids of all keys of a room that existed during the whole listing. Keys that were
    /// added or removed meanwhile may be included.
    pub async fn ids(&self, room: RedisKeyGroup<'_>) -> Result<BTreeSet<String>> {
        let pattern = key::pattern(self.prefix(), room);
        let mut ids = BTreeSet::new();
        for primary in self.on_link(ACT, primaries).await? {
            let mut cursor = 0;
            loop {
                let (next, keys) =
                    self.on_link(ACT, |link| page(link, primary, cursor, pattern.clone())).await?;
                ids.extend(
                    keys.iter()
                        .filter_map(|key| RedisKey::id(self.prefix(), room, key))
                        .map(str::to_owned),
                );
                cursor = next;
                if cursor == 0 {
                    break;
                }
            }
        }
        Ok(ids)
    }
}

/// Returns one slot of each primary of a cluster, or a single `None` for one server.
async fn primaries(link: OpenRedisConnection) -> RedisResult<Vec<Option<u16>>> {
    let OpenRedisConnection::Cluster(mut cluster) = link else { return Ok(vec![None]) };
    let ranges: Vec<Vec<Value>> =
        from_redis_value(cluster.req_packed_command(redis::cmd("CLUSTER").arg("SLOTS")).await?)?;
    let mut slots = BTreeMap::new();
    for range in ranges {
        // A range has its first slot, its last slot, then the servers with the primary first: host
        // and port.
        let [first, _, primary, ..] = &range[..] else { continue };
        let primary: Vec<Value> = from_redis_value(primary.clone())?;
        slots.insert(format!("{:?}", primary.get(..2)), from_redis_value(first.clone())?);
    }
    Ok(slots.into_values().map(Some).collect())
}

async fn page(
    link: OpenRedisConnection,
    slot: Option<u16>,
    cursor: u64,
    pattern: String,
) -> RedisResult<(u64, Vec<String>)> {
    let mut command = redis::cmd("SCAN");
    command.arg(cursor).arg("MATCH").arg(pattern).arg("COUNT").arg(PAGE_KEYS);
    let value = match (link, slot) {
        (OpenRedisConnection::Cluster(mut link), Some(slot)) => {
            let route = SingleNodeRoutingInfo::SpecificNode(Route::new(slot, SlotAddr::Master));
            link.route_command(command, RoutingInfo::SingleNode(route)).await?
        }
        (mut link, _) => link.req_packed_command(&command).await?,
    };
    Ok(from_redis_value(value)?)
}
