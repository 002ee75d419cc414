//! Heartbeats: how the leader knows which members are alive, and how a node learns that it was
//! removed.

use std::sync::{Arc, atomic::Ordering};

use tokio::time::{Instant, sleep};
use zot_cluster::NodeId;

use crate::{
    error::{ConsensusError, NodeContact},
    node::{ClusterParticipation, ConsensusNode},
    wire::{ConsensusRequest, ConsensusResponse},
};

impl ConsensusNode {
    /// Sends heartbeats to the leader for as long as the node is a member.
    pub(crate) async fn be_present(self: Arc<Self>) {
        let mut round = 0;
        loop {
            sleep(self.timings().presence).await;
            if self.is_removed() {
                return;
            }
            if self.outbound.cluster().is_none() || self.aside.load(Ordering::Relaxed) {
                continue;
            }
            if self.leads() {
                self.be_member();
                self.correct_own_entry().await;
                continue;
            }
            let known = self.leader_id();
            if let Some(leader) = self.leader().filter(|leader| leader.id != self.id)
                && self.check_membership(&leader).await
            {
                continue;
            }
            // The known leader does not respond: another member may know a newer one.
            round += 1;
            if self.leader_id() == known
                && let Some(member) = self.other_member(round)
                && !self.check_membership(&member).await
                && self.leader_id() == known
            {
                // The members may have other addresses by now: the configuration has them.
                self.unless_another_leads(self.query_seeds()).await;
            }
        }
    }

    /// Notifies the leader that this node is about to stop. If the message is lost, the leader
    /// notices the silence.
    pub(crate) async fn take_leave(&self) {
        if let Some(leader) = self.leader().filter(|leader| leader.id != self.id) {
            let notified = self
                .outbound
                .call_node(&leader, ConsensusRequest::Leave, self.timings().presence)
                .await;
            tracing::debug!(
                reached = notified.is_ok(),
                "notified the leader that this node is about to stop"
            );
        }
    }

    /// Notes a heartbeat. Only a leader that a quorum still follows may say that the sender is no
    /// member.
    pub(crate) async fn present(
        &self,
        from: &NodeContact,
    ) -> Result<ConsensusResponse, ConsensusError> {
        if !self.leads() {
            return Err(ConsensusError::NotLeader { leader: self.leader() });
        }
        if self.membership().get_node(&from.id).is_some() {
            self.attendance.lock().hear(from.id, Instant::now());
            return Ok(ConsensusResponse::Present(true));
        }
        let confirmed =
            tokio::time::timeout(self.timings().operation, self.raft.ensure_linearizable()).await;
        match confirmed {
            Ok(Ok(_)) => {
                Ok(ConsensusResponse::Present(self.membership().get_node(&from.id).is_some()))
            }
            _ => Err(ConsensusError::NotLeader { leader: None }),
        }
    }

    fn leader_id(&self) -> Option<NodeId> {
        self.raft.metrics().borrow().current_leader
    }

    /// Waits for a response, but not once this node follows another leader: a new leader steps down
    /// unless a quorum soon sends it heartbeats.
    async fn unless_another_leads<T>(&self, response: impl Future<Output = T>) -> Option<T> {
        let (known, mut metrics) = (self.leader_id(), self.raft.metrics());
        let another = metrics.wait_for(|metrics| {
            metrics.current_leader.is_some() && metrics.current_leader != known
        });
        tokio::select! {
            response = response => Some(response),
            _ = another => None,
        }
    }

    /// Sends a heartbeat to a node, and to the leader that it names if it does not lead. Returns
    /// whether the leader responded.
    pub(crate) async fn check_membership(&self, asked: &NodeContact) -> bool {
        let address = self.outbound.address_of(asked);
        let asking =
            self.outbound.say_present(&address, Some(asked.id), self.timings().presence * 2);
        match self.unless_another_leads(asking).await {
            Some(Ok(true)) => {
                if self.is_agreed_on() {
                    self.be_member();
                }
                self.correct_own_entry().await;
                true
            }
            Some(Ok(false)) => {
                if *self.standing.borrow() == ClusterParticipation::Member {
                    self.end_as(ClusterParticipation::Removed).await;
                } else if self.returns {
                    self.end_as(ClusterParticipation::Forgotten).await;
                }
                // Otherwise this node is still joining. The leader that accepted it may have died
                // before the others knew of it.
                true
            }
            Some(Err(_)) | None => false,
        }
    }

    /// Notes that this node is a member.
    pub(crate) fn be_member(&self) {
        self.standing.send_if_modified(|standing| {
            let waits = matches!(standing, ClusterParticipation::Waiting(_));
            if waits {
                *standing = ClusterParticipation::Member;
            }
            waits
        });
    }

    fn other_member(&self, round: usize) -> Option<NodeContact> {
        let membership = self.membership();
        let others: Vec<NodeContact> = membership
            .nodes()
            .filter(|(id, _)| **id != self.id)
            .map(|(id, peer)| NodeContact { id: *id, address: peer.address.clone() })
            .collect();
        (!others.is_empty()).then(|| others[round % others.len()].clone())
    }

    /// Corrects this node's entry in the membership after a change of its name or address, or an
    /// upgrade.
    async fn correct_own_entry(&self) {
        let mine = self.as_peer();
        if self.membership().get_node(&self.id).is_some_and(|known| *known != mine)
            && let Err(error) = self.request(self.join_request(false)).await
        {
            tracing::warn!(%error, "could not correct this node's entry in the cluster, trying again");
        }
    }
}
