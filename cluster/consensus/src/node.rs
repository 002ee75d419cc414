//! The state that the tasks of a node share, and its requests to the leader.

use std::{
    sync::{Arc, OnceLock, atomic::AtomicBool},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};
use zot_cluster::{NodeId, StoreHeartbeats};
use zot_runtime::tasks::BackgroundTasks;

use crate::{
    clock::{LeaderContact, MemberLiveness},
    error::{ConsensusError, NodeContact},
    options::{ConsensusOptions, ConsensusTimings},
    outbound::ConsensusSender,
    raft::{ExpectedProofs, Raft, RaftPeer},
    random::RandomSource,
    store::{AppliedState, ConsensusStore},
    wire::{ConsensusRequest, ConsensusResponse, LeaderRequest},
};

/// How long a node waits before it looks for the leader again.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Whether a node takes part in a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClusterParticipation {
    /// It belongs to no cluster yet. The text says what it waits for.
    Waiting(String),
    /// It is a member, or about to become one.
    Member,
    /// It was removed while its process ran, and takes no part. At the next start of its process it
    /// asks to join as a new node; a cluster with local storage refuses that.
    Removed,
    /// It was removed before its process started, and takes no part until the next start.
    Forgotten,
    /// Its disk failed. It takes no part until its process starts again.
    Failed(String),
}

/// The state that the tasks of a node share.
pub(crate) struct ConsensusNode {
    pub(crate) id: NodeId,
    /// Identifies this run of the process. A lease ends with the run that holds it.
    pub(crate) incarnation: u64,
    pub(crate) random: RandomSource,
    pub(crate) options: ConsensusOptions,
    /// Whether the node belonged to a cluster before this run of its process.
    pub(crate) returns: bool,
    pub(crate) raft: Raft,
    pub(crate) store: ConsensusStore,
    pub(crate) applied: Arc<AppliedState>,
    pub(crate) outbound: Arc<ConsensusSender>,
    pub(crate) tasks: BackgroundTasks,
    pub(crate) leader_contact: Mutex<LeaderContact>,
    pub(crate) attendance: Mutex<MemberLiveness>,
    /// Whether this node is about to stop: it then sends no more heartbeats to the leader.
    pub(crate) aside: AtomicBool,
    /// Held while the members change.
    pub(crate) changing: tokio::sync::Mutex<()>,
    pub(crate) standing: watch::Sender<ClusterParticipation>,
    /// Addresses at which to find a cluster: the configured nodes, and nodes that invited this one.
    pub(crate) seeds: Mutex<Vec<String>>,
    /// Why the configured nodes are none of this node's cluster, if their storage is another one.
    pub(crate) misplaced: Mutex<Option<ConsensusError>>,
    /// Returns the last heartbeats of this node in its stores.
    pub(crate) store_heartbeats: OnceLock<Box<dyn Fn() -> StoreHeartbeats + Send + Sync>>,
}

impl ConsensusNode {
    pub(crate) fn start(self: &Arc<Self>) {
        let node = Arc::clone(self);
        self.spawn("join-cluster", async move { node.find_cluster().await });
        let node = Arc::clone(self);
        self.spawn("watch-leader", async move { node.watch_leader().await });
        let node = Arc::clone(self);
        self.spawn("be-present", async move { node.be_present().await });
        let node = Arc::clone(self);
        self.spawn("lead-cluster", async move { node.lead_cluster().await });
        let node = Arc::clone(self);
        self.spawn("watch-majority", async move { node.watch_majority().await });
        let node = Arc::clone(self);
        self.spawn("watch-raft", async move { node.watch_raft().await });
    }

    /// Runs a task until it ends or the node is closed.
    fn spawn(&self, name: &'static str, future: impl Future<Output = ()> + Send + 'static) {
        let stop = self.tasks.stop();
        self.tasks.spawn(name, async move {
            stop.run_until_cancelled(future).await;
        });
    }

    /// Returns the entry that this node should have in the membership.
    pub(crate) fn as_peer(&self) -> RaftPeer {
        RaftPeer {
            name: self.options.name.clone(),
            address: self.options.address.clone(),
            proofs: ExpectedProofs::OfAll,
            format: self.options.format,
        }
    }

    /// Returns the request with which this node joins the cluster or corrects its entry, or only
    /// `asks` whether its storage is that of the cluster.
    pub(crate) fn join_request(&self, asks: bool) -> LeaderRequest {
        let (storage, stores) = (self.options.storage, self.options.stores.clone());
        LeaderRequest::Join { id: self.id, peer: self.as_peer(), storage, stores, asks }
    }

    pub(crate) fn timings(&self) -> &ConsensusTimings {
        &self.options.timings
    }

    pub(crate) fn is_removed(&self) -> bool {
        matches!(
            *self.standing.borrow(),
            ClusterParticipation::Removed | ClusterParticipation::Forgotten
        )
    }

    /// Returns the leader that this node knows of.
    pub(crate) fn leader(&self) -> Option<NodeContact> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        let id = metrics.current_leader?;
        let peer = metrics.membership_config.membership().get_node(&id)?;
        Some(NodeContact { id, address: peer.address.clone() })
    }

    /// Sends a request to the leader, directly or through the node that this one takes for the
    /// leader. Tries again until the operation's time is up if there is no leader or it does not
    /// respond.
    pub(crate) async fn request(
        &self,
        request: LeaderRequest,
    ) -> Result<ConsensusResponse, ConsensusError> {
        let deadline = Instant::now() + self.timings().operation;
        let mut hint = None;
        loop {
            if self.is_removed() {
                return Err(ConsensusError::Removed);
            }
            let leader = hint.take().or_else(|| self.leader());
            let within = deadline.saturating_duration_since(Instant::now());
            let result = match leader {
                Some(leader) if leader.id == self.id => self.lead(request.clone()).await,
                Some(leader) => {
                    self.outbound
                        .call_node(&leader, ConsensusRequest::Lead(request.clone()), within)
                        .await
                }
                None => Err(if self.outbound.cluster().is_none() {
                    ConsensusError::NoCluster
                } else {
                    ConsensusError::NoLeader
                }),
            };
            match &result {
                Err(ConsensusError::NotLeader { leader }) => {
                    hint = leader.clone().filter(|leader| leader.id != self.id)
                }
                Err(
                    ConsensusError::NoLeader
                    | ConsensusError::Unreachable { .. }
                    | ConsensusError::Busy,
                ) => {}
                _ => return result,
            }
            if Instant::now() + RETRY_AFTER >= deadline {
                return result.map_err(|error| {
                    if matches!(error, ConsensusError::NotLeader { .. }) {
                        ConsensusError::NoLeader
                    } else {
                        error
                    }
                });
            }
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }

    /// Records that this node was removed from its cluster, and stops Raft. Only the cluster's name
    /// is kept.
    pub(crate) async fn end_as(&self, removed: ClusterParticipation) {
        if self.is_removed() {
            return;
        }
        if let Err(error) = self.store.set_removed().await {
            tracing::error!(error = %zot_runtime::telemetry::chain(&*error), "could not record that this node was removed from its cluster");
        }
        self.standing.send_replace(removed);
        tracing::warn!(node = %self.id, "this node was removed from its cluster");
        if timeout(self.timings().operation, self.raft.shutdown()).await.is_err() {
            tracing::warn!("Raft did not stop in time");
        }
        self.applied.forget();
    }

    /// Reports the node as failed when Raft stops because of the disk.
    async fn watch_raft(&self) {
        let mut metrics = self.raft.metrics();
        let Ok(stopped) = metrics.wait_for(|metrics| metrics.running_state.is_err()).await else {
            return;
        };
        if let Err(error) = &stopped.running_state
            && !self.is_removed()
            && !self.tasks.stop().is_cancelled()
        {
            tracing::error!(%error, "this node takes no part in its cluster until it is restarted");
            self.standing.send_replace(ClusterParticipation::Failed(error.to_string()));
        }
    }
}
