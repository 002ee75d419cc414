//! The newest view of the cluster that this gateway knows, and the owners that follow from it.
//!
//! A gateway belongs to one cluster. It ignores views of another one until that cluster has
//! replaced its own (`census`).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use zot_cluster::{ClusterView, HashKey, RepositoryPlacement, UntrustedCaller};
use zot_contract::Result;
use zot_rpc::StartingNode;

use super::unavailable;

/// How long a call waits for a newer view that a member named.
const NEWER_VIEW_WITHIN: Duration = Duration::from_secs(2);
/// How long the followed node may lag behind the others before the gateway follows another one.
const BEHIND_MAX: Duration = Duration::from_millis(200);
/// How long a view counts without being repeated. Nodes repeat their views every second. When the
/// followed node dies, the gateway finds another one within this time, so that gateways that
/// followed the same node do not all turn clients away.
const RELIED_ON_FOR: Duration = Duration::from_secs(5);

/// How a view compares with the known one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ViewComparison {
    /// It was newer, and replaced the known one.
    Newer,
    /// It is the known one, or older.
    Known,
    /// It belongs to another cluster.
    OfAnotherCluster,
}

/// The owners of repositories by the newest view. Older views never replace it.
pub(super) struct OwnerDirectory {
    key: HashKey,
    placement: watch::Sender<Option<Arc<RepositoryPlacement>>>,
    /// The number of the newest view that any node named.
    reported: watch::Sender<u64>,
    /// When a node last named its view.
    heard: Mutex<Option<Instant>>,
    /// The addresses of nodes that refuse calls of this gateway. Each refusal is logged once.
    refusing: Mutex<BTreeSet<String>>,
    /// The nodes that are starting, by their addresses.
    starting: Mutex<BTreeMap<String, StartingNode>>,
}

impl OwnerDirectory {
    pub(super) fn new(key: HashKey) -> Self {
        Self {
            key,
            placement: watch::Sender::new(None),
            reported: watch::Sender::new(0),
            heard: Mutex::default(),
            refusing: Mutex::default(),
            starting: Mutex::default(),
        }
    }

    /// Takes over a view if it is newer and belongs to the same cluster.
    pub(super) fn take(&self, view: ClusterView) -> ViewComparison {
        let mut reported = ViewComparison::Newer;
        self.placement.send_if_modified(|known| {
            reported =
                known.as_ref().map_or(ViewComparison::Newer, |known| compare(known.view(), &view));
            if reported == ViewComparison::Newer {
                *known = Some(Arc::new(RepositoryPlacement::new(view, self.key)));
            }
            reported == ViewComparison::Newer
        });
        reported
    }

    /// Changes to the cluster of `view`.
    pub(super) fn replace(&self, view: ClusterView) {
        // The numbers that nodes named belong to the old cluster.
        self.reported.send_replace(0);
        self.placement.send_replace(Some(Arc::new(RepositoryPlacement::new(view, self.key))));
    }

    /// Returns the owners by the newest view.
    pub(super) fn placement(&self) -> Result<Arc<RepositoryPlacement>> {
        self.placement.borrow().clone().ok_or_else(|| match self.starting() {
            Some((_, starting)) => starting.into(),
            None => unavailable("no storage node has sent the list of members yet"),
        })
    }

    fn number(&self) -> Option<u64> {
        self.placement.borrow().as_ref().map(|placement| placement.view().number)
    }

    /// Returns whether a member of the newest view has this address.
    pub(super) fn has_member(&self, address: &str) -> bool {
        self.placement.borrow().as_ref().is_some_and(|placement| {
            placement.view().members.iter().any(|member| member.address == address)
        })
    }

    /// Notes that a node refuses every call of this gateway, because of its configuration.
    pub(super) fn note_refusal(&self, address: &str, why: UntrustedCaller) {
        if self.refusing.lock().insert(address.to_owned()) {
            let placement = self.placement.borrow().clone();
            let member = placement.as_ref().and_then(|placement| {
                placement.view().members.iter().find(|member| member.address == address)
            });
            let node = placement.as_ref().zip(member).map_or_else(
                || address.to_owned(),
                |(placement, member)| placement.view().name_of(member.id),
            );
            tracing::warn!(
                node,
                address,
                "{}: requests go to other nodes",
                why.between(&node, "this gateway")
            );
        }
    }

    /// Notes that a node accepts calls of this gateway.
    pub(super) fn note_welcome(&self, address: &str) {
        if self.refusing.lock().remove(address) {
            tracing::info!(address, "{address} accepts requests from this gateway again");
        }
    }

    /// Notes what a node does that starts, or that it does not start any more.
    pub(super) fn note_start(&self, address: &str, starting: Option<&StartingNode>) {
        let mut all = self.starting.lock();
        match starting {
            Some(starting) => all.insert(address.to_owned(), starting.clone()),
            None => all.remove(address),
        };
    }

    /// Returns a node that is starting.
    pub(super) fn starting(&self) -> Option<(String, StartingNode)> {
        self.starting
            .lock()
            .first_key_value()
            .map(|(address, starting)| (address.clone(), starting.clone()))
    }

    /// Returns whether a node refuses every call of this gateway.
    pub(super) fn is_refused_by(&self, address: &str) -> bool {
        self.refusing.lock().contains(address)
    }

    /// Ends when a newer view arrives.
    pub(super) async fn changed(&self) {
        // The sender lives as long as `self`.
        self.placement.subscribe().changed().await.ok();
    }

    /// Waits for the view with a number, or a newer one, and returns the owners by it.
    pub(super) async fn reach(&self, number: u64) -> Result<Arc<RepositoryPlacement>> {
        let mut placements = self.placement.subscribe();
        self.reported.send_if_modified(|reported| {
            let newer = number > *reported;
            *reported = number.max(*reported);
            newer
        });
        let reached = |placement: &Option<Arc<RepositoryPlacement>>| {
            placement.as_ref().is_some_and(|placement| placement.view().number >= number)
        };
        let placement = timeout(NEWER_VIEW_WITHIN, placements.wait_for(reached)).await;
        let placement = placement.ok().and_then(|placement| placement.ok()?.clone());
        placement.ok_or_else(|| {
            unavailable("the repository has moved, and its new node is not known yet")
        })
    }

    /// Ends when other nodes have known a newer view for a while. Their number is then forgotten,
    /// so that a view that does not exist cannot keep this gateway busy.
    pub(super) async fn fell_behind(&self) {
        let mut reported = self.reported.subscribe();
        loop {
            // The sender lives as long as `self`.
            if reported
                .wait_for(|reported| self.number().is_none_or(|known| *reported > known))
                .await
                .is_err()
            {
                return;
            }
            sleep(BEHIND_MAX).await;
            let reported = self.reported.send_replace(0);
            if self.number().is_none_or(|known| reported > known) {
                return;
            }
        }
    }

    /// Notes that a node named its view.
    pub(super) fn hear(&self) {
        *self.heard.lock() = Some(Instant::now());
    }

    /// Notes that no node responds. The next view that a node names ends this.
    pub(super) fn lose(&self) {
        *self.heard.lock() = None;
    }

    /// Returns whether a node named its view recently, and none was missed since.
    pub(super) fn is_followed(&self) -> bool {
        self.heard.lock().is_some_and(|heard| heard.elapsed() < RELIED_ON_FOR)
    }
}

fn compare(known: &ClusterView, reported: &ClusterView) -> ViewComparison {
    if reported.is_of_another_cluster(known) {
        ViewComparison::OfAnotherCluster
    } else if reported.number > known.number {
        ViewComparison::Newer
    } else {
        ViewComparison::Known
    }
}

#[cfg(test)]
mod tests {
    use zot_cluster::{ClusterId, MemberStorage};

    use super::*;

    fn directory() -> OwnerDirectory {
        OwnerDirectory::new(HashKey::new(*b"loremipsumdolors"))
    }

    fn view(number: u64) -> ClusterView {
        ClusterView { cluster: None, number, storage: MemberStorage::Shared, members: Vec::new() }
    }

    #[test]
    fn views_never_go_back() {
        let directory = directory();
        assert!(directory.placement().is_err());
        let taken = [3, 2, 3].map(|number| directory.take(view(number)));
        assert_eq!(taken, [ViewComparison::Newer, ViewComparison::Known, ViewComparison::Known]);
        assert_eq!(directory.number(), Some(3));
        assert_eq!(directory.take(view(4)), ViewComparison::Newer);
    }

    #[test]
    fn views_of_another_cluster_change_nothing_until_it_takes_the_place() {
        let directory = directory();
        let of = |cluster: &str, number| ClusterView {
            cluster: Some(ClusterId::new(cluster)),
            ..view(number)
        };
        directory.take(of("a", 5));
        let taken = [of("b", 9), of("b", 2), view(5)].map(|view| directory.take(view));
        assert_eq!(
            taken,
            [
                ViewComparison::OfAnotherCluster,
                ViewComparison::OfAnotherCluster,
                ViewComparison::Known
            ]
        );
        directory.replace(of("b", 2));
        assert_eq!(directory.number(), Some(2));
        assert_eq!(directory.take(of("a", 6)), ViewComparison::OfAnotherCluster);
        assert_eq!(directory.take(of("b", 3)), ViewComparison::Newer);
    }

    #[tokio::test(start_paused = true)]
    async fn a_newer_view_is_waited_for_but_not_for_long() {
        let directory = directory();
        directory.take(view(1));
        assert!(directory.reach(2).await.is_err());
        let (reached, ()) = tokio::join!(directory.reach(2), async {
            directory.take(view(3));
        });
        assert_eq!(reached.unwrap().view().number, 3);
    }

    #[tokio::test(start_paused = true)]
    async fn a_view_is_relied_on_for_a_while() {
        let directory = directory();
        assert!(!directory.is_followed());
        directory.hear();
        sleep(RELIED_ON_FOR - Duration::from_millis(1)).await;
        assert!(directory.is_followed());
        sleep(Duration::from_millis(1)).await;
        assert!(!directory.is_followed());
        directory.hear();
        directory.lose();
        assert!(!directory.is_followed(), "nobody has to wait if it is certain");
    }

    #[tokio::test(start_paused = true)]
    async fn being_behind_is_noticed_once() {
        let directory = directory();
        directory.take(view(1));
        assert!(directory.reach(9).await.is_err());
        directory.fell_behind().await;
        assert!(timeout(Duration::from_secs(60), directory.fell_behind()).await.is_err());
    }
}
