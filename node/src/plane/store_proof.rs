//! Proves that this node has the same stores as the leader, by finding the leader's last heartbeat
//! in them. Names and identifiers prove nothing: a copy of both bucket and database has the same.

use std::time::Duration;

use tokio::time::sleep;
use zot_cluster::{StoreHeartbeat, StoreHeartbeats};
use zot_consensus::Consensus;
use zot_runtime::telemetry::chain;

use crate::StorageNode;

/// The pause before the leader is asked again.
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// How often in a row a heartbeat has to be missing. Once is not enough, because a leader that stops
/// deletes its heartbeat.
const MISSES_MAX: usize = 3;

/// Returns the last heartbeat of this node in each of its stores.
pub(super) fn own_heartbeats(node: &StorageNode) -> StoreHeartbeats {
    let heartbeats = node.stores().iter().filter_map(|store| {
        let (process, sequence) = store.writer_guard.as_ref()?.last_heartbeat()?;
        Some((store.place().to_owned(), StoreHeartbeat { process, sequence }))
    });
    heartbeats.collect()
}

/// Returns why this node must not use its stores, if that ever turns out.
pub(super) async fn wait_for_refusal(node: &StorageNode, consensus: &Consensus) -> String {
    tokio::select! {
        Err(why) = prove(node, consensus) => why,
        refusal = node.refused() => chain(&refusal).to_string(),
    }
}

/// Waits until new heartbeats of the leader are found or missed, and returns the error in the
/// second case. A leader that names none, such as one of an older release, is believed.
async fn prove(node: &StorageNode, consensus: &Consensus) -> Result<(), String> {
    let (mut misses, mut first) = (0, None);
    loop {
        if let Ok((leader, heartbeats)) = consensus.leader_heartbeats().await {
            match find_missing(node, &heartbeats).await {
                Ok(None) if heartbeats.is_empty() => return Ok(()),
                // A fresh copy has the first ones too.
                Ok(None) if are_newer(&heartbeats, first.get_or_insert(heartbeats.clone())) => {
                    return Ok(());
                }
                Ok(None) => misses = 0,
                Ok(Some(_)) if misses + 1 < MISSES_MAX => misses += 1,
                Ok(Some(place)) => {
                    return Err(format!(
                        "{place} on this node lacks the last heartbeat of the leader {leader}, so it is a copy of the cluster's bucket: check the \
                         addresses in `storageDriver` and `cacheDriver`"
                    ));
                }
                // A bucket that cannot be read proves nothing.
                Err(_) => misses = 0,
            }
        }
        sleep(RETRY_AFTER).await;
    }
}

fn are_newer(heartbeats: &StoreHeartbeats, first: &StoreHeartbeats) -> bool {
    heartbeats.iter().all(|(place, heartbeat)| first.get(place) != Some(heartbeat))
}

/// Returns the place of a store that lacks its heartbeat.
async fn find_missing<'a>(
    node: &'a StorageNode,
    heartbeats: &StoreHeartbeats,
) -> zot_storage::Result<Option<&'a str>> {
    for store in node.stores() {
        if let (Some(guard), Some(heartbeat)) = (&store.writer_guard, heartbeats.get(store.place()))
            && !guard.has_heartbeat(&heartbeat.process, heartbeat.sequence).await?
        {
            return Ok(Some(store.place()));
        }
    }
    Ok(None)
}
