//! When this node last heard from others, measured with the monotonic clock.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;
use zot_cluster::NodeId;

/// A follower's last contact with the leader. Elections depend on it.
#[derive(Debug)]
pub(crate) struct LeaderContact {
    /// When the last heartbeat came, and from which leader.
    heard: Instant,
    leader: Option<NodeId>,
    /// When this node last voted for another node.
    voted: Option<Instant>,
}

impl LeaderContact {
    pub(crate) fn new(now: Instant) -> Self {
        // Counts from the start, as if a leader had just been heard: usually there is one.
        Self { heard: now, leader: None, voted: None }
    }

    pub(crate) fn hear(&mut self, leader: Option<NodeId>, now: Instant) {
        self.heard = now;
        self.leader = leader;
    }

    pub(crate) fn vote(&mut self, now: Instant) {
        self.voted = Some(now);
    }

    /// Returns whether there was no heartbeat for `leadership`, and no candidate that this node
    /// voted for within `candidacy`.
    pub(crate) fn is_lost(&self, now: Instant, leadership: Duration, candidacy: Duration) -> bool {
        now - self.heard > leadership && self.voted.is_none_or(|voted| now - voted > candidacy)
    }

    /// Returns the last leader other than this node, and when it was heard.
    pub(crate) fn last(&self) -> Option<(NodeId, Instant)> {
        self.leader.map(|leader| (leader, self.heard))
    }
}

/// The leader's record of which members are alive.
#[derive(Debug, Default)]
pub(crate) struct MemberLiveness {
    heard: BTreeMap<NodeId, Instant>,
    /// Members that announced that they are about to stop, and when.
    left: BTreeMap<NodeId, Instant>,
    /// The term in which this node leads, and when it last checked the members.
    leading: Option<(u64, Instant)>,
}

/// The limits by which the leader judges members.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LivenessLimits {
    /// How long a member may be silent before it counts as down.
    pub(crate) silence: Duration,
    /// How often members send heartbeats.
    pub(crate) presence: Duration,
}

impl MemberLiveness {
    /// Notes a heartbeat.
    pub(crate) fn hear(&mut self, id: NodeId, now: Instant) {
        self.heard.insert(id, now);
        self.left.remove(&id);
    }

    /// Notes that a member is about to stop: it counts as down at once.
    pub(crate) fn forget(&mut self, id: NodeId, now: Instant) {
        self.left.insert(id, now);
    }

    /// Returns whether a member has announced that it stops.
    pub(crate) fn has_left(&self, id: NodeId) -> bool {
        self.left.contains_key(&id)
    }

    /// Notes that this node does not lead.
    pub(crate) fn rest(&mut self) {
        self.leading = None;
    }

    /// Checks the members as the leader of a term. A leader that is new, or was itself paused,
    /// cannot know yet who is silent: every member gets a full interval. Only the previous leader
    /// counts from when it was last heard as leader.
    pub(crate) fn check_members(
        &mut self,
        now: Instant,
        term: u64,
        before: Option<(NodeId, Instant)>,
        members: &[NodeId],
        limits: LivenessLimits,
    ) {
        let goes_on = self
            .leading
            .is_some_and(|(led, checked)| led == term && now - checked <= limits.silence / 2);
        let is_new = self.leading.is_none_or(|(led, _)| led != term);
        self.leading = Some((term, now));
        if goes_on {
            for id in members {
                self.heard.entry(*id).or_insert(now);
            }
            return;
        }
        self.heard = members.iter().map(|id| (*id, now)).collect();
        // An announcement may reach a new leader before its first check. Older ones are outdated.
        self.left.retain(|_, announced| now - *announced <= limits.silence / 2);
        if let Some((leader, heard)) =
            before.filter(|(leader, _)| is_new && members.contains(leader))
        {
            // Leaves time for one more message: the previous leader may only now have learned where
            // to send it.
            let least = now
                .checked_sub(limits.silence)
                .map_or(now, |earliest| earliest + limits.presence * 2);
            self.heard.insert(leader, heard.max(least));
        }
    }

    /// Returns whether a member has been silent for too long without having announced that it
    /// stops.
    pub(crate) fn is_missed(&self, id: NodeId, now: Instant, silence: Duration) -> bool {
        !self.has_left(id) && !self.is_present(id, now, silence)
    }

    /// Returns whether a member was heard recently enough.
    pub(crate) fn is_present(&self, id: NodeId, now: Instant, silence: Duration) -> bool {
        !self.has_left(id) && self.heard.get(&id).is_some_and(|heard| now - *heard <= silence)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_leader_keeps_only_recent_announcements_of_a_stop() {
        let (silence, presence) = (Duration::from_secs(2), Duration::from_millis(500));
        let members @ [earlier, just_now] = [NodeId(1), NodeId(2)];
        let (mut liveness, begun) = (MemberLiveness::default(), Instant::now());
        liveness.forget(earlier, begun);
        liveness.forget(just_now, begun + silence);
        let now = begun + silence + presence;
        liveness.check_members(now, 1, None, &members, LivenessLimits { silence, presence });
        assert!(liveness.is_present(earlier, now, silence));
        assert!(liveness.has_left(just_now) && !liveness.is_present(just_now, now, silence));
    }
}
