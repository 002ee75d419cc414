//! Reports which repositories and users change: every row change passes through here.

use std::{
    collections::BTreeSet,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use parking_lot::Mutex;
use tokio::{sync::Notify, time::sleep};
use zot_contract::RegistryChanges;
use zot_ports::metadata::{
    CommitHook, CommitOutcome, MetadataStore, RowChange, RowKey, RowWrite, Transaction,
};

use crate::Result;

/// The most repositories and users that a report names. After more changes it says that anything
/// may have changed.
const NAMED_MAX: usize = 10_000;

/// How long changes are gathered for one report.
const GATHERED_FOR: Duration = Duration::from_millis(100);

/// A store of rows that reports changes.
#[derive(Debug)]
pub(crate) struct WatchedMetadata {
    metadata: Arc<dyn MetadataStore>,
    watchers: ChangeWatchers,
}

/// Those who follow the changes of a store.
#[derive(Debug, Default, Clone)]
pub struct ChangeWatchers(Arc<ChangeWatcherList>);

#[derive(Debug, Default)]
struct ChangeWatcherList {
    /// Whether there may be any, so that changes cost next to nothing otherwise.
    any: AtomicBool,
    all: Mutex<Vec<Weak<ChangeWatcher>>>,
    /// The queues that got events since the last call of `written_queues`.
    queues: Mutex<BTreeSet<u64>>,
    queued: Notify,
}

#[derive(Debug, Default)]
struct ChangeWatcher {
    unreported: Mutex<RegistryChanges>,
    changed: Notify,
}

impl WatchedMetadata {
    pub(crate) fn new(metadata: Arc<dyn MetadataStore>, watchers: ChangeWatchers) -> Self {
        Self { metadata, watchers }
    }
}

impl ChangeWatchers {
    /// Returns a report about everything that changes from now on, whenever something does.
    pub fn watch(&self) -> BoxStream<'static, RegistryChanges> {
        let watcher = Arc::new(ChangeWatcher::default());
        self.0.all.lock().push(Arc::downgrade(&watcher));
        self.0.any.store(true, Ordering::SeqCst);
        stream::unfold(watcher, async |watcher| {
            loop {
                watcher.changed.notified().await;
                sleep(GATHERED_FOR).await;
                let changes = std::mem::take(&mut *watcher.unreported.lock());
                if !changes.is_empty() {
                    return Some((changes, watcher));
                }
            }
        })
        .boxed()
    }

    /// Waits until this process has written events, and returns the identifiers of their queues.
    /// Each is returned to one caller only.
    pub async fn written_queues(&self) -> BTreeSet<u64> {
        self.0.queued.notified().await;
        std::mem::take(&mut *self.0.queues.lock())
    }

    /// Adds changes to the next reports.
    pub(crate) fn note(&self, changed: RegistryChanges) {
        if changed.is_empty() {
            return;
        }
        let mut all = self.0.all.lock();
        all.retain(|watcher| {
            let Some(watcher) = watcher.upgrade() else { return false };
            let mut unreported = watcher.unreported.lock();
            unreported.add(changed.clone());
            if unreported.repositories.len() + unreported.users.len() > NAMED_MAX {
                *unreported = RegistryChanges::of_anything();
            }
            watcher.changed.notify_one();
            true
        });
        self.0.any.store(!all.is_empty(), Ordering::SeqCst);
    }
}

/// Returns the report of a committed transaction.
fn changed(rows: &[RowChange], reports_pulls: bool) -> RegistryChanges {
    let mut changes = RegistryChanges::default();
    for RowChange { key, expect, write } in rows {
        match key {
            RowKey::Pulls(..) if !reports_pulls => {}
            RowKey::Repository(name) | RowKey::Tag(name, _) | RowKey::Pulls(name, _) => {
                changes.repositories.entry(name.clone()).or_default();
            }
            RowKey::Referrer(name, subject, _) => {
                changes.repositories.entry(name.clone()).or_default().insert(*subject);
            }
            // Only a push writes the row whether or not it exists.
            RowKey::Manifest(name, digest)
                if matches!(write, RowWrite::Put(_)) && expect.holds(None) =>
            {
                changes.repositories.entry(name.clone()).or_default().insert(*digest);
            }
            RowKey::User(name) => {
                changes.users.insert(name.clone());
            }
            _ => {}
        }
    }
    changes
}

/// Returns the queue to which a change adds an event.
fn written_queue(change: &RowChange) -> Option<u64> {
    match (&change.key, &change.write) {
        (RowKey::Event(queue, ..), RowWrite::Put(_)) => Some(*queue),
        _ => None,
    }
}

impl CommitHook for WatchedMetadata {
    fn wrapped(&self) -> &dyn MetadataStore {
        self.metadata.as_ref()
    }

    async fn on_commit(&self, transaction: Transaction) -> Result<CommitOutcome> {
        let watchers = &self.watchers.0;
        // Those who follow the changes read the repository again, and a remote store bills that.
        let changes = watchers
            .any
            .load(Ordering::Relaxed)
            .then(|| changed(&transaction.changes, self.changes_max() == usize::MAX));
        let queues: Vec<u64> = transaction.changes.iter().filter_map(written_queue).collect();
        let outcome = self.metadata.commit(transaction).await;
        // After an error it may have been applied all the same.
        if !matches!(outcome, Ok(CommitOutcome::Conflict)) {
            self.watchers.note(changes.unwrap_or_default());
            if !queues.is_empty() {
                watchers.queues.lock().extend(queues);
                watchers.queued.notify_one();
            }
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use zot_oci::Digest;
    use zot_ports::metadata::{MemoryMetadata, RowCondition};

    use super::*;

    async fn put(
        metadata: &dyn MetadataStore,
        keys: impl IntoIterator<Item = RowKey>,
        expect: RowCondition,
    ) {
        let mut transaction = Transaction::new();
        keys.into_iter().for_each(|key| transaction.put(key, expect, Vec::new()));
        metadata.commit(transaction).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn reports_name_what_was_changed() {
        let watchers = ChangeWatchers::default();
        let metadata = WatchedMetadata::new(Arc::<MemoryMetadata>::default(), watchers.clone());
        let name = |text: &str| text.parse().unwrap();
        put(&metadata, [RowKey::Repository(name("before"))], RowCondition::Anything).await;
        let mut reports = watchers.watch();
        let (tag, digest) = ("v1".parse().unwrap(), Digest::sha256(b"x"));
        let written = [
            RowKey::Tag(name("a"), tag),
            RowKey::Referrer(name("b"), digest, digest),
            RowKey::Manifest(name("c"), digest),
            RowKey::User("alice".parse().unwrap()),
        ];
        put(&metadata, written, RowCondition::Anything).await;
        put(&metadata, [RowKey::Blob(digest)], RowCondition::Anything).await;
        put(&metadata, [RowKey::Repository(name("refused"))], RowCondition::Present).await;
        let report = reports.next().await.unwrap();
        assert_eq!(
            report.repositories,
            [(name("a"), [].into()), (name("b"), [digest].into()), (name("c"), [digest].into())]
                .into()
        );
        assert_eq!((report.users.len(), report.others), (1, false));
        for number in 0..=NAMED_MAX {
            put(
                &metadata,
                [RowKey::Repository(name(&format!("r{number}")))],
                RowCondition::Anything,
            )
            .await;
        }
        assert_eq!(reports.next().await.unwrap(), RegistryChanges::of_anything());
    }

    #[tokio::test]
    async fn nothing_is_remembered_for_those_who_are_gone() {
        let watchers = ChangeWatchers::default();
        let metadata = WatchedMetadata::new(Arc::<MemoryMetadata>::default(), watchers.clone());
        drop(watchers.watch());
        put(&metadata, [RowKey::Repository("a".parse().unwrap())], RowCondition::Anything).await;
        assert!(watchers.0.all.lock().is_empty() && !watchers.0.any.load(Ordering::SeqCst));
    }
}
