//! Decides when to hold an election.
//!
//! openraft 0.9 has no pre-vote. A partitioned node would raise its term with every election of its
//! own, and depose the leader when it comes back. So openraft's elections are off. A node starts an
//! election only after a quorum has confirmed that it hears no leader either and would vote for the
//! node. A partitioned node never gets a quorum: it keeps its term, and its return disturbs no one.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use openraft::ServerState;
use tokio::time::{Instant, sleep};
use zot_cluster::NodeId;

use crate::{
    error::NodeContact,
    node::ConsensusNode,
    raft::{LogId, Membership},
    wire::{ConsensusRequest, ConsensusResponse},
};

/// After this many elections in a row, the pause between them stops growing.
const ATTEMPTS_MAX: u32 = 5;

impl ConsensusNode {
    /// Holds an election whenever the leader is gone.
    pub(crate) async fn watch_leader(self: Arc<Self>) {
        let mut attempts = 0;
        while !self.is_removed() {
            sleep(self.timings().heartbeat / 2).await;
            let membership = self.membership();
            if !self.misses_leader(&membership) {
                attempts = 0;
                continue;
            }
            if !self.would_be_elected(&membership).await {
                continue;
            }
            // A random pause keeps two candidates from standing at the same time.
            sleep(self.pause(attempts, membership.voter_ids().count())).await;
            if self.misses_leader(&self.membership()) {
                attempts = (attempts + 1).min(ATTEMPTS_MAX);
                tracing::info!(node = %self.id, "no leader responds: this node starts an election");
                if self.raft.trigger().elect().await.is_err() {
                    return;
                }
                // Gives the votes time to arrive.
                sleep(self.timings().heartbeat).await;
            }
        }
    }

    /// Returns Raft's membership as of the end of this node's log.
    pub(crate) fn membership(&self) -> Membership {
        self.raft.metrics().borrow().membership_config.membership().clone()
    }

    /// Returns whether this node would vote for a node whose log ends at `last`.
    pub(crate) fn would_vote(&self, last: Option<LogId>) -> bool {
        let is_leading = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow();
            metrics.state == ServerState::Leader
                && self.has_majority(metrics.millis_since_quorum_ack)
        };
        let mine = self.raft.data_metrics().borrow().last_log;
        !is_leading && last >= mine && self.has_lost_leader()
    }

    /// Returns the leader that is at work. Raft itself goes on to name one that has stopped or has
    /// lost the others.
    pub(crate) fn acting_leader(&self) -> Option<NodeId> {
        let (leader, since_ack) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow();
            (metrics.current_leader?, metrics.millis_since_quorum_ack)
        };
        let leads = if leader == self.id {
            since_ack.is_some() && self.has_majority(since_ack)
        } else {
            !self.has_lost_leader()
        };
        leads.then_some(leader)
    }

    fn has_lost_leader(&self) -> bool {
        let timings = self.timings();
        self.leader_contact.lock().is_lost(
            Instant::now(),
            timings.leadership,
            timings.heartbeat * 2,
        )
    }

    fn misses_leader(&self, membership: &Membership) -> bool {
        let state = self.raft.metrics().borrow().state;
        let voters: Vec<NodeId> = membership.voter_ids().collect();
        state != ServerState::Leader
            && voters.contains(&self.id)
            && (voters == [self.id] || self.has_lost_leader())
    }

    /// Asks the voters, and stops once a quorum agrees.
    async fn would_be_elected(&self, membership: &Membership) -> bool {
        let last = self.raft.data_metrics().borrow().last_log;
        let others = membership.nodes().filter(|(id, _)| **id != self.id);
        let mut responses: FuturesUnordered<_> = others
            .map(|(id, peer)| {
                let voter = NodeContact { id: *id, address: peer.address.clone() };
                async move {
                    let response = self
                        .outbound
                        .call_node(
                            &voter,
                            ConsensusRequest::MayLead { last },
                            self.timings().heartbeat * 2,
                        )
                        .await;
                    matches!(response, Ok(ConsensusResponse::MayLead(true))).then_some(voter.id)
                }
            })
            .collect();
        let mut agreeing = vec![self.id];
        while !is_majority(membership, &agreeing) {
            match responses.next().await {
                Some(response) => agreeing.extend(response),
                None => return false,
            }
        }
        true
    }

    fn pause(&self, attempts: u32, voters: usize) -> Duration {
        if voters == 1 {
            return Duration::ZERO;
        }
        let longest = self.timings().heartbeat * 2 * (attempts + 1);
        longest.mul_f64(self.random.fraction())
    }
}

/// Returns whether nodes are a quorum of every set of voters. During a change of members there are
/// two sets.
pub(crate) fn is_majority(membership: &Membership, nodes: &[NodeId]) -> bool {
    membership
        .get_joint_config()
        .iter()
        .all(|voters| nodes.iter().filter(|id| voters.contains(id)).count() * 2 > voters.len())
}
