//! Proves that this node has the same stores as the leader, by finding the leader's last heartbeat
//! in them. Names and identifiers prove nothing: a copy of both bucket and database has the same.

use std::{ops::ControlFlow, time::Duration};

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
        Some((store.location().to_owned(), StoreHeartbeat { process, sequence }))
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
    let mut proof = StoreProof::default();
    loop {
        if let Ok((leader, heartbeats)) = consensus.leader_heartbeats().await {
            let missing = find_missing(node, &heartbeats).await;
            if let ControlFlow::Break(verdict) = proof.observe(&heartbeats, missing) {
                return verdict.map_err(|place| {
                    format!(
                        "{place} on this node lacks the last heartbeat of the leader {leader}, so it is a copy of the cluster's bucket: check the \
                         addresses in `storageDriver` and `cacheDriver`"
                    )
                });
            }
        }
        sleep(RETRY_AFTER).await;
    }
}

/// The evidence so far.
#[derive(Debug, Default)]
struct StoreProof {
    misses: usize,
    /// The first heartbeats that were found. A fresh copy has them too.
    first: Option<StoreHeartbeats>,
}

impl StoreProof {
    /// Takes the place of a store that lacks its heartbeat, if any. Breaks with that place once it
    /// is known to be a copy.
    fn observe<'a>(
        &mut self,
        heartbeats: &StoreHeartbeats,
        missing: zot_storage::Result<Option<&'a str>>,
    ) -> ControlFlow<Result<(), &'a str>> {
        self.misses = if matches!(missing, Ok(Some(_))) { self.misses + 1 } else { 0 };
        match missing {
            Ok(Some(place)) if self.misses == MISSES_MAX => ControlFlow::Break(Err(place)),
            Ok(None) if are_newer(heartbeats, self.first.get_or_insert(heartbeats.clone())) => {
                ControlFlow::Break(Ok(()))
            }
            // A bucket that cannot be read proves nothing.
            _ => ControlFlow::Continue(()),
        }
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
        if let (Some(guard), Some(heartbeat)) =
            (&store.writer_guard, heartbeats.get(store.location()))
            && !guard.has_heartbeat(&heartbeat.process, heartbeat.sequence).await?
        {
            return Ok(Some(store.location()));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUCKET: &str = "storage";

    fn heartbeat(sequence: u64) -> StoreHeartbeats {
        [(BUCKET.to_owned(), StoreHeartbeat { process: "leader".to_owned(), sequence })].into()
    }

    #[test]
    fn a_copy_that_has_the_last_heartbeat_is_refused_at_the_next_one() {
        let mut proof = StoreProof::default();
        for _ in 0..10 {
            assert!(proof.observe(&heartbeat(7), Ok(None)).is_continue());
        }
        for _ in 1..MISSES_MAX {
            assert!(proof.observe(&heartbeat(8), Ok(Some(BUCKET))).is_continue());
        }
        assert_eq!(proof.observe(&heartbeat(8), Ok(Some(BUCKET))), ControlFlow::Break(Err(BUCKET)));
    }

    #[test]
    fn two_heartbeats_prove_the_stores_despite_misses_and_an_outage() {
        let mut proof = StoreProof::default();
        for _ in 0..3 {
            assert!(proof.observe(&heartbeat(7), Ok(Some(BUCKET))).is_continue());
            let outage = zot_storage::Error::remote("read the bucket", "it is down");
            assert!(proof.observe(&heartbeat(7), Err(outage)).is_continue());
        }
        assert!(proof.observe(&heartbeat(7), Ok(None)).is_continue());
        assert_eq!(proof.observe(&heartbeat(8), Ok(None)), ControlFlow::Break(Ok(())));
    }

    #[test]
    fn a_leader_of_a_release_without_heartbeats_is_believed() {
        let verdict = StoreProof::default().observe(&StoreHeartbeats::new(), Ok(None));
        assert_eq!(verdict, ControlFlow::Break(Ok(())));
    }
}
