//! Replication status: progress, queued changes and failures.

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;
use tokio::time::{sleep, timeout};
use zot_admin::{PeerStatus, RepositoryStatus};
use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_runtime::telemetry::chain;

use super::{Replicator, metrics, peer::ReplicationPeer};

/// How often the metrics are updated. Each change that waits makes that a millisecond rarer,
/// because they are counted.
const MEASURE_EVERY: Duration = Duration::from_secs(10);
/// How long the status waits for the lists of repositories.
const LISTED_WITHIN: Duration = Duration::from_secs(5);

impl Replicator {
    /// Returns the state of each site and target, for the repositories of this process.
    #[boxed]
    pub async fn status(&self) -> Vec<PeerStatus> {
        let (peers, mut all): (Vec<_>, _) = (self.peers().collect(), Vec::new());
        for peer in peers {
            all.push(self.status_of(peer).await);
        }
        all
    }

    /// Like [`Self::status`], and counts the repositories that match each peer's patterns. That
    /// lists all repositories, also at other sites.
    #[boxed]
    pub async fn status_with_matches(&self) -> Vec<PeerStatus> {
        let statuses: Vec<_> = self.peers().map(|peer| self.counted_status_of(peer)).collect();
        join_all(statuses).await
    }

    async fn counted_status_of(&self, peer: &ReplicationPeer) -> PeerStatus {
        let mut status = self.status_of(peer).await;
        let source = self.sites.iter().find(|site| site.peer.name == peer.name && site.receives());
        let listing = self.list_repositories(source.map(|site| &**site));
        if source.is_none_or(|site| site.is_connected())
            && let Ok(Ok(all)) = timeout(LISTED_WITHIN, listing).await
        {
            let matching = all.iter().filter(|name| peer.selection.has(name)).count();
            status.matching_repositories = Some(matching as u64);
            status.warning = peer.selection.mismatch(&all);
        }
        status
    }

    async fn status_of(&self, peer: &ReplicationPeer) -> PeerStatus {
        let (mut waiting, mut unread) = (BTreeMap::new(), None);
        for store in &self.stores.all {
            match store.replication.count_waiting(peer.queue).await {
                Ok(counted) => waiting.extend(counted),
                Err(error) => unread = Some(format!("could not read the queue: {}", chain(&error))),
            }
        }
        let noted = peer.progress.noted.lock();
        let mut repositories: BTreeMap<&RepositoryName, RepositoryStatus> = BTreeMap::new();
        for (name, progress) in noted.repositories.iter().filter(|(name, _)| self.owns(name)) {
            let taking = progress.taking.as_ref().map(|(_, failure)| failure);
            let status = repositories.entry(name).or_default();
            status.failure =
                progress.sending.as_ref().or(progress.offering.as_ref()).or(taking).cloned();
            (status.sent_unix_ms, status.received_unix_ms) =
                (progress.sent_unix_ms, progress.received_unix_ms);
        }
        for (name, changes) in &waiting {
            let status = repositories.entry(name).or_default();
            (status.waiting, status.waiting_since_unix_ms) =
                (changes.count, Some(changes.since_unix_ms));
        }
        let named = |(name, status): (&RepositoryName, _)| RepositoryStatus {
            name: name.to_string(),
            ..status
        };
        PeerStatus {
            name: peer.name.clone(),
            direction: peer.direction.to_owned(),
            failure: unread
                .or_else(|| noted.unreachable.clone())
                .or_else(|| noted.unlisted.clone()),
            matching_repositories: None,
            warning: None,
            waiting: waiting.values().map(|changes| changes.count).sum(),
            waiting_since_unix_ms: waiting.values().map(|changes| changes.since_unix_ms).min(),
            compared_unix_ms: noted.compared_unix_ms,
            clock_ahead_ms: noted.clock_ahead_ms,
            conflicts: noted.conflicts,
            last_conflict: noted.last_conflict.clone(),
            repositories: repositories.into_iter().map(named).collect(),
        }
    }

    /// Keeps the metrics up to date until the future is dropped.
    pub(super) async fn keep_measuring(&self) {
        loop {
            let mut pause = MEASURE_EVERY;
            for status in self.status().await {
                pause += Duration::from_millis(status.waiting);
                let now = self.now_unix_ms();
                let waited =
                    status.waiting_since_unix_ms.map_or(0, |since| now.saturating_sub(since));
                metrics::wait(
                    &status.name,
                    status.waiting,
                    waited,
                    status.first_failure().is_some(),
                );
            }
            sleep(pause).await;
        }
    }
}
