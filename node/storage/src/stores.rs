//! Opens an engine over stores that several processes share. Each process can serve every
//! repository.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use uuid::Uuid;
use zot_macros::boxed;
use zot_ports::{
    blobs::BlobStore,
    drivers::Progress,
    layouts::LayoutStore,
    metadata::{MetadataStore, RowCondition},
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
    tables::{SchemaTable, rows::SchemaRow},
    watched::{ChangeWatchers, WatchedMetadata},
};

/// How long a process that fills the store may write nothing before another one replaces it. It is
/// several times the longest pause between writes, so that a living process is not replaced.
const FILLER_SILENT_MAX: Duration = Duration::from_secs(60);

/// How often to check whether another process has filled the store.
const POLL_EVERY: Duration = Duration::from_millis(500);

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
    let mut seen: Option<(u64, Instant)> = None;
    loop {
        let row = metadata.read(SchemaTable::key()).await?;
        let expect = match &row {
            None => RowCondition::Absent,
            Some(row) if is_complete(row)? => return Ok(None),
            Some(row) => match seen.filter(|(version, _)| *version == row.version) {
                Some((version, since)) if since.elapsed() >= FILLER_SILENT_MAX => {
                    RowCondition::Version(version)
                }
                Some(_) => {
                    tokio::time::sleep(POLL_EVERY).await;
                    continue;
                }
                None => {
                    if seen.is_none() {
                        tracing::info!(
                            "waiting for another process, which reads the image layouts into the metadata store"
                        );
                    }
                    seen = Some((row.version, Instant::now()));
                    continue;
                }
            },
        };
        if let Some(claim) = try_claim(metadata, expect).await? {
            return Ok(Some(claim));
        }
    }
}

async fn try_claim(
    metadata: &dyn MetadataStore,
    expect: RowCondition,
) -> Result<Option<RebuildClaim>> {
    let value = SchemaRow { filler: Uuid::new_v4().to_string(), ..SchemaRow::default() };
    if !metadata.apply([SchemaTable::key().put_if(expect, &value)]).await? {
        return Ok(None);
    }
    let stored = metadata.read(SchemaTable::key()).await?.filter(|row| row.value == value);
    Ok(stored.map(|row| RebuildClaim { value, version: row.version }))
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
