//! Finds out whether the cluster has a quorum, and logs when it loses or regains it.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep, timeout};
use zot_macros::boxed;

use crate::{
    consensus::Consensus,
    node::{ClusterParticipation, ConsensusNode},
    raft::name_of,
    wire::{ConsensusResponse, LeaderRequest},
};

/// The pause before the leader is asked for its quorum again.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(50);

impl Consensus {
    /// Returns once this node has reached a leader that a quorum follows.
    ///
    /// It asks the leader, because what this node knows proves nothing: its view may be from its disk,
    /// and a leader that restarts sends heartbeats without a quorum.
    #[boxed]
    pub async fn wait_for_quorum(&self) {
        // A leader that does not respond may have been replaced by then.
        let within = self.0.timings().presence * 2;
        loop {
            let response = timeout(within, self.0.request(LeaderRequest::Status)).await;
            if matches!(response, Ok(Ok(ConsensusResponse::Status(it))) if it.leader.is_some()) {
                return;
            }
            sleep(ASK_AGAIN_AFTER).await;
        }
    }
}

impl ConsensusNode {
    /// Logs once that no leader has been at work for a while, and once that one is again.
    pub(crate) async fn watch_majority(self: Arc<Self>) {
        let (mut led_at, mut is_logged) = (Instant::now(), false);
        while !self.is_removed() {
            sleep(self.timings().silence).await;
            if *self.standing.borrow() != ClusterParticipation::Member
                || self.acting_leader().is_some()
            {
                if is_logged {
                    tracing::info!("the cluster has a quorum again");
                }
                (led_at, is_logged) = (Instant::now(), false);
            } else if !is_logged && led_at.elapsed() >= self.timings().operation {
                is_logged = true;
                let membership = self.membership();
                let names: Vec<String> =
                    membership.voter_ids().filter_map(|id| name_of(&membership, id)).collect();
                let nodes = names.join(", ");
                tracing::warn!(
                    nodes,
                    "no quorum of the cluster's nodes ({nodes}) is up: start the others. Until then no node can join or leave, \
                     and background jobs pause"
                );
            }
        }
    }
}
