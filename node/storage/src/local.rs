//! Opens an engine on a local directory. All ports are below one root, and one process uses it at a
//! time.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use zot_local::{
    DirectoryLock, FilesystemLayouts, FilesystemSessions, RedbMetadata, StoragePaths,
    blobs::FilesystemBlobs, keep_users,
};
use zot_macros::boxed;
use zot_ports::{
    blobs::BlobStore, blocking, drivers::Progress, layouts::LayoutStore, metadata::MetadataStore,
    sessions::UploadSessionStore,
};
use zot_runtime::telemetry::chain;

use crate::{
    Engine, RebuildResult, Result,
    content::ContentStore,
    engine::remove_unsaved,
    format::{UpgradingMetadata, complete_version, forget_pulls},
    image_layouts::{
        projection::{Projector, project_with},
        rebuild::{RebuildWriter, rebuild},
    },
    watched::{ChangeWatchers, WatchedMetadata},
};

/// How old the last change of the metadata can be while a process uses it: a garbage collection
/// sweep changes it once a day.
const UNCHANGED_MAX: Duration = Duration::from_secs(2 * 24 * 60 * 60);

/// The options of a local directory.
#[derive(Debug, Clone)]
pub struct LocalOptions {
    /// The root directory (`storage.rootDirectory`).
    pub root: PathBuf,
    /// Whether a change is synced to disk before it is acknowledged (`storage.commit`).
    pub durable: bool,
    /// Whether repositories share bytes (`storage.dedupe`).
    pub dedupe: bool,
}

/// An engine on a local directory. The directory stays locked for as long as this lives.
#[derive(Debug)]
pub struct LocalEngine {
    /// The engine.
    pub engine: Engine,
    /// The root directory.
    pub root: PathBuf,
    /// Counts of what was read from image layouts, if the directory had no metadata.
    pub adopted: Option<RebuildResult>,
    /// After a crash, since when content may be damaged, in milliseconds since the Unix epoch. Call
    /// `Scrubber::check_after_crash` before the engine serves clients.
    pub unchecked_since: Option<u64>,
    _lock: DirectoryLock,
}

impl LocalEngine {
    /// Whether a directory has metadata, or may have some that this process cannot see.
    pub fn has_metadata(root: &Path) -> bool {
        StoragePaths::new(root).metadata().try_exists().unwrap_or(true)
    }

    /// Opens a directory, creating it when absent. It reads image layouts first: all of them if
    /// there is no metadata, otherwise those that another tool has changed.
    #[boxed]
    pub async fn open(options: &LocalOptions, progress: Progress<'_>) -> Result<Self> {
        let local = Self::open_without_import(options, progress).await?;
        local.engine.layouts.import_changed().await?;
        Ok(local)
    }

    /// Like [`Self::open`], but only finds the changed layouts. The caller sets the immutable tag rules,
    /// and then calls [`ImageLayouts::import_changed`](crate::ImageLayouts::import_changed).
    #[boxed]
    pub async fn open_without_import(
        options: &LocalOptions,
        progress: Progress<'_>,
    ) -> Result<Self> {
        let layout = StoragePaths::new(&options.root);
        let lock = lock(&layout)?;
        let (path, durable) = (layout.metadata(), options.durable);
        let was_off = was_off(&path);
        let metadata = Arc::new(blocking(move || RedbMetadata::open(&path, durable)).await?);
        let metadata = Arc::new(UpgradingMetadata::new(metadata, None));
        let watchers = ChangeWatchers::default();
        let metadata: Arc<dyn MetadataStore> =
            Arc::new(WatchedMetadata::new(metadata, watchers.clone()));
        let blobs: Arc<dyn BlobStore> =
            Arc::new(FilesystemBlobs::open(&options.root, options.durable)?);
        let sessions: Arc<dyn UploadSessionStore> =
            Arc::new(FilesystemSessions::open(&options.root)?);
        remove_unsaved(blobs.as_ref(), sessions.as_ref()).await?;
        let layouts = Arc::new(FilesystemLayouts::new(layout, options.durable));
        let adopted = adopt(layouts.as_ref(), metadata.as_ref(), options.dedupe, progress).await?;
        let content = ContentStore::new(metadata.clone(), blobs, options.dedupe, None);
        let projector = Arc::new(Projector::new(content.clone(), layouts.clone()));
        if adopted.is_none() {
            let changed = projector.importer.changed_layouts(layouts.stamps().await?).await?;
            *projector.unimported.lock() = changed;
        }
        if was_off && let Err(error) = forget_pulls(metadata.as_ref()).await {
            // A full disk takes no changes, and clients can still pull from it.
            tracing::warn!(error = %chain(&error), "could not record the registry's downtime: retention may remove images that look unused");
        }
        let engine = Engine::assemble(content, sessions, Some(projector), watchers);
        let unchecked_since = engine.in_use_record().begin_use().await?;
        Ok(Self { engine, root: options.root.clone(), adopted, unchecked_since, _lock: lock })
    }

    /// Deletes the metadata of a directory and rebuilds it from the image layouts. If the old
    /// metadata is readable, the layouts are updated with it first. User records stay, because
    /// layouts do not contain them.
    #[boxed]
    pub async fn rebuild(options: &LocalOptions, progress: Progress<'_>) -> Result<RebuildResult> {
        let layout = StoragePaths::new(&options.root);
        let lock = lock(&layout)?;
        let path = layout.metadata();
        let metadata = async {
            Ok(Arc::new(RedbMetadata::open(&path, options.durable)?) as Arc<dyn MetadataStore>)
        };
        let blobs = Arc::new(FilesystemBlobs::open(&options.root, options.durable)?);
        let layouts = Arc::new(FilesystemLayouts::new(layout, options.durable));
        project_with(metadata, |metadata| {
            Projector::new(ContentStore::new(metadata, blobs, options.dedupe, None), layouts)
        })
        .await?;
        keep_users(&path).await?;
        drop(lock);
        let local = Self::open(options, progress).await?;
        local.engine.close(Duration::MAX).await?;
        Ok(local.adopted.unwrap_or_default())
    }
}

/// Whether no process has used the metadata for days, so that no client could pull.
fn was_off(metadata: &Path) -> bool {
    let changed = fs::metadata(metadata).and_then(|file| file.modified());
    changed.is_ok_and(|changed| changed.elapsed().is_ok_and(|age| age > UNCHANGED_MAX))
}

fn lock(layout: &StoragePaths) -> Result<DirectoryLock> {
    DirectoryLock::take(&layout.lock(), layout.root())
}

/// Reads image layouts into a store without complete metadata: a new one, or one whose first start
/// was interrupted.
async fn adopt(
    layouts: &dyn LayoutStore,
    metadata: &dyn MetadataStore,
    dedupe: bool,
    progress: Progress<'_>,
) -> Result<Option<RebuildResult>> {
    if complete_version(metadata).await?.is_some() {
        return Ok(None);
    }
    let mut rows = RebuildWriter::new(metadata, None);
    let rebuilt = rebuild(layouts, &mut rows, dedupe, progress).await?;
    rows.complete().await?;
    Ok(Some(rebuilt))
}
