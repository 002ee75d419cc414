//! Opens an engine over stores that several processes share. Each process can serve every
//! repository.

use std::{sync::Arc, time::Duration};

use uuid::Uuid;
use zot_macros::boxed;
use zot_ports::{
    blobs::BlobStore, drivers::Progress, layouts::LayoutStore, metadata::MetadataStore,
    sessions::UploadSessionStore,
};

use crate::{
    Engine, RebuildResult, Result,
    content::{ContentStore, RepositoryOwner},
    format::{FormatCheck, UpgradingMetadata, is_complete},
    image_layouts::{
        projection::Projector,
        rebuild::{RebuildClaim, RebuildWriter, rebuild},
    },
    row_lease::RowLease,
    tables::{SchemaTable, rows::SchemaRow},
    watched::{ChangeWatchers, WatchedMetadata},
};

/// The lease of the process that fills the store. It may be silent for several times its longest pause
/// between writes, so that a living process is not replaced.
const FILLER_LEASE: RowLease = RowLease {
    work: "reads the image layouts into the metadata store",
    silent_max: Duration::from_secs(60),
    poll_every: Duration::from_millis(500),
};

/// The stores that processes share.
#[derive(Clone)]
pub struct SharedStores {
    /// Rows.
    pub metadata: Arc<dyn MetadataStore>,
    /// Bytes.
    pub blobs: Arc<dyn BlobStore>,
    /// Uploads in progress.
    pub sessions: Arc<dyn UploadSessionStore>,
    /// Image layouts.
    pub layouts: Arc<dyn LayoutStore>,
    /// Whether repositories share bytes (`storage.dedupe`).
    pub dedupe: bool,
    /// Decides which repositories this process is responsible for, such as for their image layouts.
    /// Absent if only this process has the rows.
    pub owner: Option<RepositoryOwner>,
    /// Fails if another process that uses the rows cannot read a format. Absent if only this process
    /// has the rows.
    pub format_check: Option<FormatCheck>,
}

impl SharedStores {
    /// Opens the stores. If there are image layouts but no metadata, one of the processes that open
    /// at the same time reads the layouts first.
    ///
    /// To rebuild, stop all processes, delete all rows, and open the stores.
    #[boxed]
    pub async fn open(self, progress: Progress<'_>) -> Result<(Engine, Option<RebuildResult>)> {
        let rebuilt = self.fill(progress).await?;
        let watchers = ChangeWatchers::default();
        let metadata = Arc::new(UpgradingMetadata::new(self.metadata, self.format_check));
        let metadata: Arc<dyn MetadataStore> =
            Arc::new(WatchedMetadata::new(metadata, watchers.clone()));
        let content = ContentStore::new(metadata, self.blobs, self.dedupe, self.owner);
        let projector = Arc::new(Projector::new(content.clone(), self.layouts));
        Ok((Engine::assemble(content, self.sessions, Some(projector), watchers), rebuilt))
    }

    async fn fill(&self, progress: Progress<'_>) -> Result<Option<RebuildResult>> {
        let Some(claim) = claim(self.metadata.as_ref()).await? else { return Ok(None) };
        let mut rows = RebuildWriter::new(self.metadata.as_ref(), Some(claim));
        let rebuilt = rebuild(self.layouts.as_ref(), &mut rows, self.dedupe, progress).await?;
        rows.complete().await?;
        Ok(Some(rebuilt))
    }
}

/// Acquires the lock for filling a store; returns nothing once it is complete.
async fn claim(metadata: &dyn MetadataStore) -> Result<Option<RebuildClaim>> {
    let value = SchemaRow { filler: Uuid::new_v4().to_string(), ..SchemaRow::default() };
    while FILLER_LEASE.acquire(metadata, SchemaTable::key(), &value, is_complete).await? {
        let stored = metadata.read(SchemaTable::key()).await?;
        if let Some(row) = stored.filter(|row| row.value == value) {
            return Ok(Some(RebuildClaim { value, version: row.version }));
        }
    }
    Ok(None)
}

impl std::fmt::Debug for SharedStores {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { metadata, blobs, sessions, layouts, dedupe, owner: _, format_check: _ } = self;
        let stores = (metadata, blobs, sessions, layouts);
        f.debug_struct("SharedStores")
            .field("stores", &stores)
            .field("dedupe", dedupe)
            .finish_non_exhaustive()
    }
}
