//! Logs when the cluster loses or regains its quorum.

use std::sync::Arc;

use tokio::time::{Instant, sleep};

use crate::{
    node::{ClusterParticipation, ConsensusNode},
    raft::name_of,
};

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
