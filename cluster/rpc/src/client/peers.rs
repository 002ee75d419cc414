//! Sends messages from one node to others.

use std::{collections::HashMap, fmt, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::timeout;
use tonic::transport::Channel;
use zot_cluster::UntrustedCaller;
use zot_contract::BoxError;
use zot_macros::boxed;
use zot_proto::v1::{PeerMessage, cluster_service_client::ClusterServiceClient};

use crate::{
    InvalidAddress, MESSAGE_BYTES_MAX, NodeDialer, PlaneError,
    status::{Refusal, is_of_the_way, plane_error},
};

/// The most peers with a connection. One more replaces the least recently used.
const PEERS_MAX: usize = 128;

/// Sends messages to other nodes, each with its proof, over one connection per node.
pub struct PeerTransport {
    dialer: NodeDialer,
    peers: Mutex<PeerChannels>,
}

#[derive(Default)]
struct PeerChannels {
    /// The connections by address, with the time of their last use.
    channels: HashMap<String, (u64, Channel)>,
    uses: u64,
}

/// Why a peer gave no response.
#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    /// It refuses messages of this node, and did not handle it.
    #[error("{}", .why.between(.address, "this node"))]
    Disbelieved {
        /// The address.
        address: String,
        /// The reason.
        why: UntrustedCaller,
    },
    /// It could not be reached, or did not respond in time. It may have handled the message.
    #[error("reach node at {address}")]
    Unreachable {
        /// The address.
        address: String,
        /// The reason.
        #[source]
        source: BoxError,
    },
    /// It responded with an error.
    #[error("deliver the message to the node at {address}")]
    Failed {
        /// The address.
        address: String,
        /// The error.
        #[source]
        source: BoxError,
    },
}

impl PeerTransport {
    /// Returns a transport that connects when it is used. Needs a tokio runtime.
    pub fn new(dialer: NodeDialer) -> Self {
        Self { dialer, peers: Mutex::default() }
    }

    /// Sends `message` to the node at `address` and returns its response.
    #[boxed]
    pub async fn call(
        &self,
        address: &str,
        message: Bytes,
        within: Duration,
    ) -> Result<Bytes, PeerError> {
        let unreachable =
            |source: BoxError| PeerError::Unreachable { address: address.to_owned(), source };
        let channel = self.channel(address).map_err(|error| unreachable(error.into()))?;
        let mut client =
            ClusterServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let request = self.dialer.prover().request(PeerMessage { content: message });
        match timeout(within, client.peer(request)).await {
            Ok(Ok(answer)) => Ok(answer.into_inner().content),
            Ok(Err(refusal)) => Err(peer_error(address, &refusal)),
            Err(_) => {
                Err(unreachable(format!("no response within {} ms", within.as_millis()).into()))
            }
        }
    }

    fn channel(&self, address: &str) -> Result<Channel, InvalidAddress> {
        let mut peers = self.peers.lock();
        peers.uses += 1;
        let now = peers.uses;
        if let Some((used, channel)) = peers.channels.get_mut(address) {
            *used = now;
            return Ok(channel.clone());
        }
        let channel = self.dialer.channel(address)?;
        peers.make_room();
        peers.channels.insert(address.to_owned(), (now, channel.clone()));
        Ok(channel)
    }
}

impl PeerChannels {
    fn make_room(&mut self) {
        let oldest = self
            .channels
            .iter()
            .min_by_key(|(_, (used, _))| *used)
            .map(|(address, _)| address.clone());
        if let Some(oldest) = oldest.filter(|_| self.channels.len() >= PEERS_MAX) {
            self.channels.remove(&oldest);
        }
    }
}

fn peer_error(address: &str, refusal: &Refusal) -> PeerError {
    let address = address.to_owned();
    match plane_error(refusal) {
        PlaneError::Disbelieved(why) => PeerError::Disbelieved { address, why },
        error if is_of_the_way(refusal) => PeerError::Unreachable { address, source: error.into() },
        error => PeerError::Failed { address, source: error.into() },
    }
}

impl fmt::Debug for PeerTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerTransport")
            .field("peers", &self.peers.lock().channels.len())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn connections_are_kept_to_a_bounded_number_of_peers() {
        let transport = PeerTransport::new(NodeDialer::plain());
        for port in 1..=PEERS_MAX + 10 {
            transport.channel(&format!("127.0.0.1:{port}")).unwrap();
            transport.channel("127.0.0.1:1").unwrap();
        }
        let peers = transport.peers.lock();
        assert_eq!(peers.channels.len(), PEERS_MAX);
        assert!(peers.channels.contains_key("127.0.0.1:1"), "what is in use stays");
    }
}
