//! The Raft state machine, in memory: the newest snapshot on disk, plus the log after it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder, StorageIOError, storage::RaftStateMachine,
};
use parking_lot::Mutex;
use redb::Durability;
use serde::{Deserialize, Serialize};
use tokio::{sync::watch, time::Instant};
use zot_cluster::{ClusterId, ClusterView, MemberStorage};

use super::{ConsensusStore, Result, any, name};
use crate::{
    raft::{LogEntry, LogId, Snapshot, SnapshotMeta, StorageError, StoredMembership, Types},
    state::{AgreedState, RaftCommand, RaftCommandOutcome},
};

/// A snapshot on disk.
#[derive(Debug, Serialize, Deserialize)]
struct StoredSnapshot {
    meta: SnapshotMeta,
    state: String,
}

/// The newest state that this node has applied, shared by the whole process.
#[derive(Debug)]
pub(crate) struct AppliedState {
    storage: MemberStorage,
    cluster: Mutex<Option<ClusterId>>,
    content: Mutex<StateWithRenewals>,
    views: watch::Sender<Option<Arc<ClusterView>>>,
}

#[derive(Debug, Default)]
struct StateWithRenewals {
    agreed: AgreedState,
    /// When this node applied the newest grant or renewal of each job.
    renewed: BTreeMap<String, Instant>,
}

impl AppliedState {
    fn new(agreed: AgreedState, storage: MemberStorage, cluster: Option<ClusterId>) -> Self {
        let applied = Self {
            storage,
            cluster: Mutex::new(cluster),
            content: Mutex::default(),
            views: watch::Sender::new(None),
        };
        applied.replace(agreed);
        applied
    }

    /// Reads the state.
    pub(crate) fn with<T>(&self, read: impl FnOnce(&AgreedState) -> T) -> T {
        read(&self.content.lock().agreed)
    }

    /// Sets the cluster that views name from now on.
    pub(crate) fn set_cluster(&self, cluster: ClusterId) {
        *self.cluster.lock() = Some(cluster);
    }

    /// Follows the view.
    pub(crate) fn views(&self) -> watch::Receiver<Option<Arc<ClusterView>>> {
        self.views.subscribe()
    }

    /// Forgets the view.
    pub(crate) fn forget(&self) {
        self.views.send_replace(None);
    }

    /// Returns how long ago this node applied the newest grant or renewal of a job.
    pub(crate) fn since_renewal(&self, job: &str) -> Option<Duration> {
        self.content.lock().renewed.get(job).map(Instant::elapsed)
    }

    /// Takes over a snapshot from another node. It does not say when leases were renewed, so they
    /// count from now: that is late enough.
    fn replace(&self, agreed: AgreedState) {
        let mut content = self.content.lock();
        let now = Instant::now();
        content.renewed = agreed.jobs.keys().map(|job| (job.clone(), now)).collect();
        content.agreed = agreed;
        self.publish(&content.agreed);
    }

    fn apply(&self, entries: impl IntoIterator<Item = LogEntry>) -> Vec<RaftCommandOutcome> {
        let mut content = self.content.lock();
        let (before, was_changing) = (content.agreed.view, content.agreed.is_changing());
        let outcomes = entries.into_iter().map(|entry| content.apply(entry)).collect();
        // Until a membership change has ended, a quorum needs a majority of the former voters too.
        // A view that showed a third node as up would promise that the cluster can lose one.
        let is_early = content.agreed.is_changing() && self.views.borrow().is_some();
        if (content.agreed.view != before || was_changing) && !is_early {
            self.publish(&content.agreed);
        }
        outcomes
    }

    fn publish(&self, agreed: &AgreedState) {
        let view = ClusterView {
            cluster: self.cluster.lock().clone(),
            number: agreed.view,
            storage: self.storage,
            members: agreed.members(),
        };
        self.views.send_replace((view.number > 0).then(|| Arc::new(view)));
    }
}

impl StateWithRenewals {
    fn apply(&mut self, entry: LogEntry) -> RaftCommandOutcome {
        let before = self.agreed.members();
        self.agreed.applied = Some(entry.log_id);
        let outcome = match entry.payload {
            EntryPayload::Blank => RaftCommandOutcome::Done,
            EntryPayload::Normal(command) => self.carry_out(command),
            EntryPayload::Membership(membership) => {
                self.agreed.follow(entry.log_id, membership);
                RaftCommandOutcome::Done
            }
        };
        if self.agreed.members() != before {
            self.agreed.view += 1;
        }
        outcome
    }

    fn carry_out(&mut self, command: RaftCommand) -> RaftCommandOutcome {
        let leased = match &command {
            RaftCommand::Grant { job, .. } | RaftCommand::Renew { job, .. } => Some(job.clone()),
            _ => None,
        };
        let outcome = self.agreed.carry_out(command);
        if let Some(job) = leased.filter(|_| outcome != RaftCommandOutcome::Refused) {
            self.renewed.insert(job, Instant::now());
        }
        outcome
    }
}

/// The state machine that Raft applies its log to.
#[derive(Debug)]
pub(crate) struct ClusterStateMachine {
    store: ConsensusStore,
    applied: Arc<AppliedState>,
}

impl ClusterStateMachine {
    /// Starts from the newest snapshot on disk.
    pub(crate) fn open(store: ConsensusStore, storage: MemberStorage) -> Result<Self> {
        let kept = newest_snapshot(&store)?;
        let agreed =
            kept.map(|kept| serde_json::from_str(&kept.state)).transpose()?.unwrap_or_default();
        let applied = AppliedState::new(agreed, storage, store.cluster()?);
        Ok(Self { store, applied: Arc::new(applied) })
    }

    pub(crate) fn applied(&self) -> Arc<AppliedState> {
        Arc::clone(&self.applied)
    }
}

impl RaftStateMachine<Types> for ClusterStateMachine {
    type SnapshotBuilder = SnapshotWriter;

    async fn applied_state(
        &mut self,
    ) -> std::result::Result<(Option<LogId>, StoredMembership), StorageError> {
        Ok(self.applied.with(|agreed| (agreed.applied, agreed.membership.clone())))
    }

    async fn apply<I>(
        &mut self,
        entries: I,
    ) -> std::result::Result<Vec<RaftCommandOutcome>, StorageError>
    where
        I: IntoIterator<Item = LogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        Ok(self.applied.apply(entries))
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotWriter {
        SnapshotWriter { store: self.store.clone(), agreed: self.applied.with(AgreedState::clone) }
    }

    async fn begin_receiving_snapshot(&mut self) -> std::result::Result<Box<String>, StorageError> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        state: Box<String>,
    ) -> std::result::Result<(), StorageError> {
        let failed = |error| StorageIOError::write_snapshot(Some(meta.signature()), error);
        let agreed = serde_json::from_str(&state).map_err(|error| failed(any(error.into())))?;
        keep(&self.store, meta.clone(), *state).await.map_err(|error| failed(any(error)))?;
        self.applied.replace(agreed);
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> std::result::Result<Option<Snapshot>, StorageError> {
        let kept: Option<StoredSnapshot> = self
            .store
            .value(name::SNAPSHOT)
            .map_err(|error| StorageIOError::read_snapshot(None, any(error)))?;
        Ok(kept.map(|kept| Snapshot { meta: kept.meta, snapshot: Box::new(kept.state) }))
    }
}

/// Writes the state at one moment as a snapshot.
pub(crate) struct SnapshotWriter {
    store: ConsensusStore,
    agreed: AgreedState,
}

impl RaftSnapshotBuilder<Types> for SnapshotWriter {
    async fn build_snapshot(&mut self) -> std::result::Result<Snapshot, StorageError> {
        let failed = |error| StorageIOError::write_snapshot(None, error);
        let last = self.agreed.applied;
        let meta = SnapshotMeta {
            last_log_id: last,
            last_membership: self.agreed.membership.clone(),
            snapshot_id: last.map_or_else(|| "empty".to_owned(), |last| last.to_string()),
        };
        let state =
            serde_json::to_string(&self.agreed).map_err(|error| failed(any(error.into())))?;
        keep(&self.store, meta.clone(), state.clone()).await.map_err(|error| failed(any(error)))?;
        Ok(Snapshot { meta, snapshot: Box::new(state) })
    }
}

/// Writes a snapshot from another node before openraft gets it. openraft drops the log entries that
/// it replaces, and only then installs it: if the process ends between the two, [`newest_snapshot`]
/// finds it here.
pub(crate) async fn receive(
    store: &ConsensusStore,
    meta: SnapshotMeta,
    state: String,
) -> Result<()> {
    store
        .blocking(move |store| {
            store.put(name::RECEIVED, &StoredSnapshot { meta, state }, Durability::Immediate)
        })
        .await
}

/// Returns the newest snapshot. If it lacks entries that the log does not have any more, the one
/// that was received replaces it.
fn newest_snapshot(store: &ConsensusStore) -> Result<Option<StoredSnapshot>> {
    let kept: Option<StoredSnapshot> = store.value(name::SNAPSHOT)?;
    let purged: Option<LogId> = store.value(name::PURGED)?;
    let reaches = |kept: &StoredSnapshot| kept.meta.last_log_id >= purged;
    if purged.is_none() || kept.as_ref().is_some_and(reaches) {
        return Ok(kept);
    }
    let Some(received) = store.value::<StoredSnapshot>(name::RECEIVED)?.filter(reaches) else {
        return Ok(kept);
    };
    store.put(name::SNAPSHOT, &received, Durability::Immediate)?;
    Ok(Some(received))
}

/// Writes a snapshot and syncs it before Raft drops the entries that it contains. An older snapshot
/// never replaces a newer one.
async fn keep(store: &ConsensusStore, meta: SnapshotMeta, state: String) -> Result<()> {
    let keep = move |store: &ConsensusStore| {
        let kept: Option<StoredSnapshot> = store.value(name::SNAPSHOT)?;
        if kept.is_some_and(|kept| kept.meta.last_log_id > meta.last_log_id) {
            return Ok(());
        }
        store.put(name::SNAPSHOT, &StoredSnapshot { meta, state }, Durability::Immediate)
    };
    store.blocking(keep).await
}
