//! Decides which identity a node has after a restart.
//!
//! A node that its cluster removed in the meantime takes a new identity and asks to join. The
//! members know that the old identity is gone, and the old state is useless.

use std::sync::Arc;

use futures::{StreamExt as _, stream::FuturesUnordered};
use tokio::time::timeout;
use zot_cluster::{MemberStorage, NodeId};

use crate::{
    error::{BoxError, ConsensusOpenError, NodeContact},
    options::{ConsensusOptions, ConsensusTransport},
    outbound::ConsensusSender,
    random::RandomSource,
    store::ConsensusStore,
};

/// Returns the sender of messages for the identity in `store`. With local storage, a node that was
/// removed is an error.
pub(crate) async fn identify(
    store: &ConsensusStore,
    options: &ConsensusOptions,
    random: &RandomSource,
    transport: Arc<dyn ConsensusTransport>,
) -> Result<ConsensusSender, ConsensusOpenError> {
    let failed = |source: BoxError| ConsensusOpenError::Directory {
        directory: options.directory.clone(),
        source,
    };
    let contact = |id| NodeContact { id, address: options.address.clone() };
    let (id, cluster) = (store.node(random).map_err(failed)?, store.cluster().map_err(failed)?);
    let outbound = ConsensusSender::new(contact(id), cluster, Arc::clone(&transport));
    if !store.removed().map_err(failed)? && !was_removed(&outbound, options).await {
        return Ok(outbound);
    }
    if options.storage == MemberStorage::Local {
        store.set_removed().await.map_err(failed)?;
        return Err(ConsensusOpenError::Removed { directory: options.directory.clone() });
    }
    let new = NodeId(random.next());
    store.renew(new).await.map_err(failed)?;
    tracing::warn!(node = %new, "this node was removed from its cluster as {id}: it asks to join as a new node, {new}");
    Ok(ConsensusSender::new(contact(new), None, transport))
}

/// Asks the leader whether this node is still a member. If no leader responds soon, the node finds
/// out later.
async fn was_removed(outbound: &ConsensusSender, options: &ConsensusOptions) -> bool {
    if outbound.cluster().is_none() {
        return false;
    }
    let within = options.timings.presence * 2;
    let others = options.seeds.iter().filter(|address| **address != options.address);
    let mut asked: FuturesUnordered<_> =
        others.map(|address| outbound.say_present(address, None, within)).collect();
    let reported = async {
        while let Some(response) = asked.next().await {
            if let Ok(is_member) = response {
                return !is_member;
            }
        }
        false
    };
    timeout(within, reported).await.unwrap_or(false)
}
