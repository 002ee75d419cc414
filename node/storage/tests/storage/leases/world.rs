//! Nodes with metadata caches over one database, whose calls are counted and can fail.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use zot_contract::{
    CallContext, LeaseRevocation, ManifestPush, Manifests as _, RegistryAdministration as _,
    UploadChunk, Uploads as _,
    suite::content::{self, CONFIG, ManifestBuilder, describe},
};
use zot_macros::boxed;
use zot_oci::{Digest, DigestAlgorithm, ManifestReference, RepositoryName};
use zot_ports::{
    blobs::MemoryBlobs,
    metadata::{
        CommitOutcome, MemoryMetadata, MetadataStore, Row, RowCondition, RowCursor, RowKey,
        RowKind, RowRange, Transaction,
    },
    sessions::MemorySessions,
};
use zot_storage::{
    Engine, Error, Result,
    format::FormatCheck,
    metadata_cache::{LeaseRevoker, MetadataCache, MetadataCacheOptions},
};

/// The time of one call of the database, half of it before and half after it takes effect.
pub(super) const CALL: Duration = Duration::from_millis(2);
/// The most changes of a transaction.
const CHANGES_MAX: usize = 12;
pub(super) const STALE_FOR: Duration = Duration::from_secs(600);

/// The connection of one node to the database.
#[derive(Debug)]
pub(super) struct DatabaseConnection {
    rows: Arc<MemoryMetadata>,
    pub(super) calls: AtomicUsize,
    pub(super) is_cut: AtomicBool,
}

impl DatabaseConnection {
    async fn call<T>(&self, call: impl Future<Output = Result<T>>) -> Result<T> {
        self.calls.fetch_add(1, Relaxed);
        sleep(CALL / 2).await;
        if self.is_cut.load(Relaxed) {
            return Err(Error::out_of_reach("metadata", Duration::from_secs(1), "it is cut off"));
        }
        let result = call.await;
        sleep(CALL / 2).await;
        result
    }
}

#[boxed]
impl MetadataStore for DatabaseConnection {
    async fn get(&self, key: &RowKey) -> Result<Option<Row>> {
        self.call(self.rows.get(key)).await
    }

    async fn get_many(&self, keys: &[RowKey]) -> Result<Vec<Option<Row>>> {
        self.call(self.rows.get_many(keys)).await
    }

    async fn scan(&self, scan: &RowRange, limit: usize) -> Result<Vec<(RowKey, Row)>> {
        self.call(self.rows.scan(scan, limit)).await
    }

    async fn walk(
        &self,
        kind: RowKind,
        after: Option<&RowCursor>,
    ) -> Result<(Vec<(RowKey, Row)>, Option<RowCursor>)> {
        self.call(self.rows.walk(kind, after)).await
    }

    fn changes_max(&self) -> usize {
        self.rows.changes_max()
    }

    fn losses(&self) -> u64 {
        self.rows.losses()
    }

    async fn commit(&self, transaction: Transaction) -> Result<CommitOutcome> {
        self.call(self.rows.commit(transaction)).await
    }

    async fn close(&self) -> Result<()> {
        Ok(())
    }
}

/// The nodes that revocations reach, by address.
#[derive(Default)]
pub(super) struct RevocationNetwork(pub(crate) Mutex<BTreeMap<String, Engine>>);

#[boxed]
impl LeaseRevoker for RevocationNetwork {
    async fn revoke(&self, at: &str, name: &RepositoryName, revocation: LeaseRevocation) -> bool {
        let node = self.0.lock().get(at).cloned();
        let Some(node) = node else { return std::future::pending().await };
        node.revoke_lease(&cx(), name, revocation).await.unwrap()
    }
}

pub(super) struct LeaseCluster {
    pub(super) rows: Arc<MemoryMetadata>,
    blobs: Arc<MemoryBlobs>,
    pub(super) network: Arc<RevocationNetwork>,
    /// Whether a member of the cluster runs a release without leases.
    pub(super) has_older_member: Arc<AtomicBool>,
}

pub(super) struct CachingNode {
    pub(super) engine: Engine,
    pub(super) cache: Arc<MetadataCache>,
    pub(super) connection: Arc<DatabaseConnection>,
}

impl LeaseCluster {
    /// Creates a complete store in format 2.
    pub(super) async fn new() -> Self {
        let rows = Arc::new(MemoryMetadata::limited(CHANGES_MAX));
        let mut complete = Transaction::new();
        complete.put(RowKey::Schema, RowCondition::Absent, vec![0x08, 0x02, 0x18, 0x01]);
        rows.commit(complete).await.unwrap();
        let (blobs, network) = (Arc::new(MemoryBlobs::remote()), Arc::default());
        Self { rows, blobs, network, has_older_member: Arc::default() }
    }

    pub(super) async fn format(&self) -> u8 {
        self.rows.get(&RowKey::Schema).await.unwrap().unwrap().value[1]
    }

    pub(super) async fn has_lease_row(&self) -> bool {
        let key = RowKey::Progress(format!("lease/{}", app()));
        self.rows.get(&key).await.unwrap().is_some()
    }

    /// Starts a node, and waits until it no longer expects leases of a lost database.
    pub(super) async fn node(&self, address: &str) -> CachingNode {
        let node = self.starting_node(address, false);
        sleep(Duration::from_secs(2)).await;
        node
    }

    pub(super) fn starting_node(&self, address: &str, stale_tags: bool) -> CachingNode {
        let (rows, calls, is_cut) =
            (self.rows.clone(), AtomicUsize::new(0), AtomicBool::new(false));
        let connection = Arc::new(DatabaseConnection { rows, calls, is_cut });
        let has_older_member = self.has_older_member.clone();
        let check: FormatCheck = Arc::new(move |_| match has_older_member.load(Relaxed) {
            true => Err(Error::OlderMember { member: "old".to_owned() }),
            false => Ok(()),
        });
        let options = MetadataCacheOptions {
            holds_leases: true,
            bytes_max: 1 << 20,
            stale_for: STALE_FOR,
            stale_tags,
            format_check: Some(check),
        };
        let cache = MetadataCache::start(connection.clone(), options);
        cache.advertise(address);
        cache.revoke_with(self.network.clone());
        let sessions = Arc::new(MemorySessions::shared());
        let engine = Engine::new(cache.clone(), self.blobs.clone(), sessions, true)
            .with_metadata_cache(Some(cache.clone()));
        self.network.0.lock().insert(address.to_owned(), engine.clone());
        CachingNode { engine, cache, connection }
    }
}

pub(super) fn cx() -> CallContext {
    content::context("alice")
}

pub(super) fn app() -> RepositoryName {
    content::repository("app")
}

pub(super) fn latest() -> ManifestReference {
    content::tag("latest").into()
}

/// Returns the digest of the config that all images share.
pub(super) fn config() -> Digest {
    Digest::sha256(&content::blob_of(1, 100))
}

/// Returns an image for the tag `latest`.
pub(super) fn image(version: u32) -> ManifestPush {
    tagged_image(version, &["latest"])
}

pub(super) fn tagged_image(version: u32, tags: &[&str]) -> ManifestPush {
    let manifest = ManifestBuilder::image(&describe(CONFIG, &content::blob_of(1, 100)), &[]);
    manifest.annotation("version", &version.to_string()).push(tags)
}

impl CachingNode {
    /// Pushes the config and the first image.
    pub(super) async fn push_first(&self) {
        let (engine, chunk) = (&self.engine, UploadChunk::of(content::blob_of(1, 100)));
        let upload = engine.open_upload(&cx(), &app(), DigestAlgorithm::Sha256).await.unwrap();
        engine.finish_upload(&cx(), &app(), upload, chunk, &config()).await.unwrap();
        self.push(1).await;
    }

    /// Pushes an image, and returns how long that took.
    pub(super) async fn push(&self, version: u32) -> Duration {
        let begun = Instant::now();
        self.engine.put_manifest(&cx(), &app(), image(version)).await.unwrap();
        begun.elapsed()
    }

    pub(super) async fn latest(&self) -> Digest {
        self.engine.stat_manifest(&cx(), &app(), &latest()).await.unwrap().digest
    }

    /// Whether the tag is served without waiting for the database.
    pub(super) async fn serves_from_memory(&self) -> bool {
        let begun = Instant::now();
        self.latest().await;
        begun.elapsed().is_zero()
    }

    /// Reads the tag until it is served from memory. Returns whether that happens.
    pub(super) async fn heat(&self) -> bool {
        for _ in 0..1000 {
            if self.serves_from_memory().await {
                return true;
            }
            sleep(Duration::from_millis(5)).await;
        }
        false
    }

    pub(super) fn calls(&self) -> usize {
        self.connection.calls.load(Relaxed)
    }
}
