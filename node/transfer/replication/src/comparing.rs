//! Compares all repositories, to find the changes that are in no queue: those from before
//! replication was configured, those that were dropped from a full queue, and those that a site
//! lost with its disk.

use std::{collections::BTreeSet, time::Duration};

use futures::{StreamExt as _, future::BoxFuture, stream};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use zot_contract::{CallContext, Registry, list_all};
use zot_oci::RepositoryName;
use zot_registry_client::PeerError;
use zot_timing::ExponentialBackoff;

use super::{
    Replicator,
    message::FailedChange,
    peer::ReplicationPeer,
    sending::{BACKOFF, ChangeRecipient},
    site::OtherSite,
};

/// The most repositories that are compared at a time.
const REPOSITORIES_AT_A_TIME: usize = 8;
/// How often to poll for repositories that this node has got from another one.
const OWNED_EVERY: Duration = Duration::from_secs(3);

type CompareResult = Result<Vec<FailedChange>, PeerError>;
type CompareRepository<'a> =
    &'a (dyn Fn(RepositoryName) -> BoxFuture<'a, CompareResult> + Send + Sync);

/// One pass through all repositories.
struct ComparisonPass<'a> {
    replicator: &'a Replicator,
    compare: CompareRepository<'a>,
    /// The repositories that are not done. Other nodes may own them.
    left: BTreeSet<RepositoryName>,
    backoff: ExponentialBackoff,
}

impl Replicator {
    /// Takes all changes of a site: now, and after each `compareInterval`.
    pub(super) async fn keep_comparing(&self, site: &OtherSite) {
        let compare = |repository: RepositoryName| -> BoxFuture<'_, CompareResult> {
            Box::pin(async move {
                match self.take(site, &repository, None).await {
                    // A site gets only what its account may read.
                    Err(PeerError::Denied(_)) => Ok(Vec::new()),
                    taken => taken,
                }
            })
        };
        loop {
            let left = self.repositories_of(&site.peer, Some(site)).await;
            let mut pass =
                ComparisonPass { replicator: self, compare: &compare, left, backoff: BACKOFF };
            pass.finish().await;
            site.peer.progress.compared(self.now_unix_ms());
            timeout(site.peer.compare_interval, pass.take_over()).await.ok();
        }
    }

    /// Offers all repositories to a recipient: now, whenever its queue has lost changes, and by its
    /// schedule.
    pub(super) async fn keep_offering(&self, recipient: &dyn ChangeRecipient) {
        let peer = recipient.peer();
        loop {
            let number = self.now_unix_ms();
            let compare = |repository: RepositoryName| -> BoxFuture<'_, CompareResult> {
                Box::pin(async move {
                    let offered = recipient.deliver(self, &repository, None, number).await;
                    peer.progress.offered(&repository, &offered, self.now_unix_ms());
                    offered
                })
            };
            let left = self.repositories_of(peer, None).await;
            let mut pass =
                ComparisonPass { replicator: self, compare: &compare, left, backoff: BACKOFF };
            pass.finish().await;
            if peer.direction != "both" {
                peer.progress.compared(self.now_unix_ms());
            }
            let next = async {
                match recipient.offer_interval() {
                    Some(interval) => sleep(interval).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = peer.has_lost_track.notified() => {}
                () = next => {}
                () = pass.take_over() => {}
            }
        }
    }

    /// Returns the selected repositories here, and those at `site`. Tries until that works.
    async fn repositories_of(
        &self,
        peer: &ReplicationPeer,
        site: Option<&OtherSite>,
    ) -> BTreeSet<RepositoryName> {
        let mut backoff = BACKOFF;
        loop {
            let listed = self.list_repositories(site).await;
            if site.is_some() {
                peer.progress.listed(listed.as_ref().err());
            }
            match listed {
                Ok(names) => {
                    // What a site sends is not among the repositories here until it has arrived.
                    if site.is_some() || peer.direction != "both" {
                        peer.progress.note_mismatch(peer.selection.mismatch(&names));
                    }
                    return names.into_iter().filter(|name| peer.selection.has(name)).collect();
                }
                Err(PeerError::Unreachable { pause, .. }) => sleep(pause).await,
                Err(_) => sleep(backoff.next_pause()).await,
            }
        }
    }

    /// Returns all repositories here and at `site`, selected or not.
    pub(super) async fn list_repositories(
        &self,
        site: Option<&OtherSite>,
    ) -> Result<BTreeSet<RepositoryName>, PeerError> {
        let there = match site {
            Some(site) => site.link.repositories().await?,
            None => Vec::new(),
        };
        Ok(there.into_iter().chain(self.own_repositories().await?).collect())
    }

    /// Returns the repositories here, also those of which only deletions are left.
    async fn own_repositories(&self) -> Result<Vec<RepositoryName>, PeerError> {
        let (registry, cx): (&dyn Registry, _) = (&*self.stores.routed, &CallContext::internal());
        let listing = list_all(|page| async move { registry.list_repositories(cx, &page).await });
        let mut names: Vec<RepositoryName> = listing.await.map_err(PeerError::failed)?;
        for store in &self.stores.all {
            names
                .extend(store.replication.stamped_repositories().await.map_err(PeerError::failed)?);
        }
        Ok(names)
    }
}

impl ComparisonPass<'_> {
    /// Compares each repository of this process once. Waits while the peer is away.
    async fn finish(&mut self) {
        let mut tried = BTreeSet::new();
        while let Some(pause) = self.round(&mut tried).await {
            sleep(pause).await;
        }
    }

    /// Keeps comparing the repositories that failed, and those that this node gets. Never ends.
    async fn take_over(&mut self) {
        let mut tried = BTreeSet::new();
        let mut again_at = Instant::now();
        loop {
            if again_at <= Instant::now() {
                tried.clear();
                again_at = Instant::now() + self.backoff.next_pause();
            }
            sleep_until(again_at.min(Instant::now() + OWNED_EVERY)).await;
            while let Some(pause) = self.round(&mut tried).await {
                sleep(pause).await;
            }
        }
    }

    /// Compares what is left, except for what was `tried`. Ends early with the time to wait if the
    /// peer cannot be reached.
    async fn round(&mut self, tried: &mut BTreeSet<RepositoryName>) -> Option<Duration> {
        let replicator = self.replicator;
        let compare = self.compare;
        let is_due = |name: &&RepositoryName| !tried.contains(*name) && replicator.owns(name);
        let mut due: Vec<RepositoryName> = self.left.iter().filter(is_due).cloned().collect();
        // One request finds out whether the peer is there.
        let others = due.split_off(due.len().min(1));
        for names in [due, others] {
            let comparing =
                stream::iter(names).map(|name| async move { (compare(name.clone()).await, name) });
            let mut comparing = comparing.buffer_unordered(REPOSITORIES_AT_A_TIME);
            while let Some((result, name)) = comparing.next().await {
                match result {
                    Ok(failed) if failed.is_empty() => drop(self.left.remove(&name)),
                    Err(PeerError::Unreachable { pause, .. }) => return Some(pause),
                    Ok(_) | Err(_) => drop(tried.insert(name)),
                }
            }
        }
        None
    }
}
