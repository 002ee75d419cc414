//! How a node finds its cluster, or forms a new one.
//!
//! Only the first configured node forms a cluster. Before that, a quorum of the configured nodes
//! must have responded; with local storage, all of them. None of those may belong to a cluster or
//! have been removed from one. So a first node that lost its directory finds the others and joins
//! them, instead of forming a second cluster.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::join_all;
use tokio::time::sleep;
use zot_cluster::{ClusterId, MemberStorage, NodeId};
use zot_timing::{ExponentialBackoff, jitter_by};

use crate::{
    error::{ConsensusError, NodeContact, do_not},
    node::{ClusterParticipation, ConsensusNode},
    raft::{ExpectedProofs, RaftPeer},
    wire::{ConsensusRequest, ConsensusResponse, NodeDescription},
};

/// The pauses between attempts.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_millis(100), Duration::from_secs(2));

/// The responses of the configured nodes with their addresses, in the order of the configuration.
pub(crate) type Seeds = Vec<(String, Result<NodeDescription, ConsensusError>)>;

/// The next step of a node without a cluster.
#[derive(Debug, PartialEq, Eq)]
enum FormingStep {
    /// Ask the nodes at these addresses to join their cluster.
    Join(Vec<String>),
    /// Form a cluster of these nodes.
    Form(BTreeMap<NodeId, RaftPeer>),
    /// Wait, for this reason.
    Wait(String),
}

impl ConsensusNode {
    /// Tries until this node is in a cluster.
    pub(crate) async fn find_cluster(self: Arc<Self>) {
        let mut backoff = BACKOFF;
        while !self.is_in() {
            let reason = match self.next_step().await {
                FormingStep::Join(addresses) => self.request_join(addresses).await,
                FormingStep::Form(nodes) => self.form(nodes).await,
                FormingStep::Wait(reason) => reason,
            };
            self.wait_for(reason);
            sleep(jitter_by(backoff.next_pause(), self.random.fraction())).await;
        }
        *self.misplaced.lock() = None;
        if self.returns {
            self.wait_for("a response from its cluster".to_owned());
        } else if !self.is_removed() {
            self.be_member();
            tracing::info!(node = %self.id, name = self.options.name, "this node is a member of its cluster");
        }
    }

    /// Returns whether this node is a member, as far as it knows.
    fn is_in(&self) -> bool {
        let in_log = || self.membership().get_node(&self.id).is_some();
        let by_itself = self.returns || self.store.founded().unwrap_or(false);
        self.is_removed() || if by_itself { in_log() } else { self.is_agreed_on() }
    }

    /// Returns whether the cluster agreed that this node is a member. The log and the leader are no
    /// proof for a new node: the leader that accepted it may have lost the others before they
    /// agreed.
    pub(crate) fn is_agreed_on(&self) -> bool {
        self.applied.with(|agreed| agreed.membership.membership().get_node(&self.id).is_some())
    }

    async fn next_step(&self) -> FormingStep {
        if self.is_alone() {
            return FormingStep::Form([(self.id, self.as_peer())].into());
        }
        let seeds: Seeds = self
            .query_seeds()
            .await
            .into_iter()
            .map(|(address, hello)| self.expect_hello(address, hello))
            .collect();
        let misplaced = seeds.iter().find_map(|(_, hello)| match hello {
            Err(error @ (ConsensusError::OtherStorage | ConsensusError::OtherStore(_))) => {
                Some(error.clone())
            }
            _ => None,
        });
        let step = step(self.id, &seeds, self.is_bound(), self.options.storage);
        let misplaced = misplaced.filter(|_| matches!(step, FormingStep::Wait(_)));
        self.misplaced.lock().clone_from(&misplaced);
        misplaced
            .map_or(step, |error| FormingStep::Wait(format!("a correct configuration: {error}")))
    }

    /// Ignores the response of a node that keeps images elsewhere: this node neither joins it nor
    /// forms a cluster with it.
    fn expect_hello(
        &self,
        address: String,
        hello: Result<NodeDescription, ConsensusError>,
    ) -> (String, Result<NodeDescription, ConsensusError>) {
        let hello = hello.and_then(|hello| {
            if hello.storage.is_some_and(|storage| storage != self.options.storage) {
                return Err(ConsensusError::OtherStorage);
            }
            match self.options.stores.difference(&hello.stores, &address) {
                Some(difference) => Err(ConsensusError::OtherStore(difference)),
                None => Ok(hello),
            }
        });
        (address, hello)
    }

    /// Asks the configured nodes who they are, and remembers the addresses of those in this node's
    /// cluster.
    pub(crate) async fn query_seeds(&self) -> Seeds {
        let addresses = self.seeds.lock().clone();
        let within = self.timings().presence * 2;
        let ask = |address: String| async move {
            if address == self.options.address {
                return (address, Ok(self.own_hello()));
            }
            let response =
                self.outbound.call(&address, None, ConsensusRequest::Hello, within).await;
            (address, response.and_then(as_hello))
        };
        let seeds: Seeds = join_all(addresses.into_iter().map(ask)).await;
        let ours = self.outbound.cluster();
        for (address, hello) in &seeds {
            if let Ok(hello) = hello
                && ours.is_some()
                && hello.cluster == ours
            {
                self.outbound.met(&NodeContact { id: hello.id, address: address.clone() });
            }
        }
        seeds
    }

    /// Returns whether the configuration names no other node.
    fn is_alone(&self) -> bool {
        !self.is_bound() && self.seeds.lock().iter().all(|address| *address == self.options.address)
    }

    /// Returns whether this node can only return to an existing cluster. A node that founded a
    /// cluster and stopped at once may still form it.
    fn is_bound(&self) -> bool {
        let belongs = self.outbound.cluster().is_some() && !self.store.founded().unwrap_or(false);
        belongs || self.store.was_removed_before().unwrap_or(true)
    }

    /// Returns what this node says about itself.
    pub(crate) fn own_hello(&self) -> NodeDescription {
        let (name, cluster) = (self.options.name.clone(), self.outbound.cluster());
        let (storage, stores) = (Some(self.options.storage), self.options.stores.clone());
        NodeDescription {
            id: self.id,
            name,
            cluster,
            bound: self.is_bound(),
            proofs: ExpectedProofs::OfAll,
            storage,
            stores,
            heartbeats: self.store_heartbeats.get().map(|last| last()).unwrap_or_default(),
        }
    }

    /// Asks to join, and returns what the node waits for next.
    async fn request_join(&self, addresses: Vec<String>) -> String {
        let mut refused = String::new();
        for address in addresses {
            match self.request_join_via(&address).await {
                Ok(()) => return "the cluster to accept this node".to_owned(),
                Err(error) => refused = format!("the cluster of {address}: {error}"),
            }
        }
        refused
    }

    /// Asks the node at an address, or the leader that it names.
    async fn request_join_via(&self, address: &str) -> Result<(), ConsensusError> {
        let request = || ConsensusRequest::Lead(self.join_request(false));
        let within = self.timings().operation;
        let response = match self.outbound.call(address, None, request(), within).await {
            Err(ConsensusError::NotLeader { leader: Some(leader) }) => {
                self.outbound.call(&leader.address, Some(leader.id), request(), within).await
            }
            other => other,
        };
        match response {
            // Until there is another leader, members name the last one. It may have lost its
            // directory, and may even have been at this address.
            Err(ConsensusError::OtherNode | ConsensusError::NotLeader { .. }) => {
                Err(ConsensusError::NoLeader)
            }
            other => other.map(drop),
        }
    }

    /// Forms a cluster. The other nodes learn of it when they are asked to vote.
    async fn form(&self, nodes: BTreeMap<NodeId, RaftPeer>) -> String {
        let names: Vec<String> =
            nodes.values().map(|peer| format!("{} ({})", peer.name, peer.address)).collect();
        tracing::info!(members = names.join(", "), "forming a cluster of {}", names.join(", "));
        let cluster = self
            .outbound
            .cluster()
            .unwrap_or_else(|| ClusterId::new(uuid::Uuid::new_v4().to_string()));
        if let Err(error) = self.belong_to(cluster, true).await {
            return format!("its disk: {error}");
        }
        match self.raft.initialize(nodes).await {
            Ok(()) => "the first election".to_owned(),
            Err(error) => format!("a cluster to be formed: {error}"),
        }
    }

    /// Records and logs what this node waits for, if that changed.
    fn wait_for(&self, reason: String) {
        let waiting = ClusterParticipation::Waiting(reason.clone());
        self.standing.send_if_modified(|standing| {
            let changed =
                *standing != waiting && matches!(standing, ClusterParticipation::Waiting(_));
            if changed {
                tracing::info!(node = %self.id, "waiting for {reason}");
                *standing = waiting;
            }
            changed
        });
    }
}

fn as_hello(response: ConsensusResponse) -> Result<NodeDescription, ConsensusError> {
    match response {
        ConsensusResponse::Hello(hello) => Ok(hello),
        _ => Err(ConsensusError::Malformed("the response does not match the request".to_owned())),
    }
}

/// Decides the next step by the responses of the configured nodes. A `bound` node can only return
/// to an existing cluster.
fn step(me: NodeId, seeds: &Seeds, bound: bool, storage: MemberStorage) -> FormingStep {
    let there: Vec<(&str, &NodeDescription)> = seeds
        .iter()
        .filter_map(|(address, hello)| Some((address.as_str(), hello.as_ref().ok()?)))
        .collect();
    let in_cluster = |(address, hello): &(&str, &NodeDescription)| {
        (hello.id != me && hello.cluster.is_some()).then(|| (*address).to_owned())
    };
    let members: Vec<String> = there.iter().filter_map(in_cluster).collect();
    if !members.is_empty() {
        return FormingStep::Join(members);
    }
    if bound {
        return FormingStep::Wait("its cluster to accept it".to_owned());
    }
    // Its cluster may only be unreachable.
    if let Some((address, _)) = there.iter().find(|(_, hello)| hello.bound) {
        return FormingStep::Wait(format!(
            "the cluster that {address} was in (if it is gone, empty `cluster.directory` there)"
        ));
    }
    let is_first =
        seeds.first().is_some_and(|(_, first)| first.as_ref().is_ok_and(|hello| hello.id == me));
    if !is_first {
        let first = seeds.first().map_or("another node", |(address, _)| address);
        return FormingStep::Wait(format!("{first} to form a cluster"));
    }
    let (enough, wanted) = match storage {
        MemberStorage::Shared => {
            (there.len() * 2 > seeds.len(), "a quorum of the configured nodes")
        }
        // Repositories stay where the first view places them: no node can join later.
        MemberStorage::Local => (there.len() == seeds.len(), "all configured nodes"),
    };
    if !enough {
        let silent: Vec<String> = seeds
            .iter()
            .filter(|(_, hello)| hello.is_err())
            .map(|(address, _)| address.clone())
            .collect();
        return FormingStep::Wait(format!("{wanted}: {} not respond", do_not(&silent)));
    }
    let peer = |address: &str, hello: &NodeDescription| RaftPeer {
        name: hello.name.clone(),
        address: address.to_owned(),
        proofs: hello.proofs,
        format: 0,
    };
    FormingStep::Form(
        there.into_iter().map(|(address, hello)| (hello.id, peer(address, hello))).collect(),
    )
}

#[cfg(test)]
mod tests;
