//! The public interface of this crate: opens, queries and closes a node.

use std::{
    fmt,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{sync::watch, time::Instant};
use zot_cluster::{
    ClusterState, ClusterView, ContentLossPolicy, MemberState, NodeId, StoreHeartbeats,
};
use zot_macros::boxed;
use zot_runtime::tasks::BackgroundTasks;

use crate::{
    clock::LeaderContact,
    error::{BoxError, ConsensusError, ConsensusOpenError},
    node::{ClusterParticipation, ConsensusNode},
    options::{ConsensusOptions, ConsensusTransport},
    outbound::RaftConnector,
    raft::{Raft, name_of},
    random::RandomSource,
    returning::identify,
    settings,
    store::{ClusterStateMachine, ConsensusStore, DiskThread},
    wire::{ConsensusRequest, ConsensusResponse, LeaderRequest},
};

/// A node of the cluster; clones share it.
///
/// It works in the background until [`Consensus::close`].
#[derive(Clone)]
pub struct Consensus(pub(crate) Arc<ConsensusNode>);

impl Consensus {
    /// Opens the node's directory and starts the node. It returns before the node belongs to a
    /// cluster. The caller must pass messages to [`Consensus::handle`] from then on.
    ///
    /// # Errors
    /// The directory cannot be used, the timings are wrong, or the node was removed from a cluster
    /// with local storage, which accepts no new nodes.
    #[boxed]
    pub async fn open(
        options: ConsensusOptions,
        transport: Arc<dyn ConsensusTransport>,
    ) -> Result<Self, ConsensusOpenError> {
        let failed = |source: BoxError| ConsensusOpenError::Directory {
            directory: options.directory.clone(),
            source,
        };
        let config = settings::config(&options).map_err(ConsensusOpenError::Timings)?;
        let store = open_store(&options).await.map_err(failed)?;
        let random = RandomSource::new(options.seed);
        let outbound = Arc::new(identify(&store, &options, &random, transport).await?);
        let (id, returns) = (outbound.id(), outbound.cluster().is_some());
        let machine = ClusterStateMachine::open(store.clone(), options.storage).map_err(failed)?;
        let applied = machine.applied();
        let links = RaftConnector(Arc::clone(&outbound));
        let raft = Raft::new(id, Arc::new(config), links, store.clone(), machine)
            .await
            .map_err(|error| failed(error.into()))?;
        let seeds = Mutex::new(options.seeds.clone());
        let node = ConsensusNode {
            id,
            incarnation: random.next(),
            random,
            raft,
            store,
            applied,
            outbound,
            tasks: BackgroundTasks::new(),
            leader_contact: Mutex::new(LeaderContact::new(Instant::now())),
            attendance: Mutex::default(),
            aside: AtomicBool::new(false),
            changing: tokio::sync::Mutex::default(),
            standing: watch::Sender::new(ClusterParticipation::Waiting(
                "it has just started".to_owned(),
            )),
            seeds,
            misplaced: Mutex::default(),
            store_heartbeats: OnceLock::new(),
            returns,
            options,
        };
        let node = Arc::new(node);
        node.start();
        Ok(Self(node))
    }

    /// Returns the node's identity.
    pub fn id(&self) -> NodeId {
        self.0.id
    }

    /// Returns the leader, as far as this node knows.
    pub fn known_leader(&self) -> Option<NodeId> {
        self.0.acting_leader()
    }

    /// Returns the newest format of the stores that all members read and write.
    pub fn format(&self) -> u32 {
        self.0.membership().nodes().map(|(_, peer)| peer.format).min().unwrap_or_default()
    }

    /// Returns the name of a member that says that it cannot read this format of the stores, if
    /// there is one. In a new cluster, members say what they read after a moment.
    pub fn older_member(&self, format: u32) -> Option<String> {
        let membership = self.0.membership();
        let (id, _) = membership.nodes().find(|(_, peer)| (1..format).contains(&peer.format))?;
        name_of(&membership, *id)
    }

    /// Follows the newest view that this node has applied. It is `None` before the first one.
    pub fn views(&self) -> watch::Receiver<Option<Arc<ClusterView>>> {
        self.0.applied.views()
    }

    /// Follows whether the node takes part in a cluster.
    pub fn standing(&self) -> watch::Receiver<ClusterParticipation> {
        self.0.standing.subscribe()
    }

    /// Returns the cluster's status as the leader knows it. If the leader does not respond, returns
    /// what this node knows.
    ///
    /// # Errors
    /// The node belongs to no cluster yet, or was removed from it.
    #[boxed]
    pub async fn status(&self) -> Result<ClusterState, ConsensusError> {
        if self.0.is_removed() {
            return Err(ConsensusError::Removed);
        }
        if let Some(error) = self.0.misplaced.lock().clone() {
            return Err(error);
        }
        let within = self.0.timings().presence * 2;
        if let Some(leader) = self.0.leader().filter(|leader| leader.id != self.0.id)
            && let Ok(ConsensusResponse::Status(status)) = self
                .0
                .outbound
                .call_node(&leader, ConsensusRequest::Lead(LeaderRequest::Status), within)
                .await
        {
            return Ok(ClusterState { node: self.0.id, ..*status });
        }
        self.0.status()
    }

    /// Asks the leader whether this node keeps images where the cluster does.
    ///
    /// # Errors
    /// It does not, which is [`ConsensusError::OtherStorage`] or [`ConsensusError::OtherStore`], or
    /// the leader does not respond.
    #[boxed]
    pub async fn confirm_stores(&self) -> Result<(), ConsensusError> {
        self.0.request(self.0.join_request(true)).await.map(drop)
    }

    /// Lets other nodes ask for this node's `last` heartbeats in its stores.
    pub fn share_store_heartbeats(
        &self,
        last: impl Fn() -> StoreHeartbeats + Send + Sync + 'static,
    ) {
        self.0.store_heartbeats.get_or_init(|| Box::new(last));
    }

    /// Returns the name of the leader, and its last heartbeats in its stores.
    ///
    /// # Errors
    /// No leader is known, or it does not respond.
    #[boxed]
    pub async fn leader_heartbeats(&self) -> Result<(String, StoreHeartbeats), ConsensusError> {
        let leader = self.0.leader().ok_or(ConsensusError::NoLeader)?;
        let response = if leader.id == self.0.id {
            ConsensusResponse::Hello(self.0.own_hello())
        } else {
            let within = self.0.timings().operation;
            self.0.outbound.call_node(&leader, ConsensusRequest::Hello, within).await?
        };
        match response {
            ConsensusResponse::Hello(hello) => Ok((hello.name, hello.heartbeats)),
            _ => Err(ConsensusError::Malformed("the leader did not describe itself".to_owned())),
        }
    }

    /// Takes a member's repositories away, so that it can be stopped without a client noticing.
    ///
    /// # Errors
    /// No member has the identity, no other member can serve the repositories, or the cluster
    /// cannot agree.
    #[boxed]
    pub async fn drain(&self, id: NodeId) -> Result<(), ConsensusError> {
        self.0.request(LeaderRequest::Drain { id, draining: true }).await.map(drop)
    }

    /// Gives a drained member its share of the repositories again.
    ///
    /// # Errors
    /// As [`Consensus::drain`].
    #[boxed]
    pub async fn undrain(&self, id: NodeId) -> Result<(), ConsensusError> {
        self.0.request(LeaderRequest::Drain { id, draining: false }).await.map(drop)
    }

    /// Removes a member for good. If its process starts again, with or without its old directory,
    /// it joins as a new member.
    ///
    /// # Errors
    /// No member has the identity, the cluster cannot agree, it is the last member, or content
    /// would be lost with it.
    #[boxed]
    pub async fn remove(&self, id: NodeId, loss: ContentLossPolicy) -> Result<(), ConsensusError> {
        let known =
            self.0.applied.with(|agreed| agreed.membership.membership().get_node(&id).is_some());
        match self.0.request(LeaderRequest::Remove { id, loss }).await {
            // The response to the first attempt was lost: that attempt removed the member.
            Err(ConsensusError::UnknownMember(_)) if known => Ok(()),
            other => other.map(drop),
        }
    }

    /// Invites the node at an address, which must not belong to a cluster yet.
    ///
    /// # Errors
    /// The node does not respond, or belongs to a cluster already.
    #[boxed]
    pub async fn join(&self, address: &str) -> Result<(), ConsensusError> {
        self.0.outbound.cluster().ok_or(ConsensusError::NoCluster)?;
        self.0
            .outbound
            .call(address, None, ConsensusRequest::Invite, self.0.options.timings.operation)
            .await
            .map(drop)
    }

    /// Has the others count this node as down before it stops, so that they send it no more
    /// requests. Waits at most `within` for that.
    ///
    /// Returns whether they do. They do not if no other node is up, and a node whose disk failed
    /// never learns that they did. The node counts as up again when it starts again.
    #[boxed]
    pub async fn step_aside(&self, within: Duration) -> bool {
        let id = self.0.id;
        let is_up = |view: &ClusterView, wanted: bool| {
            view.members
                .iter()
                .any(|member| (member.id == id) == wanted && member.state == MemberState::Up)
        };
        let mut views = self.views();
        if !views.borrow().as_ref().is_some_and(|view| is_up(view, false)) {
            return false;
        }
        self.0.aside.store(true, Ordering::Relaxed);
        self.0.take_leave().await;
        if matches!(*self.0.standing.borrow(), ClusterParticipation::Failed(_)) {
            return false;
        }
        let gone = views.wait_for(|view| view.as_ref().is_some_and(|view| !is_up(view, true)));
        tokio::time::timeout(within, gone).await.is_ok_and(|gone| gone.is_ok())
    }

    /// Stops the node within a time and releases its directory. It stays a member.
    #[boxed]
    pub async fn close(&self, within: Duration) {
        let deadline = Instant::now() + within;
        let left = self.0.tasks.shutdown(within).await;
        if !left.is_empty() {
            tracing::warn!(
                tasks = left.join(", "),
                "some of the cluster's tasks did not stop in time"
            );
        }
        if tokio::time::timeout_at(deadline, self.0.raft.shutdown()).await.is_err() {
            tracing::warn!("Raft did not stop in time");
        }
    }
}

async fn open_store(options: &ConsensusOptions) -> Result<ConsensusStore, BoxError> {
    let (directory, before_writes) = (options.directory.clone(), options.before_writes.clone());
    let waiting = DiskThread::of(options.seed);
    waiting.for_disk(move || ConsensusStore::open(&directory, waiting, before_writes)).await
}

impl fmt::Debug for Consensus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Consensus")
            .field("id", &self.0.id)
            .field("address", &self.0.options.address)
            .finish_non_exhaustive()
    }
}
