//! Handles messages from other nodes.

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, VoteRequest};
use tokio::time::Instant;
use zot_cluster::{ClusterId, NodeId};
use zot_macros::boxed;

use crate::{
    consensus::Consensus,
    error::{ConsensusError, NodeContact},
    node::ConsensusNode,
    raft::{Snapshot, SnapshotMeta, Types, Vote},
    store::receive,
    wire::{self, ConsensusMessage, ConsensusRequest, ConsensusResponse, LeaderRequest},
};

impl Consensus {
    /// Handles a message that arrived from another node, and returns the response.
    ///
    /// # Errors
    /// The response cannot be encoded. All other errors are part of the response.
    #[boxed]
    pub async fn handle(&self, message: Bytes) -> Result<Bytes, ConsensusError> {
        let response = match wire::read(&message) {
            Ok(envelope) => self.0.handle_message(envelope).await,
            // The sender may run a newer release: it learns that its message was not understood.
            Err(error) => Err(error),
        };
        wire::write(&response)
    }
}

impl ConsensusNode {
    async fn handle_message(
        &self,
        envelope: ConsensusMessage,
    ) -> Result<ConsensusResponse, ConsensusError> {
        let ConsensusMessage { from, to, cluster, question } = envelope;
        if to.is_some_and(|to| to != self.id) {
            return Err(ConsensusError::OtherNode);
        }
        match question {
            ConsensusRequest::Hello => return Ok(ConsensusResponse::Hello(self.own_hello())),
            ConsensusRequest::Invite => return self.be_invited(&from),
            _ if self.is_removed() => return Err(ConsensusError::Removed),
            _ => {}
        }
        self.check_cluster(cluster, &question).await?;
        self.outbound.met(&from);
        match question {
            ConsensusRequest::Append(request) => self.append(request).await,
            ConsensusRequest::Vote(request) => self.vote(request).await,
            ConsensusRequest::Snapshot { vote, meta, state } => {
                self.install(vote, meta, state).await
            }
            ConsensusRequest::MayLead { last } => {
                Ok(ConsensusResponse::MayLead(self.would_vote(last)))
            }
            ConsensusRequest::Present => self.present(&from).await,
            ConsensusRequest::Leave => {
                self.attendance.lock().forget(from.id, Instant::now());
                Ok(ConsensusResponse::Done)
            }
            ConsensusRequest::Removed => self.hear_of_removal(&from).await,
            ConsensusRequest::Lead(request) => self.lead(request).await,
            ConsensusRequest::Hello | ConsensusRequest::Invite => {
                Err(ConsensusError::Malformed("unexpected hello or invitation".to_owned()))
            }
        }
    }

    fn be_invited(&self, from: &NodeContact) -> Result<ConsensusResponse, ConsensusError> {
        if self.outbound.cluster().is_some() {
            return Err(ConsensusError::OtherCluster);
        }
        let mut seeds = self.seeds.lock();
        if !seeds.contains(&from.address) {
            seeds.push(from.address.clone());
        }
        Ok(ConsensusResponse::Done)
    }

    /// Accepts only messages from the node's own cluster. A node without one joins the first
    /// cluster that addresses it as a member, for good. The first such message may be the question
    /// before an election, because the votes of the very first one can be lost.
    async fn check_cluster(
        &self,
        theirs: Option<ClusterId>,
        question: &ConsensusRequest,
    ) -> Result<(), ConsensusError> {
        let to_member = matches!(
            question,
            ConsensusRequest::Append(_)
                | ConsensusRequest::Vote(_)
                | ConsensusRequest::Snapshot { .. }
                | ConsensusRequest::MayLead { .. }
        );
        match (self.outbound.cluster(), theirs) {
            (Some(ours), Some(theirs)) if ours == theirs => Ok(()),
            // A node that asks to join has no cluster yet.
            (Some(_), None)
                if matches!(question, ConsensusRequest::Lead(LeaderRequest::Join { .. })) =>
            {
                Ok(())
            }
            (None, Some(theirs)) if to_member => self.belong_to(theirs, false).await,
            (None, _) => Err(ConsensusError::NoCluster),
            _ => Err(ConsensusError::OtherCluster),
        }
    }

    /// Makes this node belong to a cluster from now on.
    pub(crate) async fn belong_to(
        &self,
        cluster: ClusterId,
        founded: bool,
    ) -> Result<(), ConsensusError> {
        // On a slow disk, an earlier caller may have given up before this was done.
        let is_stored = self.store.cluster().is_ok_and(|stored| stored.as_ref() == Some(&cluster));
        if !is_stored && let Err(error) = self.store.set_cluster(cluster.clone(), founded).await {
            tracing::error!(error = %zot_runtime::telemetry::chain(&*error), "could not record which cluster this node belongs to");
            return Err(ConsensusError::Closed);
        }
        self.applied.set_cluster(cluster.clone());
        self.outbound.set_cluster(cluster);
        Ok(())
    }

    async fn append(
        &self,
        request: AppendEntriesRequest<Types>,
    ) -> Result<ConsensusResponse, ConsensusError> {
        let leader = request.vote.leader_id().voted_for();
        let response =
            self.raft.append_entries(request).await.map_err(|_| ConsensusError::Closed)?;
        if !matches!(response, AppendEntriesResponse::HigherVote(_)) {
            self.leader_contact.lock().hear(leader, Instant::now());
        }
        Ok(ConsensusResponse::Append(response))
    }

    async fn vote(
        &self,
        request: VoteRequest<NodeId>,
    ) -> Result<ConsensusResponse, ConsensusError> {
        let response = self.raft.vote(request).await.map_err(|_| ConsensusError::Closed)?;
        if response.vote_granted {
            self.leader_contact.lock().vote(Instant::now());
        }
        Ok(ConsensusResponse::Vote(response))
    }

    async fn install(
        &self,
        vote: Vote,
        meta: SnapshotMeta,
        state: String,
    ) -> Result<ConsensusResponse, ConsensusError> {
        let leader = vote.leader_id().voted_for();
        receive(&self.store, meta.clone(), state.clone())
            .await
            .map_err(|_| ConsensusError::Closed)?;
        let snapshot = Snapshot { meta, snapshot: Box::new(state) };
        let response = self
            .raft
            .install_full_snapshot(vote, snapshot)
            .await
            .map_err(|_| ConsensusError::Closed)?;
        if response.vote <= vote {
            self.leader_contact.lock().hear(leader, Instant::now());
        }
        Ok(ConsensusResponse::Snapshot(response))
    }

    /// Checks with the leader whether this node was removed. The message alone is no evidence: it
    /// may be late.
    async fn hear_of_removal(
        &self,
        from: &NodeContact,
    ) -> Result<ConsensusResponse, ConsensusError> {
        self.check_membership(from).await;
        Ok(ConsensusResponse::Done)
    }
}
