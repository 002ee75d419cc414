//! The content of repositories, for every part of the storage engine that works on it.
//!
//! | file | has |
//! |---|---|
//! | `manifests.rs`, `links.rs` | the rows of manifests, tags and blobs |
//! | `immutable_tags.rs`, `tag_conflicts.rs` | which tags cannot move or be deleted, and which of them differ at other sites |
//! | `references.rs` | which manifests need some content |
//! | `untagged.rs` | the manifests that no tag points to |
//! | `untagged_copies.rs` | how long cached images stay without a tag |
//! | `deletions.rs` | what clients deleted, after its rows are gone |
//! | `private_copies.rs` | which repositories have content from a private upstream |
//! | `image_layouts.rs` | the image layouts that show the same content to other tools |
//! | `places.rs`, `names.rs` | what keeps pushes and removals of the same bytes apart |

mod adopted;
mod cooldown;
mod deletions;
mod image_layouts;
mod immutable_tags;
mod links;
mod manifests;
mod names;
mod places;
pub(crate) mod private_copies;
mod probe;
mod references;
mod tag_conflicts;
mod untagged;
mod untagged_copies;

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock, atomic::AtomicBool, atomic::Ordering},
    time::Duration,
};

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use prost::Message;
use zot_oci::Digest;

use crate::{
    Result, WallClock,
    blobs::BlobStore,
    events::EventSinks,
    metadata::{
        MetadataStore, RowCondition, RowKey, Transaction,
        format::is_complete,
        rows::{ProgressRow, SchemaRow},
    },
    projection::Projector,
    quota::{OpenUploadLedger, QuotaCounters},
    replication::{ChangeSource, OwnSite},
    writers::WriterGuard,
};
pub(crate) use adopted::AdoptionRow;
pub use cooldown::{CooldownRecord, NewWait};
pub(crate) use deletions::DeletionId;
pub use immutable_tags::ImmutableTagRules;
pub(crate) use immutable_tags::TagDeletion;
use names::NameLocks;
pub(crate) use places::{too_late, uncondemned};
pub(crate) use references::{references, referring_manifest};
pub use tag_conflicts::ComparedTag;
pub(crate) use untagged_copies::CopyLifetime;

/// The rows, bytes and image layouts of repositories, and what keeps their concurrent writers
/// apart.
///
/// This is all that a job needs which reads, checks or repairs content. It knows no uploads.
///
/// A clone is another handle on the same content.
#[derive(Debug, Clone)]
pub struct ContentStore {
    pub(crate) metadata: Arc<dyn MetadataStore>,
    pub(crate) blobs: Arc<dyn BlobStore>,
    /// Keeps image layouts up to date, if there are any.
    pub(crate) projector: Option<Arc<Projector>>,
    /// Whether repositories share the bytes of equal blobs.
    pub(crate) dedupe: bool,
    /// How long content stays after the last time that anything needed it; without it, nothing is
    /// collected.
    pub(crate) kept_for: Option<Duration>,
    /// Keeps removals of files and pushes of the same blob apart.
    pub(crate) names: Arc<NameLocks>,
    /// Whether the metadata store is known to be indexed, so that blobs may be removed. Once true,
    /// it stays true.
    is_indexed: Arc<AtomicBool>,
    pub(crate) wall: WallClock,
    /// The space that groups of repositories may use; any without it.
    pub(crate) quotas: Arc<ArcSwapOption<QuotaCounters>>,
    /// The bytes that open uploads hold; set with the first quota. It outlasts changes of quotas.
    pub(crate) open_uploads: Arc<OnceLock<Mutex<OpenUploadLedger>>>,
    /// The space that copies of upstream images may use; any without it.
    pub(crate) copies: Arc<ArcSwapOption<QuotaCounters>>,
    /// The sizes of the blobs that this process has copied, and that no manifest needs yet.
    pub(crate) waiting_blobs: Arc<Mutex<HashMap<Digest, u64>>>,
    /// The rules for immutable tags; every tag may change without it.
    immutable_tags: Arc<OnceLock<Arc<dyn ImmutableTagRules>>>,
    /// The receivers of events; none without it.
    pub(crate) events: Arc<ArcSwapOption<EventSinks>>,
    /// This registry as one of several sites; changes get no stamps without it.
    pub(crate) site: Option<Arc<OwnSite>>,
    /// The source of the changes that this handle makes.
    pub(crate) source: ChangeSource,
    /// Knows whether an upstream uses the stores; absent if none can.
    pub(crate) writer_guard: Option<Arc<WriterGuard>>,
}

impl ContentStore {
    pub(crate) fn new(
        metadata: Arc<dyn MetadataStore>,
        blobs: Arc<dyn BlobStore>,
        dedupe: bool,
    ) -> Self {
        Self {
            metadata,
            blobs,
            projector: None,
            dedupe,
            kept_for: None,
            names: Arc::default(),
            is_indexed: Arc::default(),
            wall: WallClock::default(),
            quotas: Arc::default(),
            open_uploads: Arc::default(),
            copies: Arc::default(),
            waiting_blobs: Arc::default(),
            immutable_tags: Arc::default(),
            events: Arc::default(),
            site: None,
            source: ChangeSource::Here,
            writer_guard: None,
        }
    }

    /// Whether the metadata is on the local disk: only such a store takes transactions of any size.
    pub(crate) fn has_local_metadata(&self) -> bool {
        self.metadata.changes_max() == usize::MAX
    }

    /// Whether the rows that record which blobs are needed are complete. Waits until they are
    /// compared with the image layouts.
    pub(crate) async fn is_indexed(&self) -> Result<bool> {
        self.compare_layouts().await?;
        if self.is_indexed.load(Ordering::Relaxed) {
            return Ok(true);
        }
        let row = self.metadata.get(&RowKey::Schema).await?;
        let is_indexed = row
            .map(|row| row.read::<SchemaRow>(&RowKey::Schema))
            .transpose()?
            .is_some_and(|schema| schema.is_indexed);
        self.is_indexed.store(is_indexed, Ordering::Relaxed);
        Ok(is_indexed)
    }

    /// Commits changes that need not be applied together, in as few transactions as possible.
    pub(crate) async fn commit_each(&self, changes: Transaction) -> Result<()> {
        for some in changes.changes.chunks(self.metadata.changes_max().min(1000)) {
            self.metadata.commit(Transaction::of(some.to_vec())).await?;
        }
        Ok(())
    }

    /// The version of the schema row, if the rows are complete.
    pub(crate) async fn complete_rows(&self) -> Result<Option<u64>> {
        let Some(row) = self.metadata.get(&RowKey::Schema).await? else { return Ok(None) };
        Ok(is_complete(&row)?.then_some(row.version))
    }

    /// The saved position of a job in the background.
    pub(crate) async fn progress(&self, job: &str) -> Result<ProgressRow> {
        let key = RowKey::Progress(job.to_owned());
        self.metadata
            .get(&key)
            .await?
            .map_or_else(|| Ok(ProgressRow::default()), |row| row.read(&key))
    }

    pub(crate) async fn save_progress(&self, job: &str, progress: &ProgressRow) -> Result<()> {
        let mut save = Transaction::new();
        save.put(
            RowKey::Progress(job.to_owned()),
            RowCondition::Anything,
            progress.encode_to_vec(),
        );
        self.metadata.commit(save).await.map(drop)
    }

    /// Wakes the projector and event delivery.
    pub(crate) fn wake(&self) {
        if let Some(projector) = &self.projector {
            projector.wake();
        }
        if let Some(events) = &*self.events.load() {
            events.wake();
        }
        if let Some(site) = &self.site {
            site.wake();
        }
    }
}
