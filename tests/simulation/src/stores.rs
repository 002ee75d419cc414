//! The stores that all nodes share, and one node's way to them: slow, at times cut off, and now and
//! then without an answer.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use futures::executor::block_on;
use parking_lot::Mutex;
use tokio::time::sleep;
use zot_contract::UploadId;
use zot_macros::boxed;
use zot_oci::ByteRange;
use zot_ports::{
    BlobAddress, BlobKey,
    blobs::{BlobStore, MemoryBlobs, Opened, Pieces, StagedBytes, StagingProperties},
    metadata::{
        CommitOutcome, MemoryMetadata, MetadataStore, Row, RowChange, RowCondition, RowCursor,
        RowKey, RowKind, RowRange, RowWrite, Transaction,
    },
    sessions::{MemorySessions, SessionRecord, UploadSessionStore},
    writers::{HeartbeatBucket, WriterConflict},
};
use zot_services::SeededRandom;
use zot_storage::{
    Engine, Error, Result, WallClock,
    metadata_cache::{MetadataCache, MetadataCacheOptions},
};
use zot_store_guard::{HeartbeatStores, MemoryHeartbeats, WriterGuard};

/// One call of so many fails before it is made, and one after.
const FAILS_ONE_OF: u64 = 60;
/// One change of so many is forgotten where that promise is broken.
const FORGETS_ONE_OF: u64 = 10;
/// One change of so many that speak of new bytes or of a tag is made late.
const DAWDLES_ONE_OF: u64 = 8;
/// How long a node that is cut off waits for a store.
const GIVES_UP_AFTER: Duration = Duration::from_secs(1);

/// A promise of the stores that is broken on purpose, to see that it is noticed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Broken {
    Nothing,
    /// Rows are acknowledged, and some are never written.
    Rows,
    /// Sessions are acknowledged, and some are never saved.
    Sessions,
    /// Rows refer to bytes although cleanup has condemned these.
    Condemnations,
    /// Processes delete bytes without looking for a second writer.
    WriterGuard,
    /// Writers revoke no read leases.
    Revocation,
    /// Nodes do not revoke the read leases of gateways.
    GatewayRevocation,
}

impl Broken {
    pub(crate) const ALL: [Self; 7] = [
        Self::Nothing,
        Self::Rows,
        Self::Sessions,
        Self::Condemnations,
        Self::WriterGuard,
        Self::Revocation,
        Self::GatewayRevocation,
    ];
}

/// The stores.
#[derive(Debug, Clone)]
pub(crate) struct Stores {
    metadata: Arc<MemoryMetadata>,
    blobs: Arc<MemoryBlobs>,
    heartbeats: Arc<MemoryHeartbeats>,
    sessions: Arc<Mutex<Arc<MemorySessions>>>,
    /// How often sessions were emptied or could not be saved: the bytes of an upload are then in
    /// the memory of one node alone, which is said to go on nevertheless.
    pub(crate) unsaved: Arc<AtomicU64>,
    collects: bool,
    pub(crate) broken: Broken,
}

/// How long unneeded content is kept. The clocks of nodes differ by far more, so that it is often
/// collected at once.
pub(crate) const KEPT_FOR: Duration = Duration::from_secs(2);

/// A node's way to the stores; clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Way {
    random: SeededRandom,
    cut: Arc<AtomicBool>,
    /// Whether calls fail now and then.
    rough: Arc<AtomicBool>,
}

impl Stores {
    pub(crate) fn new(broken: Broken, collects: bool) -> Self {
        let sessions = Arc::new(Mutex::new(Arc::new(MemorySessions::shared())));
        let metadata = Arc::<MemoryMetadata>::default();
        // Records that there are no image layouts to read: only complete rows show which bytes are
        // unused.
        let mut complete = Transaction::new();
        complete.put(RowKey::Schema, RowCondition::Absent, vec![0x08, 0x02, 0x18, 0x01]);
        block_on(metadata.commit(complete)).unwrap();
        Self {
            metadata,
            blobs: Arc::new(MemoryBlobs::remote()),
            heartbeats: Arc::default(),
            sessions,
            unsaved: Arc::default(),
            collects,
            broken,
        }
    }

    fn sessions(&self) -> Arc<MemorySessions> {
        self.sessions.lock().clone()
    }

    /// Forgets all uploads.
    pub(crate) fn empty_sessions(&self) {
        self.unsaved.fetch_add(1, Ordering::Relaxed);
        *self.sessions.lock() = Arc::new(MemorySessions::shared());
    }

    /// An engine that reaches them by a way, in a process whose clock shows some time of day.
    pub(crate) fn engine(&self, way: &Way, wall: WallClock) -> Engine {
        let far = Arc::new(Far { stores: self.clone(), way: way.clone() });
        let options = MetadataCacheOptions {
            holds_leases: true,
            bytes_max: 1 << 20,
            stale_for: Duration::ZERO,
            stale_tags: false,
            format_check: None,
        };
        let cache = MetadataCache::start(far.clone(), options);
        let rows: Arc<dyn MetadataStore> =
            if self.broken == Broken::Revocation { far.clone() } else { cache.clone() };
        let engine = Engine::new(rows, far.clone(), far, true)
            .with_metadata_cache(Some(cache))
            .with_wall_clock(wall);
        if self.collects { engine.with_collection(KEPT_FOR) } else { engine }
    }

    /// Joins the writers of the stores, and gives `engine` the guard.
    pub(crate) async fn guarded(
        &self,
        engine: Engine,
        way: &Way,
    ) -> std::result::Result<Engine, WriterConflict> {
        if self.broken == Broken::WriterGuard {
            return Ok(engine);
        }
        let far = Arc::new(Far { stores: self.clone(), way: way.clone() });
        let stores = HeartbeatStores { bucket: far.clone(), metadata: Some(far) };
        let guard = WriterGuard::start("store".to_owned(), stores, None).await?;
        Ok(engine.with_writer_guard(Some(Arc::new(guard))))
    }

    /// Returns the same bucket with a copy of the metadata, as it is now.
    pub(crate) fn with_copied_metadata(&self) -> Self {
        let metadata = Arc::<MemoryMetadata>::default();
        metadata.restore(&self.metadata.backup());
        let sessions = Arc::new(Mutex::new(Arc::new(MemorySessions::shared())));
        Self { metadata, sessions, unsaved: Arc::default(), ..self.clone() }
    }

    /// Returns the places of larger blobs, including those that no row refers to.
    pub(crate) fn places(&self) -> Vec<String> {
        self.blobs.places()
    }
}

impl Way {
    pub(crate) fn new(random: SeededRandom) -> Self {
        Self { random, cut: Arc::default(), rough: Arc::new(AtomicBool::new(true)) }
    }

    pub(crate) fn set_cut(&self, cut: bool) {
        self.cut.store(cut, Ordering::Relaxed);
    }

    pub(crate) fn smooth(&self) {
        self.rough.store(false, Ordering::Relaxed);
    }

    /// Makes a call of a store, and takes its answer back.
    async fn call<T>(&self, call: impl Future<Output = Result<T>>) -> Result<T> {
        self.pass().await?;
        let answer = call.await;
        self.pass().await?;
        answer
    }

    async fn pass(&self) -> Result<()> {
        self.reach().await?;
        if self.rough.load(Ordering::Relaxed) && self.random.once_in(FAILS_ONE_OF) {
            return Err(Error::remote("reach the store", "nothing came back"));
        }
        Ok(())
    }

    /// Pauses now and then, like a process that is stopped after it wrote bytes and before it
    /// writes their rows, or between a request and its answer.
    async fn dawdle(&self) {
        if self.rough.load(Ordering::Relaxed) && self.random.once_in(DAWDLES_ONE_OF) {
            sleep(self.random.milliseconds(200..5000)).await;
        }
    }

    async fn reach(&self) -> Result<()> {
        sleep(self.random.milliseconds(1..5)).await;
        if self.cut.load(Ordering::Relaxed) {
            sleep(GIVES_UP_AFTER).await;
            return Err(Error::remote("reach the store", "it is cut off"));
        }
        Ok(())
    }
}

/// The stores, as one node reaches them.
#[derive(Debug)]
struct Far {
    stores: Stores,
    way: Way,
}

#[boxed]
impl MetadataStore for Far {
    async fn get(&self, key: &RowKey) -> Result<Option<Row>> {
        self.way.call(self.stores.metadata.get(key)).await
    }

    async fn get_many(&self, keys: &[RowKey]) -> Result<Vec<Option<Row>>> {
        self.way.call(self.stores.metadata.get_many(keys)).await
    }

    async fn scan(&self, scan: &RowRange, limit: usize) -> Result<Vec<(RowKey, Row)>> {
        self.way.call(self.stores.metadata.scan(scan, limit)).await
    }

    async fn walk(
        &self,
        kind: RowKind,
        after: Option<&RowCursor>,
    ) -> Result<(Vec<(RowKey, Row)>, Option<RowCursor>)> {
        self.way.call(self.stores.metadata.walk(kind, after)).await
    }

    fn changes_max(&self) -> usize {
        self.stores.metadata.changes_max()
    }

    async fn commit(&self, mut transaction: Transaction) -> Result<CommitOutcome> {
        if self.is_forgotten(Broken::Rows) {
            return Ok(CommitOutcome::Committed);
        }
        if transaction
            .changes
            .iter()
            .any(|change| needs_no_condemnation(change) || matches!(change.key, RowKey::Tag(..)))
        {
            self.way.dawdle().await;
            if self.stores.broken == Broken::Condemnations {
                transaction.changes.retain(|change| !needs_no_condemnation(change));
            }
        }
        self.way.call(self.stores.metadata.commit(transaction)).await
    }

    async fn close(&self) -> Result<()> {
        Ok(())
    }
}

/// Returns whether a change only requires that bytes are not condemned.
fn needs_no_condemnation(change: &RowChange) -> bool {
    matches!(
        (&change.key, change.expect, &change.write),
        (RowKey::Condemned(_), RowCondition::Absent, RowWrite::Delete)
    )
}

#[boxed]
impl UploadSessionStore for Far {
    async fn save(
        &self,
        upload: UploadId,
        session: &SessionRecord,
        previous: Option<u64>,
    ) -> Result<CommitOutcome> {
        if self.is_forgotten(Broken::Sessions) {
            return Ok(CommitOutcome::Committed);
        }
        let saved = match self.way.reach().await {
            Ok(()) => self.stores.sessions().save(upload, session, previous).await,
            Err(error) => Err(error),
        };
        if saved.is_err() {
            self.stores.unsaved.fetch_add(1, Ordering::Relaxed);
        }
        saved
    }

    async fn load(&self, upload: UploadId) -> Result<Option<SessionRecord>> {
        self.way.call(async { self.stores.sessions().load(upload).await }).await
    }

    async fn remove(&self, upload: UploadId) -> Result<()> {
        self.way.call(async { self.stores.sessions().remove(upload).await }).await
    }

    async fn list(&self) -> Result<Vec<(UploadId, SystemTime)>> {
        self.way.call(async { self.stores.sessions().list().await }).await
    }

    fn shared(&self) -> bool {
        true
    }
}

impl Far {
    /// Returns whether the current change is to be acknowledged without being made.
    fn is_forgotten(&self, promise: Broken) -> bool {
        self.stores.broken == promise && self.way.random.once_in(FORGETS_ONE_OF)
    }

    fn staged(&self, inner: Box<dyn StagedBytes>) -> Box<dyn StagedBytes> {
        Box::new(FarStaged { inner, way: self.way.clone() })
    }
}

#[boxed]
impl BlobStore for Far {
    fn staging(&self) -> StagingProperties {
        self.stores.blobs.staging()
    }

    async fn stage(&self, upload: UploadId) -> Result<Box<dyn StagedBytes>> {
        Ok(self.staged(self.way.call(self.stores.blobs.stage(upload)).await?))
    }

    async fn resume(
        &self,
        upload: UploadId,
        size: u64,
        state: &[u8],
    ) -> Result<Option<Box<dyn StagedBytes>>> {
        let resumed = self.way.call(self.stores.blobs.resume(upload, size, state)).await?;
        Ok(resumed.map(|inner| self.staged(inner)))
    }

    async fn put(&self, key: &BlobKey, bytes: Bytes) -> Result<()> {
        self.way.call(self.stores.blobs.put(key, bytes)).await
    }

    async fn read(&self, at: &BlobAddress, size: u64, range: ByteRange) -> Result<Opened> {
        self.way.call(self.stores.blobs.read(at, size, range)).await
    }

    async fn size(&self, at: &BlobAddress) -> Result<Option<u64>> {
        self.way.call(self.stores.blobs.size(at)).await
    }

    async fn delete(&self, at: &BlobAddress) -> Result<()> {
        self.way.call(self.stores.blobs.delete(at)).await
    }

    async fn staged(&self) -> Result<Vec<UploadId>> {
        self.way.call(self.stores.blobs.staged()).await
    }

    async fn discard(&self, upload: UploadId, state: &[u8]) -> Result<Vec<String>> {
        self.way.call(self.stores.blobs.discard(upload, state)).await
    }
}

#[boxed]
impl HeartbeatBucket for Far {
    async fn list_heartbeats(&self) -> Result<Vec<String>> {
        self.way.call(self.stores.heartbeats.list_heartbeats()).await
    }

    async fn get_heartbeat(&self, process: &str) -> Result<Option<Bytes>> {
        self.way.call(self.stores.heartbeats.get_heartbeat(process)).await
    }

    async fn put_heartbeat(&self, process: &str, heartbeat: Bytes) -> Result<()> {
        self.way.call(self.stores.heartbeats.put_heartbeat(process, heartbeat)).await
    }

    async fn delete_heartbeat(&self, process: &str) -> Result<()> {
        self.way.call(self.stores.heartbeats.delete_heartbeat(process)).await
    }
}

/// Staged bytes, as one node reaches them.
#[derive(Debug)]
struct FarStaged {
    inner: Box<dyn StagedBytes>,
    way: Way,
}

#[boxed]
impl StagedBytes for FarStaged {
    async fn write(&mut self, pieces: Vec<Bytes>) -> Result<()> {
        self.way.call(self.inner.write(pieces)).await
    }

    async fn flush(&mut self) -> Result<()> {
        self.way.call(self.inner.flush()).await
    }

    async fn truncate(&mut self, size: u64) -> Result<()> {
        self.way.call(self.inner.truncate(size)).await
    }

    async fn read_back(&mut self) -> Result<Pieces> {
        self.way.call(self.inner.read_back()).await
    }

    fn state(&self) -> Bytes {
        self.inner.state()
    }

    async fn commit(&mut self, key: &BlobKey) -> Result<String> {
        self.way.call(self.inner.commit(key)).await
    }

    fn finish(&mut self) {
        self.inner.finish();
    }

    async fn discard(&mut self) -> Result<()> {
        self.way.call(self.inner.discard()).await
    }
}
