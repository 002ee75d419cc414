//! How the leader adds and removes members. A new node first copies the log; once it has caught up,
//! it becomes a voter.

use std::collections::BTreeSet;

use openraft::ChangeMembers;
use tokio::time::{Instant, timeout};
use zot_cluster::{ContentLossPolicy, Member, MemberState, MemberStorage, NodeId, UsedStores};

use crate::{
    error::{ConsensusError, NodeContact},
    node::{ClusterParticipation, ConsensusNode},
    raft::{Membership, RaftPeer, name_of},
    state::{RaftCommand, RaftCommandOutcome},
    wire::{ConsensusRequest, ConsensusResponse},
};

/// A node has caught up when it lacks at most this many log entries.
const LAG_ENTRIES_MAX: u64 = 8;

impl ConsensusNode {
    /// Refuses a node that keeps images elsewhere than this one.
    pub(crate) fn expect_same_stores(
        &self,
        storage: MemberStorage,
        stores: &UsedStores,
    ) -> Result<(), ConsensusError> {
        if storage != self.options.storage {
            return Err(ConsensusError::OtherStorage);
        }
        stores
            .difference(&self.options.stores, "the others")
            .map_or(Ok(()), |difference| Err(ConsensusError::OtherStore(difference)))
    }

    /// Begins to add a node, or corrects the entry of a member.
    pub(crate) async fn admit(
        &self,
        id: NodeId,
        peer: RaftPeer,
        storage: MemberStorage,
    ) -> Result<ConsensusResponse, ConsensusError> {
        let _changing = self.begin_change().await?;
        let membership = self.membership();
        match membership.get_node(&id) {
            Some(known) if *known == peer => return Ok(ConsensusResponse::Done),
            // Changing the address is safe, because a node accepts only messages for its own
            // identity.
            Some(_) => self.change(ChangeMembers::SetNodes([(id, peer)].into()), true).await?,
            None if storage == MemberStorage::Local => return Err(ConsensusError::FixedMembers),
            None => {
                tracing::info!(node = %id, name = peer.name, address = peer.address, "{} joins the cluster at {}", peer.name, peer.address);
                self.forget_learners_at(&peer.address).await?;
                self.change(ChangeMembers::AddNodes([(id, peer)].into()), true).await?;
            }
        }
        Ok(ConsensusResponse::Done)
    }

    /// Takes a member's repositories away, or gives it its share again.
    pub(crate) async fn drain_member(
        &self,
        id: NodeId,
        draining: bool,
    ) -> Result<ConsensusResponse, ConsensusError> {
        let _changing = self.begin_change().await?;
        if draining {
            let name = self.name_of(id)?;
            let is_heir = |member: &Member| member.id != id && member.state == MemberState::Up;
            let view = self.applied.views().borrow().clone();
            match self.options.storage {
                MemberStorage::Local => return Err(ConsensusError::NoHeir { name }),
                MemberStorage::Shared
                    if view.is_some_and(|view| !view.members.iter().any(is_heir)) =>
                {
                    return Err(ConsensusError::LastUp { name });
                }
                MemberStorage::Shared => {}
            }
        }
        match self.write(RaftCommand::Drain { node: id, draining }).await? {
            RaftCommandOutcome::Refused => Err(ConsensusError::UnknownMember(id)),
            _ => Ok(ConsensusResponse::Done),
        }
    }

    /// Removes a member and notifies it.
    pub(crate) async fn remove_member(
        &self,
        id: NodeId,
        loss: ContentLossPolicy,
    ) -> Result<ConsensusResponse, ConsensusError> {
        if loss == ContentLossPolicy::Refused && self.options.storage == MemberStorage::Local {
            return Err(ConsensusError::KeepsRepositories {
                name: self.name_of(id)?,
                users: self.keeps_users(id),
            });
        }
        let changing = self.begin_change().await?;
        let (member, name) =
            (self.contact(id).ok_or(ConsensusError::UnknownMember(id))?, self.name_of(id)?);
        let voters: BTreeSet<NodeId> = self.membership().voter_ids().collect();
        if voters == [id].into() {
            return Err(ConsensusError::LastMember);
        }
        self.expect_majority_without(id)?;
        let change = if voters.contains(&id) {
            ChangeMembers::RemoveVoters([id].into())
        } else {
            ChangeMembers::RemoveNodes([id].into())
        };
        self.change(change, false).await?;
        drop(changing);
        tracing::info!(node = %id, name, "removed {name} from the cluster");
        self.let_go(member).await;
        Ok(ConsensusResponse::Done)
    }

    /// Takes one step towards a cluster in which all members vote: finishes a change that a former
    /// leader began, or makes a node a voter that has caught up. A node replaces the member that
    /// had its address before.
    pub(crate) async fn settle_membership(&self) {
        let membership = self.membership();
        let target = match membership.get_joint_config().as_slice() {
            [_, target] => Some(target.clone()),
            _ => self.caught_up(&membership).map(|id| with(&membership, id)),
        };
        let Some(target) = target else { return };
        let Ok(_changing) = self.changing.try_lock() else { return };
        let replaced: Vec<NodeContact> = membership
            .voter_ids()
            .filter(|id| !target.contains(id))
            .filter_map(|id| self.contact(id))
            .collect();
        match self.change(ChangeMembers::ReplaceAllVoters(target), false).await {
            Ok(()) => {
                tracing::info!(members = %names(&self.membership()), "the members of the cluster are {}", names(&self.membership()));
                for member in replaced {
                    self.let_go(member).await;
                }
            }
            Err(error) => {
                tracing::debug!(%error, "could not change the members of the cluster yet")
            }
        }
    }

    /// Removes nodes that never caught up and whose address another node has now.
    async fn forget_learners_at(&self, address: &str) -> Result<(), ConsensusError> {
        let membership = self.membership();
        let is_there =
            |id: &NodeId| membership.get_node(id).is_some_and(|peer| peer.address == address);
        let gone: BTreeSet<NodeId> = membership.learner_ids().filter(is_there).collect();
        if gone.is_empty() {
            Ok(())
        } else {
            self.change(ChangeMembers::RemoveNodes(gone), false).await
        }
    }

    /// Fails unless a quorum of the remaining voters responds: without one, the cluster could never
    /// change anything again.
    fn expect_majority_without(&self, id: NodeId) -> Result<(), ConsensusError> {
        let stay: Vec<NodeId> =
            self.membership().voter_ids().filter(|voter| *voter != id).collect();
        let silent = self.silent_among(&stay);
        if silent.len() * 2 < stay.len() {
            Ok(())
        } else {
            Err(ConsensusError::NoMajority { silent })
        }
    }

    fn name_of(&self, id: NodeId) -> Result<String, ConsensusError> {
        name_of(&self.membership(), id).ok_or(ConsensusError::UnknownMember(id))
    }

    fn keeps_users(&self, id: NodeId) -> bool {
        self.applied
            .views()
            .borrow()
            .as_ref()
            .and_then(|view| view.keeper_of_users())
            .is_some_and(|keeper| keeper.id == id)
    }

    async fn begin_change(&self) -> Result<tokio::sync::MutexGuard<'_, ()>, ConsensusError> {
        timeout(self.timings().operation, self.changing.lock())
            .await
            .map_err(|_| ConsensusError::Busy)
    }

    async fn change(
        &self,
        change: ChangeMembers<NodeId, RaftPeer>,
        retain: bool,
    ) -> Result<(), ConsensusError> {
        self.within_operation(self.raft.change_membership(change, retain)).await.map(drop)
    }

    /// Returns a node that copies the log, is alive and has caught up.
    fn caught_up(&self, membership: &Membership) -> Option<NodeId> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        let (last, followers) = (metrics.last_log_index?, metrics.replication.as_ref()?);
        let attendance = self.attendance.lock();
        let is_there =
            |id: &NodeId| attendance.is_present(*id, Instant::now(), self.timings().silence);
        let lag = |id: &NodeId| {
            followers.get(id).copied().flatten().map(|matched| last.saturating_sub(matched.index))
        };
        membership
            .learner_ids()
            .find(|id| is_there(id) && lag(id).is_some_and(|lag| lag <= LAG_ENTRIES_MAX))
    }

    /// Notifies a member of its removal. If the message is lost, the member finds out when it next
    /// sends a heartbeat.
    async fn let_go(&self, member: NodeContact) {
        if member.id == self.id {
            // This node is the leader: it must first notify the others that the change is final.
            tokio::time::sleep(self.timings().heartbeat * 3).await;
            self.end_as(ClusterParticipation::Removed).await;
        } else {
            let notified = self
                .outbound
                .call_node(&member, ConsensusRequest::Removed, self.timings().presence)
                .await;
            tracing::debug!(node = %member.id, reached = notified.is_ok(), "notified a node of its removal");
        }
    }
}

/// Returns the voters with one more node, and without those that had its address before.
fn with(membership: &Membership, id: NodeId) -> BTreeSet<NodeId> {
    let address = |id: &NodeId| membership.get_node(id).map(|peer| peer.address.as_str());
    let stays = |voter: &NodeId| address(voter) != address(&id);
    membership.voter_ids().filter(stays).chain([id]).collect()
}

fn names(membership: &Membership) -> String {
    let voters: BTreeSet<NodeId> = membership.voter_ids().collect();
    let names: Vec<String> = voters.into_iter().filter_map(|id| name_of(membership, id)).collect();
    names.join(", ")
}
