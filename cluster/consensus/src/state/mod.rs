//! The replicated state, computed from the log alone: which members are alive, which are draining,
//! and which node runs each job.

pub(crate) mod command;
mod job;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use zot_cluster::{Member, MemberState, NodeId};

use crate::raft::{LogId, Membership, StoredMembership};
pub(crate) use command::{LeaseHolder, LeaseVersion, RaftCommand, RaftCommandOutcome};
pub(crate) use job::JobRecord;

/// The agreed state up to one entry of the log. The members are those of Raft's own membership:
/// there is no second list that could differ.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct AgreedState {
    pub(crate) applied: Option<LogId>,
    pub(crate) membership: StoredMembership,
    /// The number of the view; 0 before the first one.
    #[serde(default)]
    pub(crate) view: u64,
    /// Members that the leader does not hear from.
    #[serde(default)]
    silent: BTreeSet<NodeId>,
    #[serde(default)]
    draining: BTreeSet<NodeId>,
    #[serde(default)]
    pub(crate) jobs: BTreeMap<String, JobRecord>,
}

impl AgreedState {
    /// Returns the members in the order of their identities.
    pub(crate) fn members(&self) -> Vec<Member> {
        let membership = self.membership.membership();
        let voters: BTreeSet<NodeId> = membership.voter_ids().collect();
        let member = |(&id, peer): (&NodeId, &crate::raft::RaftPeer)| Member {
            id,
            name: peer.name.clone(),
            address: peer.address.clone(),
            state: self.member_state(id, voters.contains(&id)),
        };
        membership.nodes().map(member).collect()
    }

    /// Returns whether a change of the voters has begun and not ended: Raft's joint consensus.
    pub(crate) fn is_changing(&self) -> bool {
        self.membership.membership().get_joint_config().len() > 1
    }

    /// Returns whether the leader hears from a member, as far as the cluster agreed.
    pub(crate) fn is_present(&self, id: NodeId) -> bool {
        !self.silent.contains(&id)
    }

    /// Applies a command.
    pub(crate) fn carry_out(&mut self, command: RaftCommand) -> RaftCommandOutcome {
        match command {
            RaftCommand::Presence { node, present } => {
                self.set_flag(node, |agreed| &mut agreed.silent, !present)
            }
            RaftCommand::Drain { node, draining } => {
                self.set_flag(node, |agreed| &mut agreed.draining, draining)
            }
            RaftCommand::Grant { job, turn, holder, length_ms } => {
                self.jobs.entry(job).or_default().grant(turn, holder, length_ms)
            }
            RaftCommand::Renew { job, epoch, holder } => {
                self.job(&job, |job| job.renew(epoch, &holder))
            }
            RaftCommand::Release { job, epoch, holder } => {
                self.job(&job, |job| job.release(epoch, &holder))
            }
            RaftCommand::RecordRun { job, epoch, at_unix_ms, result } => {
                self.job(&job, |job| job.record_run(epoch, at_unix_ms, result))
            }
        }
    }

    /// Takes over the membership that Raft agreed on.
    pub(crate) fn follow(&mut self, log_id: LogId, membership: Membership) {
        self.silent.retain(|id| membership.get_node(id).is_some());
        self.draining.retain(|id| membership.get_node(id).is_some());
        self.membership = StoredMembership::new(Some(log_id), membership);
    }

    fn member_state(&self, id: NodeId, voter: bool) -> MemberState {
        match (voter, self.is_present(id), self.draining.contains(&id)) {
            (false, ..) => MemberState::Joining,
            (true, false, _) => MemberState::Down,
            (true, true, true) => MemberState::Draining,
            (true, true, false) => MemberState::Up,
        }
    }

    fn set_flag(
        &mut self,
        node: NodeId,
        set: impl FnOnce(&mut Self) -> &mut BTreeSet<NodeId>,
        raised: bool,
    ) -> RaftCommandOutcome {
        if self.membership.membership().get_node(&node).is_none() {
            return RaftCommandOutcome::Refused;
        }
        let set = set(self);
        if raised {
            set.insert(node)
        } else {
            set.remove(&node)
        };
        RaftCommandOutcome::Done
    }

    fn job(
        &mut self,
        name: &str,
        change: impl FnOnce(&mut JobRecord) -> RaftCommandOutcome,
    ) -> RaftCommandOutcome {
        self.jobs.get_mut(name).map_or(RaftCommandOutcome::Refused, change)
    }
}

#[cfg(test)]
mod tests;
