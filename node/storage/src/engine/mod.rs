//! The engine: a [`zot_contract::Registry`] over the ports. It has every rule about images, once.

mod admin;
mod blob_publishing;
mod blob_requests;
mod blob_writer;
mod blobs;
mod cached;
mod catalog;
mod change_limit;

mod images;

mod manifests;

mod projects;

mod referenced;
mod scans;
mod services;
#[cfg(test)]
mod tests;
mod upload_bytes;
mod uploads;
mod users;

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, timeout};
use zot_macros::boxed;
use zot_ports::{
    blobs::{BlobStore, MemoryBlobs},
    metadata::{MemoryMetadata, MetadataStore},
    sessions::{MemorySessions, UploadSessionStore},
    writers::SoleWriter,
};
use zot_runtime::telemetry::chain;

use crate::{
    ContentStore, Result, WallClock,
    events::EventOutbox,
    image_layouts::{ImageLayouts, projection::Projector},
    immutable_tags::ImmutableTags,
    metadata_cache::MetadataCache,
    pulls::PullLog,
    quota::{CacheSize, QuotaCounters, Quotas, RepositoryLimit},
    replication::{OwnSite, ReplicationLog},
    watched::ChangeWatchers,
};
use uploads::{OpenUploads, save_all};

pub use self::{
    manifests::{
        ManifestWriter, RESTORED_FOR, ReceivedChange, ReceivedOutcome, RestoredTags, SiteChanges,
        TagHistory,
    },
    projects::ProjectWriteCheck,
    scans::{SCANNER, ScanResults, ScannedImage},
    uploads::{UploadActivity, UploadManager},
};
pub(crate) use uploads::remove_unsaved;

/// How long a stop waits for stores that may be unreachable, to delete its heartbeat.
const HEARTBEAT_DELETED_WITHIN: Duration = Duration::from_secs(2);

/// How long a stop looks for files that are missing in image layouts.
const FILES_COMPARED_WITHIN: Duration = Duration::from_secs(3);

/// A registry over a store of bytes, a store of rows and a store of upload sessions. It does all
/// that clients ask for.
///
/// A clone is another handle on the same registry.
#[derive(Debug, Clone)]
pub struct Engine {
    /// The rows and bytes of the repositories.
    pub content: ContentStore,
    /// The image layouts.
    pub layouts: Arc<ImageLayouts>,
    /// The space that repositories may use.
    pub quotas: Arc<Quotas>,
    /// The space that the pull-through cache may use.
    pub cache_size: Arc<CacheSize>,
    /// The events for webhooks and NATS.
    pub events: Arc<EventOutbox>,
    /// The changes for other sites.
    pub replication: Arc<ReplicationLog>,
    /// The rules for immutable tags.
    pub immutable_tags: Arc<ImmutableTags>,
    /// The pull statistics.
    pub pulls: Arc<PullLog>,
    /// The saved state of uploads.
    pub sessions: Arc<dyn UploadSessionStore>,
    uploads: Arc<OpenUploads>,
    change_limit: change_limit::ChangeLimit,
    /// The repositories that clients are uploading to.
    pub activity: Arc<UploadActivity>,
    /// How long a client may use a link to a blob; without it, clients get no links.
    links_valid_for: Option<Duration>,
    /// Serves the reads of clients, if the rows are in a database.
    metadata_cache: Option<Arc<MetadataCache>>,

    /// The most repositories that may exist; any number without it.
    repository_limit: Option<RepositoryLimit>,
    /// Decides whether the rows of projects may be written; always without it.
    project_check: Option<ProjectWriteCheck>,
    /// The annotations that every image must have.
    mandatory_annotations: Arc<[String]>,
    /// Whether deletions work as in Distribution.
    imitates_distribution: bool,
    watchers: ChangeWatchers,
}

impl Engine {
    /// Creates an engine over the given stores. With `dedupe`, repositories share the bytes of
    /// equal blobs.
    pub fn new(
        metadata: Arc<dyn MetadataStore>,
        blobs: Arc<dyn BlobStore>,
        sessions: Arc<dyn UploadSessionStore>,
        dedupe: bool,
    ) -> Self {
        Self::assemble(
            ContentStore::new(metadata, blobs, dedupe, None),
            sessions,
            None,
            ChangeWatchers::default(),
        )
    }

    /// Creates an engine whose metadata store reports to `watchers`.
    pub(crate) fn assemble(
        content: ContentStore,
        sessions: Arc<dyn UploadSessionStore>,
        projector: Option<Arc<Projector>>,
        watchers: ChangeWatchers,
    ) -> Self {
        // The rules apply to changes in image layouts too.
        let immutable_tags = projector.as_ref().map_or_else(
            || ImmutableTags::new(content.clone()),
            |projector| projector.importer.immutable_tags.clone(),
        );
        Self {
            layouts: Arc::new(ImageLayouts::new(content.clone(), projector)),
            quotas: Arc::new(Quotas::new(content.clone(), None)),
            cache_size: Arc::new(CacheSize::new(content.clone(), None)),
            events: Arc::new(EventOutbox::new(content.clone())),
            replication: Arc::new(ReplicationLog { content: content.clone(), site: None }),
            immutable_tags: Arc::new(immutable_tags),
            pulls: Arc::new(PullLog::new(content.clone())),
            content,
            sessions,
            uploads: Arc::default(),
            change_limit: Default::default(),
            activity: Arc::default(),
            links_valid_for: None,
            metadata_cache: None,

            repository_limit: None,
            project_check: None,
            mandatory_annotations: Arc::default(),
            imitates_distribution: false,
            watchers,
        }
    }

    /// Creates an engine in memory, for tests.
    pub fn in_memory() -> Self {
        Self::new(
            Arc::<MemoryMetadata>::default(),
            Arc::<MemoryBlobs>::default(),
            Arc::<MemorySessions>::default(),
            true,
        )
    }

    /// Redirects clients that read a whole blob to the blob store, if it has links. A link is valid
    /// for the given time.
    #[must_use]
    pub fn with_links(self, valid_for: Option<Duration>) -> Self {
        Self { links_valid_for: valid_for, ..self }
    }

    /// Prepares content for garbage collection, which removes it `kept_for` after the last time
    /// that anything needed it.
    #[must_use]
    pub fn with_collection(mut self, kept_for: Duration) -> Self {
        self.content.kept_for = Some(kept_for);
        self.with_shared_content()
    }

    /// Rejects pushes that would create more repositories than the limit allows.
    #[must_use]
    pub fn with_repository_limit(self, repository_limit: Option<RepositoryLimit>) -> Self {
        Self { repository_limit, ..self }
    }

    /// Limits the space that groups of repositories use.
    #[must_use]
    pub fn with_quotas(self, quotas: Option<QuotaCounters>) -> Self {
        Self { quotas: Arc::new(Quotas::new(self.content.clone(), quotas)), ..self }
    }

    /// Limits the space that copies of upstream images use, in bytes.
    #[must_use]
    pub fn with_size_of_copies(self, size: Option<u64>) -> Self {
        Self { cache_size: Arc::new(CacheSize::new(self.content.clone(), size)), ..self }
    }

    /// Writes the rows of projects only if `check` allows it.
    #[must_use]
    pub fn with_project_check(self, check: ProjectWriteCheck) -> Self {
        Self { project_check: Some(check), ..self }
    }

    /// Refuses images that lack one of these annotations.
    #[must_use]
    pub fn with_mandatory_annotations(self, names: Vec<String>) -> Self {
        Self { mandatory_annotations: names.into(), ..self }
    }

    /// Deletes as Distribution does: clients may delete content that a manifest refers to, and each
    /// tag of a deleted manifest has an event.
    #[must_use]
    pub fn with_distribution_deletions(self, imitates_distribution: bool) -> Self {
        Self { imitates_distribution, ..self }
    }

    /// Writes an event about each change for each of these sinks: see
    /// [`EventOutbox::waiting_events`].
    #[must_use]
    pub fn with_events(mut self, sinks: Vec<u64>) -> Self {
        self.events = Arc::new(EventOutbox::new(self.content.clone()));
        self.events.replace_event_router(Some(Arc::new(sinks)));
        self
    }

    /// Stamps the changes of replicated repositories, and queues them for sites and targets.
    #[must_use]
    pub fn with_site(mut self, site: Option<OwnSite>) -> Self {
        Arc::make_mut(&mut self.replication).site = site.map(Arc::new);
        self
    }

    /// Deletes bytes only while `guard` finds no second writer.
    #[must_use]
    pub fn with_writer_guard(mut self, guard: Option<Arc<impl SoleWriter + 'static>>) -> Self {
        self.content.writer_guard = guard.map(|guard| guard as _);
        self.with_shared_content()
    }

    /// Returns those who follow the changes that this process makes.
    pub fn watchers(&self) -> ChangeWatchers {
        self.watchers.clone()
    }

    /// Uses `wall` instead of this machine's clock.
    #[must_use]
    pub fn with_wall_clock(mut self, wall: WallClock) -> Self {
        self.content.wall = wall;
        self.with_shared_content()
    }

    /// Gives all parts the options of `self.content`.
    fn with_shared_content(mut self) -> Self {
        for content in [
            &mut Arc::make_mut(&mut self.layouts).content,
            &mut Arc::make_mut(&mut self.quotas).content,
            &mut Arc::make_mut(&mut self.cache_size).content,
            &mut Arc::make_mut(&mut self.events).content,
            &mut Arc::make_mut(&mut self.replication).content,
            &mut Arc::make_mut(&mut self.immutable_tags).content,
            &mut Arc::make_mut(&mut self.pulls).content,
        ] {
            content.clone_from(&self.content);
        }
        self
    }

    /// Whether other processes can have the same repositories, because the metadata is in a
    /// service.
    pub fn is_shared(&self) -> bool {
        !self.content.has_local_metadata()
    }

    /// Whether images are refused for their annotations, which only a push finds out.
    pub fn requires_annotations(&self) -> bool {
        !self.mandatory_annotations.is_empty()
    }

    /// Saves uploads and pull statistics that are only in memory, updates image layouts, and
    /// releases the stores, as far as possible `within` a time. The next start does the rest. Call
    /// no method afterwards.
    #[boxed]
    pub async fn close(&self, within: Duration) -> Result<()> {
        let begun = Instant::now();
        // Each step has to end after a share of the time, so that it leaves time for the next ones.
        let until = |hundredths| (within / 100 * hundredths).saturating_sub(begun.elapsed());
        let saved = in_time(until(30), save_all(&self.upload_manager())).await;
        // If one step fails, the others still run.
        if let Err(error) = in_time(until(40), self.pulls.save_pulls()).await {
            tracing::warn!(error = %chain(&error), "could not write the last pull statistics");
        }
        let projected = timeout(until(70), self.layouts.project()).await;
        if !matches!(projected, Ok(Ok(()))) {
            timeout(until(90), self.layouts.rescue_pushes()).await.ok();
        }
        // A store with very many images is not compared whole.
        let completed =
            timeout(until(80).min(FILES_COMPARED_WITHIN), self.layouts.complete_layouts()).await;
        if let Ok(Err(error)) = completed {
            tracing::warn!(error = %chain(&error), "could not put missing files back into image layouts");
        }
        if self.content.blobs.staging().reuses_names && saved.is_ok() {
            // If this fails, the next start looks for leftovers in vain.
            timeout(until(90), self.in_use_record().end_use()).await.ok();
        }
        // If this fails, the next recount corrects the usage.
        timeout(until(95), self.quotas.save_usage()).await.ok();
        if let Some(guard) = &self.content.writer_guard {
            timeout(until(98).min(HEARTBEAT_DELETED_WITHIN), guard.release()).await.ok();
        }
        let closed = in_time(until(100), self.content.metadata.close()).await;
        saved.and(projected.unwrap_or(Ok(()))).and(closed)
    }
}

/// Limits a step to a time: a disk that hangs may never respond.
async fn in_time(within: Duration, step: impl Future<Output = Result<()>>) -> Result<()> {
    timeout(within, step).await.unwrap_or_else(|late| Err(crate::Error::Interrupted(late.into())))
}
