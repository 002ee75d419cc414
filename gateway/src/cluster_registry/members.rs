//! The members as this gateway calls them, and which of them are unresponsive.

use std::{
    collections::HashMap,
    ops::Deref,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep},
};
use zot_cluster::{ClusterView, Member, MemberState, NodeId};
use zot_contract::{RegistryError, Result};
use zot_rpc::{NodeDialer, RemoteRegistry};

use super::{
    RETRY_AFTER,
    member_registry::{MemberRegistry, OwnNode},
    read_window::ReadWindow,
};

/// How long a member may take to respond before it is pinged.
const LATE_AFTER: Duration = Duration::from_millis(500);
/// The timeout of a ping. The member needs no other process for it.
pub(super) const PONG_WITHIN: Duration = Duration::from_millis(500);

/// How long a member that did not reach a store is tried after the others, until a read finds out
/// whether it does again.
const CUT_OFF_FOR: Duration = Duration::from_secs(10);

/// The members of the newest view.
pub(super) struct ClusterMembers {
    dialer: NodeDialer,
    own: Option<OwnNode>,
    /// Former members are dropped, with their connections, when a new one is added.
    backends: Mutex<HashMap<NodeId, Arc<MemberBackend>>>,
    turns: AtomicUsize,
    lost: mpsc::UnboundedSender<Arc<MemberBackend>>,
}

/// How likely a member is to respond. More likely ones are tried first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum MemberHealth {
    Answer,
    /// It did not reach a store lately.
    NoStore,
    /// It did not respond the last time.
    Silence,
}

/// A member that can be called.
pub(super) struct MemberBackend {
    pub(super) address: String,
    registry: Box<dyn MemberRegistry>,
    pub(super) reads: ReadWindow,
    heard: Mutex<Instant>,
    /// Whether it did not respond the last time. Other members are then tried first.
    lost: AtomicBool,
    /// When a read may find out whether the member reaches a store again that it did not reach the
    /// last time.
    cut_off: Mutex<Option<Instant>>,
    /// Reports lost members.
    losses: mpsc::WeakUnboundedSender<Arc<Self>>,
}

impl ClusterMembers {
    /// Returns an empty pool, and the receiver of lost members. `own` is the node of this process.
    pub(super) fn new(
        dialer: NodeDialer,
        own: Option<OwnNode>,
    ) -> (Self, mpsc::UnboundedReceiver<Arc<MemberBackend>>) {
        // It contains each member at most once.
        let (lost, losses) = mpsc::unbounded_channel();
        (Self { dialer, own, backends: Mutex::default(), turns: AtomicUsize::new(0), lost }, losses)
    }

    /// Returns what makes connections to members.
    pub(super) fn dialer(&self) -> &NodeDialer {
        &self.dialer
    }

    /// Returns a number that grows with each call, to spread calls that any member can serve.
    pub(super) fn turn(&self) -> usize {
        self.turns.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns a member of `view`.
    pub(super) fn backend(
        &self,
        member: &Member,
        view: &ClusterView,
    ) -> Result<Arc<MemberBackend>> {
        let mut backends = self.backends.lock();
        if let Some(backend) =
            backends.get(&member.id).filter(|backend| backend.address == member.address)
        {
            return Ok(Arc::clone(backend));
        }
        let backend = Arc::new(MemberBackend {
            address: member.address.clone(),
            registry: self.reach(member)?,
            reads: ReadWindow::new(),
            heard: Mutex::new(Instant::now()),
            lost: AtomicBool::new(false),
            cut_off: Mutex::default(),
            losses: self.lost.downgrade(),
        });
        backends.retain(|id, _| view.members.iter().any(|member| member.id == *id));
        backends.insert(member.id, Arc::clone(&backend));
        Ok(backend)
    }

    /// Returns whether none of the members responded the last time. Those that the view calls down
    /// may never have been asked.
    pub(super) fn are_all_lost(&self, view: &ClusterView) -> bool {
        let backends = self.backends.lock();
        view.members.iter().all(|member| match backends.get(&member.id) {
            Some(backend) => backend.is_lost(),
            None => matches!(member.state, MemberState::Joining | MemberState::Down),
        })
    }

    fn reach(&self, member: &Member) -> Result<Box<dyn MemberRegistry>> {
        if let Some(own) = self.own.as_ref().filter(|own| own.id == member.id) {
            return Ok(Box::new(own.clone()));
        }
        match RemoteRegistry::dial(&self.dialer, &member.address) {
            Ok(remote) => Ok(Box::new(remote)),
            Err(error) => Err(RegistryError::Unavailable {
                what: "storage node",
                retry_after: RETRY_AFTER,
                source: error.into(),
            }),
        }
    }
}

impl MemberBackend {
    /// Notes that the member did not respond, and has it probed.
    pub(super) fn lose(self: &Arc<Self>) {
        if !self.lost.swap(true, Ordering::Relaxed)
            && let Some(losses) = self.losses.upgrade()
        {
            // The receiver is gone when the process ends.
            losses.send(Arc::clone(self)).ok();
        }
    }

    /// Notes that the member responded.
    pub(super) fn find(&self) {
        *self.heard.lock() = Instant::now();
        self.lost.store(false, Ordering::Relaxed);
    }

    /// Returns whether the member did not respond the last time.
    pub(super) fn is_lost(&self) -> bool {
        self.lost.load(Ordering::Relaxed)
    }

    /// Notes that the member did not reach a store.
    pub(super) fn cut_off(&self) {
        if self.cut_off.lock().replace(Instant::now() + CUT_OFF_FOR).is_none() {
            tracing::warn!(
                address = self.address,
                "{} cannot reach a store: requests go to other nodes first",
                self.address
            );
        }
    }

    /// Notes that the member reached all stores that a call needed.
    pub(super) fn reach_stores(&self) {
        if self.cut_off.lock().take().is_some() {
            tracing::info!(address = self.address, "{} reaches its stores again", self.address);
        }
    }

    /// Returns what can be expected of the member. A `trial` finds out whether it reaches its
    /// stores again, if it has not for a while.
    pub(super) fn prospect(&self, trial: bool) -> MemberHealth {
        if self.is_lost() {
            return MemberHealth::Silence;
        }
        let now = Instant::now();
        match &mut *self.cut_off.lock() {
            None => MemberHealth::Answer,
            Some(next) if trial && *next <= now => {
                *next = now + CUT_OFF_FOR;
                MemberHealth::Answer
            }
            Some(_) => MemberHealth::NoStore,
        }
    }

    /// Ends when the member does not respond to a ping. It never ends for a member that is only
    /// slow.
    pub(super) async fn falls_silent(&self) {
        loop {
            sleep(LATE_AFTER).await;
            let was_heard = self.heard.lock().elapsed() < LATE_AFTER;
            if was_heard {
                continue;
            }
            if !self.registry.responds_within(PONG_WITHIN).await {
                return;
            }
            *self.heard.lock() = Instant::now();
        }
    }
}

impl Deref for MemberBackend {
    type Target = dyn MemberRegistry;

    fn deref(&self) -> &Self::Target {
        &*self.registry
    }
}

#[cfg(test)]
mod tests {
    use zot_cluster::MemberStorage;
    use zot_contract::MemoryRegistry;

    use super::*;

    fn view(members: &[(u64, &str)]) -> ClusterView {
        let member = |&(id, address): &(u64, &str)| Member {
            id: NodeId(id),
            name: String::new(),
            address: address.to_owned(),
            state: MemberState::Up,
        };
        ClusterView {
            cluster: None,
            number: 1,
            storage: MemberStorage::Shared,
            members: members.iter().map(member).collect(),
        }
    }

    /// Returns every member of the view.
    fn all(members: &ClusterMembers, view: &ClusterView) -> Vec<Arc<MemberBackend>> {
        view.members.iter().map(|member| members.backend(member, view).unwrap()).collect()
    }

    #[tokio::test]
    async fn connections_to_former_members_and_addresses_are_dropped() {
        let (members, _losses) = ClusterMembers::new(NodeDialer::plain(), None);
        for view in [
            view(&[(1, "a:1"), (2, "b:1")]),
            view(&[(2, "b:1"), (3, "c:1")]),
            view(&[(3, "c:2"), (4, "d:1")]),
        ] {
            all(&members, &view);
        }
        let mut kept: Vec<String> =
            members.backends.lock().values().map(|backend| backend.address.clone()).collect();
        kept.sort();
        assert_eq!(kept, ["c:2", "d:1"]);
    }

    #[tokio::test]
    async fn the_own_node_is_known_by_its_identity_because_another_one_may_have_had_its_address() {
        let own = OwnNode { id: NodeId(2), registry: Arc::new(MemoryRegistry::default()) };
        let (members, _losses) = ClusterMembers::new(NodeDialer::plain(), Some(own));
        let is_own = |view| {
            all(&members, &view)
                .iter()
                .map(|backend| format!("{:?}", backend.registry).contains("OwnNode"))
                .collect::<Vec<_>>()
        };
        assert_eq!(is_own(view(&[(1, "a:1"), (3, "c:1")])), [false, false]);
        assert_eq!(is_own(view(&[(2, "a:1"), (3, "c:1")])), [true, false]);
    }

    #[tokio::test(start_paused = true)]
    async fn one_read_at_a_time_finds_out_whether_a_member_reaches_its_stores_again() {
        let (members, _losses) = ClusterMembers::new(NodeDialer::plain(), None);
        let backend = all(&members, &view(&[(1, "a:1")])).remove(0);
        let prospects = || [true, true, false].map(|trial| backend.prospect(trial));
        assert_eq!(prospects(), [MemberHealth::Answer; 3]);
        backend.cut_off();
        assert_eq!(prospects(), [MemberHealth::NoStore; 3]);
        sleep(CUT_OFF_FOR).await;
        assert_eq!(
            prospects(),
            [MemberHealth::Answer, MemberHealth::NoStore, MemberHealth::NoStore]
        );
        backend.reach_stores();
        assert_eq!(prospects(), [MemberHealth::Answer; 3]);
        backend.cut_off();
        backend.lose();
        assert_eq!(prospects(), [MemberHealth::Silence; 3]);
    }

    #[tokio::test]
    async fn members_are_all_lost_only_if_each_one_was_asked_in_vain() {
        let (members, _losses) = ClusterMembers::new(NodeDialer::plain(), None);
        let mut view = view(&[(1, "a:1"), (2, "b:1"), (3, "c:1")]);
        view.members[2].state = MemberState::Down;
        let mut lost = Vec::new();
        for member in &view.members[..2] {
            members.backend(member, &view).unwrap().lose();
            lost.push(members.are_all_lost(&view));
        }
        assert_eq!(lost, [false, true]);
        members.backend(&view.members[2], &view).unwrap().find();
        assert!(!members.are_all_lost(&view));
    }

    #[tokio::test]
    async fn who_did_not_answer_is_asked_last_until_it_is_found_and_is_looked_for_once() {
        let (members, mut losses) = ClusterMembers::new(NodeDialer::plain(), None);
        let view = view(&[(1, "a:1")]);
        let backend = members.backend(&view.members[0], &view).unwrap();
        assert!(!backend.is_lost());
        backend.lose();
        backend.lose();
        assert!(members.backend(&view.members[0], &view).unwrap().is_lost());
        assert_eq!(losses.try_recv().unwrap().address, "a:1");
        assert!(losses.try_recv().is_err());
        backend.find();
        assert!(!backend.is_lost());
    }
}
