//! The changes that this gateway has acknowledged, and that the index may still lack.
//!
//! A push only leaves a record here. Its repository is read when the registry reports the change,
//! or at once when a query comes first. Any read that begins after the record includes the change.

use std::{
    collections::{BTreeSet, HashMap},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};
use tokio_util::sync::CancellationToken;
use zot_contract::RegistryChanges;
use zot_oci::{Digest, RepositoryName};

/// How long all queries together wait for a change, counted from the first of them.
const INDEXED_WITHIN: Duration = Duration::from_secs(2);

/// The changes for which queries wait.
#[derive(Debug)]
pub(crate) struct AcknowledgedChanges {
    pending: Mutex<PendingRepositories>,
    /// Changes when a query begins to wait for a repository that is not being read.
    queries: watch::Sender<()>,
}

#[derive(Debug, Default)]
struct PendingRepositories {
    /// The changes since the last read of each repository began.
    unread: HashMap<RepositoryName, PendingChanges>,
    /// The changes that the reads in progress include.
    reading: HashMap<RepositoryName, PendingChanges>,
}

/// The changes that one read of a repository brings into the index.
#[derive(Debug, Default)]
struct PendingChanges {
    /// The manifests to describe anew.
    manifests: BTreeSet<Digest>,
    /// When queries stop waiting; nothing until the first one waits.
    deadline: Option<Instant>,
    /// Cancelled when the read ends.
    ended: CancellationToken,
}

impl PendingChanges {
    fn is_overdue(&self, now: Instant) -> bool {
        self.deadline.is_some_and(|deadline| deadline <= now)
    }

    /// Returns what a query waits for, and until when.
    fn wait_from(&mut self, now: Instant) -> (CancellationToken, Instant) {
        (self.ended.clone(), *self.deadline.get_or_insert(now + INDEXED_WITHIN))
    }
}

impl AcknowledgedChanges {
    pub(crate) fn new() -> Self {
        Self { pending: Mutex::default(), queries: watch::Sender::new(()) }
    }

    /// Records a change of a repository, with the manifests that it concerns.
    pub(crate) fn record(
        &self,
        name: &RepositoryName,
        manifests: impl IntoIterator<Item = Digest>,
    ) {
        self.pending.lock().unread.entry(name.clone()).or_default().manifests.extend(manifests);
    }

    /// Waits until the index has the changes so far, but not for later ones. It gives up on a
    /// repository whose read fails or takes too long, so that searches survive a failed node.
    pub(crate) async fn wait_until_indexed(&self) {
        let (now, mut awaited, mut is_first) = (Instant::now(), Vec::new(), false);
        {
            let mut pending = self.pending.lock();
            let PendingRepositories { unread, reading } = &mut *pending;
            for (name, changes) in unread {
                // Its next read cannot begin before the overdue one ends.
                if !reading.get(name).is_some_and(|earlier| earlier.is_overdue(now)) {
                    is_first |= changes.deadline.is_none();
                    awaited.push(changes.wait_from(now));
                }
            }
            awaited.extend(reading.values_mut().map(|changes| changes.wait_from(now)));
        }
        if is_first {
            self.queries.send_replace(());
        }
        for (ended, deadline) in awaited.into_iter().filter(|(_, deadline)| *deadline > now) {
            timeout_at(deadline, ended.cancelled()).await.ok();
        }
    }

    /// Changes whenever queries need the [unread](Self::unread) repositories.
    pub(super) fn waiting_queries(&self) -> watch::Receiver<()> {
        self.queries.subscribe()
    }

    /// Names the repositories that have changed since their last read began.
    pub(super) fn unread(&self) -> RegistryChanges {
        let pending = self.pending.lock();
        let repositories = pending.unread.keys().map(|name| (name.clone(), BTreeSet::new()));
        RegistryChanges { repositories: repositories.collect(), ..RegistryChanges::default() }
    }

    /// Waits until a query needs the next read of a repository.
    pub(super) async fn until_awaited(&self, name: &RepositoryName) {
        let is_awaited = |(): &()| {
            self.pending.lock().unread.get(name).is_some_and(|changes| changes.deadline.is_some())
        };
        self.waiting_queries().wait_for(is_awaited).await.ok();
    }

    /// Notes that a read of a repository begins. Returns the manifests to describe anew.
    pub(super) fn begin_read(&self, name: &RepositoryName) -> BTreeSet<Digest> {
        let mut pending = self.pending.lock();
        let Some(mut changes) = pending.unread.remove(name) else { return BTreeSet::new() };
        let manifests = std::mem::take(&mut changes.manifests);
        pending.reading.insert(name.clone(), changes);
        manifests
    }

    /// Releases the queries that wait for the read of a repository.
    pub(super) fn end_read(&self, name: &RepositoryName) {
        if let Some(changes) = self.pending.lock().reading.remove(name) {
            changes.ended.cancel();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_query_waits_for_a_read_that_began_after_the_change_and_for_no_later_change() {
        let (changes, name) = (AcknowledgedChanges::new(), "app".parse().unwrap());
        changes.begin_read(&name);
        changes.record(&name, None);
        let mut query = changes.wait_until_indexed().boxed();
        assert!((&mut query).now_or_never().is_none());
        assert!(changes.until_awaited(&name).now_or_never().is_some());
        changes.end_read(&name);
        assert!((&mut query).now_or_never().is_none());
        changes.begin_read(&name);
        changes.record(&name, None);
        changes.end_read(&name);
        assert!(query.now_or_never().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_that_hangs_delays_queries_once() {
        let (changes, name) = (AcknowledgedChanges::new(), "app".parse().unwrap());
        changes.record(&name, None);
        changes.begin_read(&name);
        let begun = Instant::now();
        for _ in 0..3 {
            changes.wait_until_indexed().await;
            changes.record(&name, None);
        }
        assert_eq!(begun.elapsed(), INDEXED_WITHIN);
    }
}
