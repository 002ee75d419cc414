//! Sends messages to other nodes, for Raft and for this crate.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
    sync::Arc,
    time::Duration,
};

use openraft::{
    AnyError, RaftNetwork, RaftNetworkFactory,
    error::{
        Fatal, NetworkError, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable,
    },
    network::{Backoff, RPCOption},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
    },
};
use parking_lot::Mutex;
use zot_cluster::{ClusterId, NodeId};
use zot_timing::ExponentialBackoff;

use crate::{
    error::{ConsensusError, NodeContact},
    options::{ConsensusTransport, TransportError},
    raft::{RaftPeer, Snapshot, Types, Vote},
    wire::{self, ConsensusMessage, ConsensusRequest, ConsensusResponse},
};

/// The pauses before replication tries a node again that does not respond.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_millis(100), Duration::from_secs(1));

/// Sends messages in this node's name.
#[derive(Debug)]
pub(crate) struct ConsensusSender {
    me: NodeContact,
    cluster: Mutex<Option<ClusterId>>,
    transport: Arc<dyn ConsensusTransport>,
    /// The last known address of each node. A node that returned at another address is reached
    /// there before the members agree on it.
    addresses: Mutex<BTreeMap<NodeId, String>>,
    /// The addresses of nodes that refuse messages of this one. Each refusal is logged once.
    refusing: Mutex<BTreeSet<String>>,
}

impl ConsensusSender {
    pub(crate) fn new(
        me: NodeContact,
        cluster: Option<ClusterId>,
        transport: Arc<dyn ConsensusTransport>,
    ) -> Self {
        Self {
            me,
            cluster: Mutex::new(cluster),
            transport,
            addresses: Mutex::default(),
            refusing: Mutex::default(),
        }
    }

    /// Returns this node's identity.
    pub(crate) fn id(&self) -> NodeId {
        self.me.id
    }

    /// Returns the cluster that this node belongs to.
    pub(crate) fn cluster(&self) -> Option<ClusterId> {
        self.cluster.lock().clone()
    }

    pub(crate) fn set_cluster(&self, cluster: ClusterId) {
        *self.cluster.lock() = Some(cluster);
    }

    /// Remembers the address of a node.
    pub(crate) fn met(&self, node: &NodeContact) {
        if node.id != self.me.id {
            self.addresses.lock().insert(node.id, node.address.clone());
        }
    }

    /// Sends a request to the node at an address. With `to`, only that node responds to it.
    pub(crate) async fn call(
        &self,
        address: &str,
        to: Option<NodeId>,
        question: ConsensusRequest,
        within: Duration,
    ) -> Result<ConsensusResponse, ConsensusError> {
        let envelope =
            ConsensusMessage { from: self.me.clone(), to, cluster: self.cluster(), question };
        let message = wire::write(&envelope)?;
        let unreachable =
            |reason: String| ConsensusError::Unreachable { address: address.to_owned(), reason };
        let response =
            tokio::time::timeout(within, self.transport.call(address, message, within)).await;
        let response =
            response.map_err(|_| unreachable(format!("no response within {within:?}")))?;
        self.note_refusal(address, response.as_ref().err());
        let response = response.map_err(|error| unreachable(why(&error)))?;
        wire::read::<Result<ConsensusResponse, ConsensusError>>(&response)?
    }

    /// Logs when a node begins to refuse messages of this one, and when it takes them again.
    fn note_refusal(&self, address: &str, error: Option<&TransportError>) {
        let mut refusing = self.refusing.lock();
        match error {
            Some(TransportError::Disbelieved(why)) if refusing.insert(address.to_owned()) => {
                tracing::warn!(
                    address,
                    "{}: they refuse each other's messages",
                    why.between(address, "this node")
                );
            }
            None if refusing.remove(address) => {
                tracing::info!(address, "{address} accepts messages from this node again")
            }
            _ => {}
        }
    }

    /// Sends a request to a member.
    pub(crate) async fn call_node(
        &self,
        node: &NodeContact,
        question: ConsensusRequest,
        within: Duration,
    ) -> Result<ConsensusResponse, ConsensusError> {
        self.call(&self.address_of(node), Some(node.id), question, within).await
    }

    /// Returns the last known address of a node.
    pub(crate) fn address_of(&self, node: &NodeContact) -> String {
        self.addresses.lock().get(&node.id).unwrap_or(&node.address).clone()
    }

    /// Sends a heartbeat to the node at an address, and to the leader that it names if it does not
    /// lead. Returns whether this node is a member; only a leader that a quorum follows can say so.
    pub(crate) async fn say_present(
        &self,
        address: &str,
        to: Option<NodeId>,
        within: Duration,
    ) -> Result<bool, ConsensusError> {
        let mut response = self.call(address, to, ConsensusRequest::Present, within).await;
        if let Err(ConsensusError::NotLeader { leader: Some(leader) }) = &response
            && leader.id != self.me.id
        {
            response = self.call_node(leader, ConsensusRequest::Present, within).await;
        }
        match response? {
            ConsensusResponse::Present(is_member) => Ok(is_member),
            _ => {
                Err(ConsensusError::Malformed("the response does not match the request".to_owned()))
            }
        }
    }
}

fn why(error: &TransportError) -> String {
    match error {
        TransportError::Disbelieved(why) => why.between("it", "this node"),
        TransportError::Unreachable(source) | TransportError::Failed(source) => {
            zot_runtime::telemetry::chain(&**source).to_string()
        }
    }
}

/// Makes Raft's connections.
#[derive(Debug)]
pub(crate) struct RaftConnector(pub(crate) Arc<ConsensusSender>);

/// Raft's connection to one node.
#[derive(Debug)]
pub(crate) struct RaftConnection {
    outbound: Arc<ConsensusSender>,
    node: NodeContact,
}

impl RaftNetworkFactory<Types> for RaftConnector {
    type Network = RaftConnection;

    async fn new_client(&mut self, target: NodeId, peer: &RaftPeer) -> RaftConnection {
        RaftConnection {
            outbound: Arc::clone(&self.0),
            node: NodeContact { id: target, address: peer.address.clone() },
        }
    }
}

type RpcError = RPCError<NodeId, RaftPeer, RaftError<NodeId>>;

impl RaftConnection {
    async fn call(
        &self,
        question: ConsensusRequest,
        within: Duration,
    ) -> Result<ConsensusResponse, RpcError> {
        self.outbound.call_node(&self.node, question, within).await.map_err(|error| match error {
            // No node is there, or another one: openraft pauses before it tries again.
            ConsensusError::Unreachable { .. }
            | ConsensusError::OtherNode
            | ConsensusError::OtherCluster
            | ConsensusError::Removed => RPCError::Unreachable(Unreachable::new(&error)),
            other => RPCError::Network(NetworkError::new(&other)),
        })
    }
}

fn misfit() -> AnyError {
    AnyError::error("the response does not match the request")
}

impl RaftNetwork<Types> for RaftConnection {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<NodeId>, RpcError> {
        match self.call(ConsensusRequest::Append(request), option.hard_ttl()).await? {
            ConsensusResponse::Append(response) => Ok(response),
            _ => Err(RPCError::Network(NetworkError::from(misfit()))),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<NodeId>,
        option: RPCOption,
    ) -> Result<VoteResponse<NodeId>, RpcError> {
        match self.call(ConsensusRequest::Vote(request), option.hard_ttl()).await? {
            ConsensusResponse::Vote(response) => Ok(response),
            _ => Err(RPCError::Network(NetworkError::from(misfit()))),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<NodeId>, StreamingError<Types, Fatal<NodeId>>> {
        let question =
            ConsensusRequest::Snapshot { vote, meta: snapshot.meta, state: *snapshot.snapshot };
        let answer = tokio::select! {
            answer = self.outbound.call_node(&self.node, question, option.hard_ttl()) => answer,
            closed = cancel => return Err(StreamingError::Closed(closed)),
        };
        match answer {
            Ok(ConsensusResponse::Snapshot(response)) => Ok(response),
            Ok(_) => Err(StreamingError::Network(NetworkError::from(misfit()))),
            Err(error) => Err(StreamingError::Unreachable(Unreachable::new(&error))),
        }
    }

    fn backoff(&self) -> Backoff {
        let mut backoff = BACKOFF;
        Backoff::new(std::iter::repeat_with(move || backoff.next_pause()))
    }
}
