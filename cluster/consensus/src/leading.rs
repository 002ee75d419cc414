//! The leader's work: it executes requests, tracks which members are alive, and promotes new nodes
//! to voters.

use std::{
    future::Future,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use openraft::{
    ServerState,
    error::{ChangeMembershipError, ClientWriteError, RaftError},
};
use tokio::time::{Instant, sleep, timeout};
use zot_cluster::{ClusterState, ClusterView, JobStatus, MemberState, NodeId};

use crate::{
    election::is_majority,
    error::{ConsensusError, NodeContact},
    node::ConsensusNode,
    raft::{RaftPeer, Types, name_of},
    state::{JobRecord, RaftCommand, RaftCommandOutcome},
    wire::{ConsensusResponse, LeaderRequest},
};

/// How often the leader checks the members within the silence that it allows.
const CHECKS_PER_SILENCE: u32 = 8;

pub(crate) type WriteResult = Result<
    openraft::raft::ClientWriteResponse<Types>,
    RaftError<NodeId, ClientWriteError<NodeId, RaftPeer>>,
>;

impl ConsensusNode {
    /// Carries out a request if this node leads.
    pub(crate) async fn lead(
        &self,
        request: LeaderRequest,
    ) -> Result<ConsensusResponse, ConsensusError> {
        if !self.leads() {
            return Err(ConsensusError::NotLeader {
                leader: self.leader().filter(|leader| leader.id != self.id),
            });
        }
        match request {
            LeaderRequest::Join { id, peer, storage, stores, asks } => {
                self.expect_same_stores(storage, &stores)?;
                if asks && self.membership().get_node(&id).is_some() {
                    Ok(ConsensusResponse::Done)
                } else {
                    self.admit(id, peer, storage).await
                }
            }
            LeaderRequest::Drain { id, draining } => self.drain_member(id, draining).await,
            LeaderRequest::Remove { id, loss } => self.remove_member(id, loss).await,
            LeaderRequest::Lease { job, holder, length_ms } => {
                self.grant(job, holder, length_ms).await
            }
            LeaderRequest::Renew { job, epoch, holder } => {
                self.write_if(RaftCommand::Renew { job, epoch, holder }).await
            }
            LeaderRequest::Release { job, epoch, holder } => {
                self.write_if(RaftCommand::Release { job, epoch, holder }).await
            }
            LeaderRequest::RecordRun { job, epoch, at_unix_ms, result } => {
                self.write_if(RaftCommand::RecordRun { job, epoch, at_unix_ms, result }).await
            }
            LeaderRequest::Status => {
                self.status().map(|status| ConsensusResponse::Status(Box::new(status)))
            }
        }
    }

    pub(crate) fn leads(&self) -> bool {
        self.raft.metrics().borrow().state == ServerState::Leader
    }

    /// Returns whether a quorum responded recently. `None` stands for a leader that has just been
    /// elected.
    pub(crate) fn has_majority(&self, millis_since_quorum_ack: Option<u64>) -> bool {
        millis_since_quorum_ack
            .is_none_or(|millis| Duration::from_millis(millis) <= self.timings().silence)
    }

    /// Writes a command to the log and waits until it is applied.
    pub(crate) async fn write(
        &self,
        command: RaftCommand,
    ) -> Result<RaftCommandOutcome, ConsensusError> {
        self.within_operation(self.raft.client_write(command)).await.map(|response| response.data)
    }

    async fn write_if(&self, command: RaftCommand) -> Result<ConsensusResponse, ConsensusError> {
        Ok(ConsensusResponse::Held(self.write(command).await? != RaftCommandOutcome::Refused))
    }

    /// Limits the time of a change to the log. A leader without a quorum does not even begin one,
    /// because it would stay in its log unconfirmed.
    pub(crate) async fn within_operation<F: Future<Output = WriteResult>>(
        &self,
        change: F,
    ) -> Result<openraft::raft::ClientWriteResponse<Types>, ConsensusError> {
        if !self.is_followed().await {
            return Err(self.no_majority());
        }
        match timeout(self.timings().operation, change).await {
            Ok(result) => result.map_err(refusal),
            Err(_) => Err(self.no_majority()),
        }
    }

    /// Returns whether a quorum responded recently. A leader without any response yet waits for it:
    /// it may have started again alone, still as leader.
    async fn is_followed(&self) -> bool {
        let mut metrics = self.raft.metrics();
        let answered = metrics.wait_for(|metrics| {
            metrics.state != ServerState::Leader || metrics.millis_since_quorum_ack.is_some()
        });
        let answered = timeout(self.timings().silence, answered).await;
        answered.is_ok_and(|metrics| {
            metrics.map_or(true, |metrics| self.has_majority(metrics.millis_since_quorum_ack))
        })
    }

    fn no_majority(&self) -> ConsensusError {
        let voters: Vec<NodeId> = self.membership().voter_ids().collect();
        ConsensusError::NoMajority { silent: self.silent_among(&voters) }
    }

    /// Returns the names of those members that the leader does not hear from.
    pub(crate) fn silent_among(&self, members: &[NodeId]) -> Vec<String> {
        let term = self.raft.metrics().borrow().current_term;
        if self.leads() {
            self.check_liveness(term);
        }
        let (membership, now, silence) =
            (self.membership(), Instant::now(), self.timings().silence);
        let attendance = self.attendance.lock();
        let silent = |(id, _): &(&NodeId, &RaftPeer)| {
            **id != self.id && members.contains(id) && !attendance.is_present(**id, now, silence)
        };
        membership.nodes().filter(silent).filter_map(|(id, _)| name_of(&membership, *id)).collect()
    }

    /// Returns the cluster's status as far as this node knows it.
    pub(crate) fn status(&self) -> Result<ClusterState, ConsensusError> {
        let view = self.applied.views().borrow().clone().ok_or(ConsensusError::NoCluster)?;
        let leader = self.acting_leader();
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        let jobs = self.applied.with(|agreed| {
            agreed.jobs.iter().map(|(name, job)| self.job_status(name, job)).collect()
        });
        Ok(ClusterState {
            node: self.id,
            leader,
            term: metrics.current_term,
            view: ClusterView::clone(&view),
            jobs,
            version: None,
        })
    }

    fn job_status(&self, name: &str, job: &JobRecord) -> JobStatus {
        JobStatus {
            name: name.to_owned(),
            holder: job.holder.as_ref().map(|holder| holder.node),
            epoch: job.turn.epoch,
            last_run_unix_ms: job.last_run_unix_ms,
            last_result: job.last_result.clone(),
        }
    }

    /// Takes care of the members whenever this node leads.
    pub(crate) async fn lead_cluster(self: Arc<Self>) {
        while !self.is_removed() {
            sleep(self.timings().silence / CHECKS_PER_SILENCE).await;
            let (leading, term, since_ack) = {
                let metrics = self.raft.metrics();
                let metrics = metrics.borrow();
                (
                    metrics.state == ServerState::Leader,
                    metrics.current_term,
                    metrics.millis_since_quorum_ack,
                )
            };
            if !leading {
                self.attendance.lock().rest();
                continue;
            }
            self.check_liveness(term);
            if !self.has_majority(since_ack) {
                continue;
            }
            if self.is_out_of_reach() {
                self.give_way().await;
            } else {
                self.note_presence().await;
                self.settle_membership().await;
            }
        }
    }

    /// Returns whether a quorum responds to this leader but sends it no heartbeats. Those members
    /// can elect another leader without it.
    fn is_out_of_reach(&self) -> bool {
        let (membership, now, silence) =
            (self.membership(), Instant::now(), self.timings().silence);
        let attendance = self.attendance.lock();
        let missed = membership
            .voter_ids()
            .filter(|id| *id != self.id && attendance.is_missed(*id, now, silence));
        is_majority(&membership, &missed.collect::<Vec<_>>())
    }

    /// Pauses the heartbeats until the others have elected another leader. They respond to this one
    /// but cannot reach it, so that it would mark them as down and they could not send it requests.
    async fn give_way(&self) {
        tracing::warn!(
            "this node is the leader, but the others cannot reach it: it pauses until they have elected another leader"
        );
        self.raft.runtime_config().heartbeat(false);
        sleep(self.timings().leadership * 2).await;
        self.raft.runtime_config().heartbeat(true);
    }

    fn check_liveness(&self, term: u64) {
        let (members, timings) = (self.membership(), self.timings());
        let members: Vec<NodeId> = members.nodes().map(|(id, _)| *id).collect();
        let limits =
            crate::clock::LivenessLimits { silence: timings.silence, presence: timings.presence };
        let now = Instant::now();
        let mut attendance = self.attendance.lock();
        let before = self.leader_contact.lock().last();
        attendance.check_members(now, term, before, &members, limits);
        if self.aside.load(Ordering::Relaxed) {
            attendance.forget(self.id, now);
        } else {
            attendance.hear(self.id, now);
        }
    }

    /// Has the cluster agree on which members are alive, where that changed.
    async fn note_presence(&self) {
        let members = self.applied.with(|agreed| agreed.members());
        for member in members.into_iter().filter(|member| member.state != MemberState::Joining) {
            let present = self.attendance.lock().is_present(
                member.id,
                Instant::now(),
                self.timings().silence,
            );
            if present == self.applied.with(|agreed| agreed.is_present(member.id)) {
                continue;
            }
            let name = name_of(&self.membership(), member.id).unwrap_or(member.name);
            let has_left = self.attendance.lock().has_left(member.id);
            match self.write(RaftCommand::Presence { node: member.id, present }).await {
                Ok(_) if present => tracing::info!(node = %member.id, name, "{name} is up again"),
                Ok(_) if has_left => {
                    tracing::info!(node = %member.id, name, "{name} is shutting down")
                }
                Ok(_) => {
                    tracing::warn!(node = %member.id, name, "{name} is down: it sends no heartbeats")
                }
                Err(error) => {
                    tracing::debug!(%error, "could not agree on the state of {name}");
                    return;
                }
            }
        }
    }

    /// Returns the identity and address of a member.
    pub(crate) fn contact(&self, id: NodeId) -> Option<NodeContact> {
        self.membership()
            .get_node(&id)
            .map(|peer| NodeContact { id, address: peer.address.clone() })
    }
}

fn refusal(error: RaftError<NodeId, ClientWriteError<NodeId, RaftPeer>>) -> ConsensusError {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            let leader = forward.leader_id.zip(forward.leader_node);
            ConsensusError::NotLeader {
                leader: leader.map(|(id, peer)| NodeContact { id, address: peer.address }),
            }
        }
        RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => match error {
            ChangeMembershipError::InProgress(_) => ConsensusError::Busy,
            ChangeMembershipError::EmptyMembership(_) => ConsensusError::LastMember,
            ChangeMembershipError::LearnerNotFound(missing) => {
                ConsensusError::UnknownMember(missing.node_id)
            }
        },
        RaftError::Fatal(_) => ConsensusError::Closed,
    }
}
