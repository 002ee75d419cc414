//! Probes unresponsive members in the background, so that no client request has to wait for them.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use tokio::{sync::mpsc, time::timeout};
use zot_timing::ExponentialBackoff;

use super::{
    members::{MemberBackend, PONG_WITHIN},
    owner_directory::OwnerDirectory,
};

/// The pauses before a member is tried again. A new view ends a pause, because it may contain the
/// returned member.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_millis(250), Duration::from_secs(8));

/// Probes every lost member until it is dropped.
pub(super) async fn probe_lost_members(
    directory: Arc<OwnerDirectory>,
    mut losses: mpsc::UnboundedReceiver<Arc<MemberBackend>>,
) {
    let mut probing = FuturesUnordered::new();
    loop {
        tokio::select! {
            lost = losses.recv() => match lost {
                Some(backend) => probing.push(probe_member(&directory, backend)),
                None => return,
            },
            Some(()) = probing.next() => {}
        }
    }
}

/// Pings a member until it responds or leaves the cluster.
async fn probe_member(directory: &OwnerDirectory, backend: Arc<MemberBackend>) {
    // The reason of a refusal is logged already.
    if !directory.is_refused_by(&backend.address) {
        tracing::warn!(
            address = backend.address,
            "{} is not responding: requests go to other nodes first",
            backend.address
        );
    }
    let mut backoff = BACKOFF;
    while backend.is_lost() && directory.has_member(&backend.address) {
        if timeout(backoff.next_pause(), directory.changed()).await.is_ok() {
            backoff.reset();
        }
        if backend.responds_within(PONG_WITHIN).await {
            directory.note_welcome(&backend.address);
            backend.find();
        }
    }
    // If the member is lost again, it is probed again.
    backend.find();
    tracing::info!(address = backend.address, "{} receives requests again", backend.address);
}
