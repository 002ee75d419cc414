//! Stores that fail, lose everything, or let something happen before a change.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::SystemTime,
};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use zot_contract::UploadId;
use zot_macros::boxed;
use zot_ports::{
    metadata::{
        CommitOutcome, MetadataStore, Row, RowCursor, RowKey, RowKind, RowRange, Transaction,
    },
    sessions::{MemorySessions, SessionRecord, UploadSessionStore},
};
use zot_storage::{Error, Result};

/// Sessions that can be unreachable, and can be lost.
#[derive(Debug)]
pub(super) struct FaultySessions {
    sessions: Mutex<Arc<MemorySessions>>,
    pub(super) lost: AtomicBool,
}

impl Default for FaultySessions {
    fn default() -> Self {
        Self {
            sessions: Mutex::new(Arc::new(MemorySessions::shared())),
            lost: AtomicBool::new(false),
        }
    }
}

impl FaultySessions {
    fn reach(&self) -> Result<Arc<MemorySessions>> {
        if self.lost.load(Ordering::Acquire) {
            Err(Error::remote("reach the sessions", "no route"))
        } else {
            Ok(self.sessions.lock().clone())
        }
    }

    pub(super) fn set_lost(&self, lost: bool) {
        self.lost.store(lost, Ordering::Release);
    }

    /// Forgets every session.
    pub(super) fn flush(&self) {
        *self.sessions.lock() = Arc::new(MemorySessions::shared());
    }
}

#[boxed]
impl UploadSessionStore for FaultySessions {
    async fn save(
        &self,
        upload: UploadId,
        session: &SessionRecord,
        previous: Option<u64>,
    ) -> Result<CommitOutcome> {
        self.reach()?.save(upload, session, previous).await
    }

    async fn load(&self, upload: UploadId) -> Result<Option<SessionRecord>> {
        self.reach()?.load(upload).await
    }

    async fn remove(&self, upload: UploadId) -> Result<()> {
        self.reach()?.remove(upload).await
    }

    async fn list(&self) -> Result<Vec<(UploadId, SystemTime)>> {
        self.reach()?.list().await
    }

    fn shared(&self) -> bool {
        true
    }
}

/// Runs before a commit or a read. If it fails, its error is returned and nothing is committed or
/// read.
pub(super) type Event = Box<dyn FnOnce() -> BoxFuture<'static, Result<()>> + Send>;

/// The place of an event.
#[derive(Debug, Clone, Copy)]
pub(super) enum InjectionPoint {
    Commit,
    /// The reading of a row. If several are wanted, each is read by itself, as in remote stores:
    /// the first one first, or the last one.
    Read {
        backwards: bool,
    },
}

/// Metadata that runs an event before one of its commits or reads.
pub(super) struct EventfulMetadata {
    metadata: Arc<dyn MetadataStore>,
    before: InjectionPoint,
    calls: AtomicUsize,
    event: Mutex<Option<(usize, Event)>>,
    contended: bool,
}

impl EventfulMetadata {
    /// Runs `event` before the commit with this number, counted from 0.
    pub(super) fn new(metadata: &Arc<dyn MetadataStore>, number: usize, event: Event) -> Self {
        Self::before(InjectionPoint::Commit, metadata, number, event)
    }

    /// Runs `event` before the commit or read with this number, counted from 0.
    pub(super) fn before(
        before: InjectionPoint,
        metadata: &Arc<dyn MetadataStore>,
        number: usize,
        event: Event,
    ) -> Self {
        Self {
            metadata: metadata.clone(),
            before,
            calls: AtomicUsize::new(0),
            event: Mutex::new(Some((number, event))),
            contended: false,
        }
    }

    /// Makes every commit come too late.
    pub(super) fn contended(metadata: &Arc<dyn MetadataStore>) -> Self {
        Self {
            metadata: metadata.clone(),
            before: InjectionPoint::Commit,
            calls: AtomicUsize::new(0),
            event: Mutex::default(),
            contended: true,
        }
    }

    /// Returns whether the event has happened.
    pub(super) fn happened(&self) -> bool {
        self.event.lock().is_none()
    }

    async fn call(&self) -> Result<()> {
        let call = self.calls.fetch_add(1, Ordering::AcqRel);
        let event = self.event.lock().take_if(|(number, _)| *number == call);
        if let Some((_, event)) = event { event().await } else { Ok(()) }
    }
}

impl std::fmt::Debug for EventfulMetadata {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EventfulMetadata").field("metadata", &self.metadata).finish_non_exhaustive()
    }
}

#[boxed]
impl MetadataStore for EventfulMetadata {
    async fn get(&self, key: &RowKey) -> Result<Option<Row>> {
        if matches!(self.before, InjectionPoint::Read { .. }) {
            self.call().await?;
        }
        self.metadata.get(key).await
    }

    async fn get_many(&self, keys: &[RowKey]) -> Result<Vec<Option<Row>>> {
        let InjectionPoint::Read { backwards } = self.before else {
            return self.metadata.get_many(keys).await;
        };
        let mut rows = vec![None; keys.len()];
        for number in 0..keys.len() {
            let at = if backwards { keys.len() - 1 - number } else { number };
            rows[at] = self.get(&keys[at]).await?;
        }
        Ok(rows)
    }

    async fn scan(&self, scan: &RowRange, limit: usize) -> Result<Vec<(RowKey, Row)>> {
        self.metadata.scan(scan, limit).await
    }

    async fn walk(
        &self,
        kind: RowKind,
        after: Option<&RowCursor>,
    ) -> Result<(Vec<(RowKey, Row)>, Option<RowCursor>)> {
        self.metadata.walk(kind, after).await
    }

    fn changes_max(&self) -> usize {
        self.metadata.changes_max()
    }

    async fn commit(&self, transaction: Transaction) -> Result<CommitOutcome> {
        if matches!(self.before, InjectionPoint::Commit) {
            self.call().await?;
        }
        if self.contended {
            return Ok(CommitOutcome::Conflict);
        }
        self.metadata.commit(transaction).await
    }

    async fn close(&self) -> Result<()> {
        self.metadata.close().await
    }
}
