//! The engine: a [`zot_contract::Registry`] over the ports. It has every rule about images, once.

mod admin;
mod blob_requests;
mod blobs;
mod cached;
mod catalog;
mod findings;
mod images;
pub(crate) mod links;
mod manifests;
mod operations;
mod projects;
mod pulls;
mod referenced;
#[cfg(test)]
mod tests;
mod uploads;
mod users;

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, timeout};
use zot_macros::boxed;

use crate::{
    ContentStore, Result, WallClock,
    blobs::{BlobStore, MemoryBlobs},
    error::chain,
    metadata::{ChangeWatchers, MemoryMetadata, MetadataCache, MetadataStore},
    projection::Projector,
    quota::{QuotaCounters, RepositoryLimit},
    replication::OwnSite,
    sessions::{MemorySessions, UploadSessionStore},
    writers::WriterGuard,
};
pub(crate) use findings::scan_of;
pub use findings::{SCANNER, ScannedImage};
pub(crate) use manifests::PushRows;
pub use manifests::{ReceivedChange, ReceivedOutcome, RestoredTags};
pub use projects::ProjectWriteCheck;
pub(crate) use pulls::PullCounts;
pub use pulls::PullStatistics;
use uploads::{OpenUploads, save_all};
pub(crate) use uploads::{UploadActivity, remove_unsaved};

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
    /// The content of the repositories, for jobs that need nothing else.
    pub content: ContentStore,
    pub(crate) sessions: Arc<dyn UploadSessionStore>,
    uploads: Arc<OpenUploads>,
    pub(crate) activity: Arc<UploadActivity>,
    /// How long a client may use a link to a blob; without it, clients get no links.
    links_valid_for: Option<Duration>,
    /// Serves the reads of clients, if the rows are in a database.
    metadata_cache: Option<Arc<MetadataCache>>,
    /// Pulls that are not in rows yet.
    pub(crate) pulls: Arc<PullCounts>,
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
        Self {
            content: ContentStore::new(metadata, blobs, dedupe),
            sessions,
            uploads: Arc::default(),
            activity: Arc::default(),
            links_valid_for: None,
            metadata_cache: None,
            pulls: Arc::default(),
            repository_limit: None,
            project_check: None,
            mandatory_annotations: Arc::default(),
            imitates_distribution: false,
            watchers: ChangeWatchers::default(),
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
        self
    }

    /// Rejects pushes that would create more repositories than the limit allows.
    #[must_use]
    pub fn with_repository_limit(self, repository_limit: Option<RepositoryLimit>) -> Self {
        Self { repository_limit, ..self }
    }

    /// Limits the space that groups of repositories use.
    #[must_use]
    pub fn with_quotas(mut self, quotas: Option<QuotaCounters>) -> Self {
        (self.content.quotas, self.content.open_uploads) = Default::default();
        self.content.swap_quotas(quotas);
        self
    }

    /// Limits the space that copies of upstream images use, in bytes: see
    /// [`GarbageCollector::trim_copies`](crate::GarbageCollector::trim_copies).
    #[must_use]
    pub fn with_size_of_copies(mut self, size: Option<u64>) -> Self {
        self.content.copies = Arc::default();
        self.content.swap_size_of_copies(size);
        self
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
    /// [`ContentStore::waiting_events`].
    #[must_use]
    pub fn with_events(mut self, sinks: Vec<u64>) -> Self {
        self.content.events = Arc::default();
        self.content.replace_event_router(Some(Arc::new(sinks)));
        self
    }

    /// Stamps the changes of replicated repositories, and queues them for sites and targets.
    #[must_use]
    pub fn with_site(mut self, site: Option<OwnSite>) -> Self {
        self.content.site = site.map(Arc::new);
        self
    }

    /// Deletes bytes only while `guard` finds no second writer.
    #[must_use]
    pub fn with_writer_guard(mut self, guard: Option<Arc<WriterGuard>>) -> Self {
        self.content.writer_guard = guard;
        self
    }

    /// Reports the changes that the metadata store publishes to `watchers`.
    pub(crate) fn with_watchers(self, watchers: ChangeWatchers) -> Self {
        Self { watchers, ..self }
    }

    /// Returns those who follow the changes that this process makes.
    pub fn watchers(&self) -> ChangeWatchers {
        self.watchers.clone()
    }

    /// Uses `wall` instead of this machine's clock.
    #[must_use]
    pub fn with_wall_clock(mut self, wall: WallClock) -> Self {
        self.content.wall = wall;
        self
    }

    /// Keeps image layouts up to date with what the engine stores.
    pub(crate) fn with_projector(mut self, projector: Arc<Projector>) -> Self {
        self.content.projector = Some(projector);
        self
    }

    /// Saves uploads and pull statistics that are only in memory, updates image layouts, and
    /// releases the stores, as far as possible `within` a time. The next start does the rest. Call
    /// no method afterwards.
    #[boxed]
    pub async fn close(&self, within: Duration) -> Result<()> {
        let begun = Instant::now();
        // Each step has to end after a share of the time, so that it leaves time for the next ones.
        let until = |hundredths| (within / 100 * hundredths).saturating_sub(begun.elapsed());
        let saved = in_time(until(30), save_all(self)).await;
        // If one step fails, the others still run.
        if let Err(error) = in_time(until(40), self.save_pulls()).await {
            tracing::warn!(error = %chain(&error), "could not write the last pull statistics");
        }
        let projected = timeout(until(70), self.content.project()).await.unwrap_or(Ok(()));
        // A store with very many images is not compared whole.
        let completed =
            timeout(until(80).min(FILES_COMPARED_WITHIN), self.content.complete_layouts()).await;
        if let Ok(Err(error)) = completed {
            tracing::warn!(error = %chain(&error), "could not put missing files back into image layouts");
        }
        if self.content.blobs.staging().reuses_names && saved.is_ok() {
            // If this fails, the next start looks for leftovers in vain.
            timeout(until(90), self.content.end_use()).await.ok();
        }
        // If this fails, the next recount corrects the usage.
        timeout(until(95), self.content.save_usage()).await.ok();
        if let Some(guard) = &self.content.writer_guard {
            timeout(until(98).min(HEARTBEAT_DELETED_WITHIN), guard.leave()).await.ok();
        }
        let closed = in_time(until(100), self.content.metadata.close()).await;
        saved.and(projected).and(closed)
    }
}

/// Limits a step to a time: a disk that hangs may never respond.
async fn in_time(within: Duration, step: impl Future<Output = Result<()>>) -> Result<()> {
    timeout(within, step).await.unwrap_or_else(|late| Err(crate::Error::Interrupted(late.into())))
}
