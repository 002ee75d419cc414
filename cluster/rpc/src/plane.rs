//! The interface between this crate and a node's part of the cluster.

use std::{future, net::SocketAddr, sync::Arc};

use bytes::Bytes;
use futures::{StreamExt as _, stream, stream::BoxStream};
use tokio::sync::watch;
use zot_admin::AdminExecutor;
use zot_cluster::{
    AuditedChange, BackgroundActivity, ClusterCall, ClusterState, ClusterView, ContentLossPolicy,
    NodeId, UntrustedCaller,
};
use zot_contract::{BoxError, RegistryChanges};
use zot_macros::boxed;

/// A node's part of the cluster.
#[boxed]
pub trait ClusterPlane: Send + Sync + 'static {
    /// Decides by the proofs of a call whether a process of the cluster sent it. Runs before any
    /// other method. `caller` is for the log.
    fn admit(
        &self,
        call: ClusterCall<'_>,
        proofs: &[Bytes],
        caller: Option<SocketAddr>,
    ) -> Result<(), UntrustedCaller>;

    /// Responds to a message of another node. Only nodes know its content, of at most
    /// [`MESSAGE_BYTES_MAX`](crate::MESSAGE_BYTES_MAX).
    async fn peer(&self, message: Bytes) -> Result<Bytes, PlaneError>;

    /// Returns the current view, then each newer one. It may skip some. See [`views_of`].
    fn views(&self) -> BoxStream<'static, ClusterView>;

    /// Returns what this node changes in the stores from now on.
    fn changes(&self) -> BoxStream<'static, RegistryChanges>;

    /// Returns what this node knows about the cluster.
    async fn status(&self) -> Result<ClusterState, PlaneError>;

    /// Reads from each store of this node, and returns the failures.
    async fn probe_stores(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns what this node does in the background.
    async fn activity(&self) -> BackgroundActivity;

    /// Returns what executes administrative operations on this node.
    fn administration(&self) -> Option<&dyn AdminExecutor> {
        None
    }

    /// Notes the last changes in the audit log of a gateway. [`Self::activity`] returns those of
    /// all gateways.
    fn note_audited(&self, changes: Vec<AuditedChange>);

    /// Moves a member's repositories to the others. It finishes requests in progress.
    async fn drain(&self, node: NodeId) -> Result<(), PlaneError>;

    /// Gives a draining member its share again.
    async fn undrain(&self, node: NodeId) -> Result<(), PlaneError>;

    /// Removes a member from the cluster.
    async fn remove(&self, node: NodeId, loss: ContentLossPolicy) -> Result<(), PlaneError>;

    /// Invites the node at `address` (`host:port`) to this node's cluster.
    async fn join(&self, address: &str) -> Result<(), PlaneError>;
}

/// Why the cluster did not do what it was asked.
#[derive(Debug, thiserror::Error)]
pub enum PlaneError {
    /// It is impossible, for example because there is no such member. The same call fails later
    /// too.
    #[error("{reason}")]
    Refused {
        /// The reason.
        reason: String,
    },
    /// The node refuses calls of this process.
    #[error(transparent)]
    Disbelieved(UntrustedCaller),
    /// The members cannot agree at the moment, or the node does not respond. The same call may
    /// succeed later.
    #[error("the cluster does not respond")]
    Unavailable(#[source] BoxError),
}

/// Returns a channel's value, then each newer one, until the sender is gone.
pub fn updates<T: Clone + Send + Sync + 'static>(
    mut receiver: watch::Receiver<T>,
) -> BoxStream<'static, T> {
    receiver.mark_changed();
    let next = async |mut receiver: watch::Receiver<T>| {
        receiver.changed().await.ok()?;
        let value = receiver.borrow_and_update().clone();
        Some((value, receiver))
    };
    stream::unfold(receiver, next).boxed()
}

/// Returns a node's views from the first one on, until it forgets them.
pub fn views_of(
    views: watch::Receiver<Option<Arc<ClusterView>>>,
) -> BoxStream<'static, ClusterView> {
    let changes = updates(views)
        .skip_while(|view| future::ready(view.is_none()))
        .take_while(|view| future::ready(view.is_some()));
    changes.filter_map(|view| future::ready(view.map(|view| ClusterView::clone(&view)))).boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn updates_begin_with_what_there_is_and_end_with_their_sender() {
        let (sender, receiver) = watch::channel(1);
        let mut updates = updates(receiver);
        assert_eq!(updates.next().await, Some(1));
        sender.send_replace(2);
        sender.send_replace(3);
        assert_eq!(updates.next().await, Some(3));
        drop(sender);
        assert_eq!(updates.next().await, None);
    }
}
