//! Image search. An in-memory index follows the registry, so that a search reads no storage and
//! costs the same in a cluster as in one process.
//!
//! [`ImageSearch::follow`] keeps the index up to date; [`ImageSearch::execute_query`] executes
//! queries in zot's GraphQL schema. Readers find only what they may see.
//!
//! | file | has |
//! |---|---|
//! | `index/` | the in-memory index, with images and teams in display order |
//! | `follow/`, `find/` | keep the index current, and query it |
//! | `observed_registry.rs` | records this gateway's changes, for which queries wait |
//! | `schema/` | zot's GraphQL API, with its limits in `schema/cost.rs` and `schema/budget.rs` |
//! | `browse/` | the data of the web UI |
//! | `files/` | diffs the files of two images |

mod artifact_kind;
mod attachments;
mod browse;
mod files;
mod find;
mod follow;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod image_labels;
mod index;
mod manifest_facts;
mod observed_registry;
mod scans;
mod schema;
mod vulnerability_lookup;
mod workers;

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::RwLock;
use tokio::{sync::watch, time::timeout};
use zot_contract::{CallContext, Registry, RegistryError, UserName, UserRecord};
use zot_oci::RepositoryName;
use zot_runtime::{
    fairness::{FairLimits, FairSemaphore},
    tasks::spawn_blocking,
};
use zot_trust::SignatureVerifier;

use self::{
    follow::AcknowledgedChanges,
    index::{SearchIndex, Stars},
    scans::SharedFindings,
    workers::SearchWorkers,
};

pub use self::{
    artifact_kind::ArtifactKind,
    attachments::{Attachment, AttachmentText, ListedPackage},
    browse::{
        ArtifactFile, BrowseOrder, BrowseQuery, BrowseResults, BuildStep, ComparedLayer, HomeView,
        ImageAround, ImageComparison, ImageView, Layer, ManifestDetails, NameGroup, NameGroups,
        PagedList, PropertyDifference, PullVerdict, ReaderIndex, RepositoryTags, RepositoryView,
        SearchOutcome, SearchTarget, TagGroup,
    },
    files::{FileChange, FileChanges, FileComparisonError},
    find::{ReaderRights, UntaggedImages, UsedDigests, pasted},
    scans::SeverityCounts,
    schema::{GraphqlOutcome, GraphqlQuery, GraphqlResponse},
    vulnerability_lookup::VulnerabilityLookup,
};

/// The maximum number of different manifests in the index. Each takes about 2 KiB of memory.
const MANIFESTS_MAX: usize = 1_000_000;

/// How long a query waits for the index to be complete after the start.
const COMPLETE_WITHIN: Duration = Duration::from_secs(5);

/// Finds images.
pub struct ImageSearch {
    source: SearchedRegistry,
    index: RwLock<SearchIndex>,
    /// Those in the index, which can be read and changed without its lock.
    stars: Arc<Stars>,
    /// Whether the index has no room for all images.
    is_full: AtomicBool,
    progress: watch::Sender<IndexingProgress>,
    acknowledged: AcknowledgedChanges,
    schema: schema::Schema,
    query_memory: schema::QueryMemory,
    workers: SearchWorkers,
    findings: SharedFindings,
    /// Held while files are compared, which needs memory.
    comparing: FairSemaphore,
    /// Held while a large attachment is in memory.
    previewing: FairSemaphore,
    /// Held while all repositories are asked for a digest.
    asking: FairSemaphore,
}

/// How much of the registry is in the index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum IndexingProgress {
    /// Not even the names of all repositories are known.
    Beginning,
    /// So many repositories are still to be read.
    Left(usize),
    /// Everything was read once.
    Complete,
}

/// The registry that is searched.
pub struct SearchedRegistry {
    /// The registry.
    pub registry: Arc<dyn Registry>,
    /// Makes the context of a call, with the signed claim that it needs.
    pub context: Box<dyn Fn(RegistryCallScope<'_>) -> CallContext + Send + Sync>,
    /// Verifies signatures of images. Only the search sets its keys, so that it notices each change
    /// and verifies the indexed signatures again.
    pub trust: SignatureVerifier,
    /// Whether nodes scan images for known vulnerabilities.
    pub are_scanned: bool,
}

/// The subject of a call to the registry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RegistryCallScope<'a> {
    /// The names of repositories.
    Catalog,
    /// The content of a repository.
    Repository(&'a RepositoryName),
    /// The user records.
    Users,
}

/// Why a search has no result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SearchUnavailable {
    /// Not even the names of all repositories are known yet.
    #[error("the search index is still being built: try again in a moment")]
    Beginning,
    /// So many repositories are still to be read.
    #[error(
        "the search index is still being built, {0} repositories are left: try again in a moment"
    )]
    Left(usize),
    /// There are too many images.
    #[error(
        "this registry has more than {MANIFESTS_MAX} images, which exceeds the limit of the search index"
    )]
    Full,
    /// The process is ending.
    #[error("the search was interrupted")]
    Interrupted,
}

impl SearchedRegistry {
    fn context(&self, asked: RegistryCallScope<'_>) -> CallContext {
        (self.context)(asked)
    }

    /// A registry in this process that trusts no signatures and scans no images.
    #[cfg(test)]
    fn untrusted(registry: Arc<dyn Registry>) -> Self {
        Self {
            registry,
            context: Box::new(|_| CallContext::internal()),
            trust: SignatureVerifier::new(Vec::new()),
            are_scanned: false,
        }
    }
}

impl ImageSearch {
    /// Creates an empty index of a registry.
    pub fn new(source: SearchedRegistry) -> Arc<Self> {
        Self::with_limits(source, schema::QueryLimits::default())
    }

    fn with_limits(source: SearchedRegistry, limits: schema::QueryLimits) -> Arc<Self> {
        let index = SearchIndex::new(MANIFESTS_MAX);
        Arc::new(Self {
            source,
            stars: Arc::clone(&index.stars),
            index: RwLock::new(index),
            is_full: AtomicBool::new(false),
            progress: watch::Sender::new(IndexingProgress::Beginning),
            acknowledged: AcknowledgedChanges::new(),
            schema: schema::schema(),
            query_memory: schema::QueryMemory::new(limits),
            workers: SearchWorkers::new(),
            findings: SharedFindings::default(),
            comparing: FairSemaphore::new("search", FairLimits::new(1)),
            previewing: FairSemaphore::new("search", FairLimits::new(1)),
            asking: FairSemaphore::new("search", FairLimits::new(1)),
        })
    }

    /// Whether a repository is known.
    ///
    /// # Errors
    /// The process is shutting down.
    pub async fn has(self: &Arc<Self>, name: &RepositoryName) -> zot_contract::Result<bool> {
        let name = name.clone();
        self.look_up(move |index| index.repositories.contains_key(&name)).await
    }

    /// Returns the context for reading a repository. The caller has checked that the reader may see
    /// it.
    pub fn reading(&self, repository: &RepositoryName) -> CallContext {
        self.source.context(RegistryCallScope::Repository(repository))
    }

    /// Notes the record of a user that was just changed, so that the next query of the user shows
    /// it.
    pub fn note_user(&self, user: &UserName, record: &UserRecord) {
        self.stars.put(user, Some(record));
    }

    /// Changes the repositories in the index, and returns those that lack manifests for which there
    /// is room by now.
    ///
    /// Large repositories take a while, so this happens off the asynchronous threads.
    async fn change(
        self: &Arc<Self>,
        change: impl FnOnce(&mut SearchIndex) + Send + 'static,
    ) -> zot_contract::Result<Vec<RepositoryName>> {
        let search = Arc::clone(self);
        let changed = spawn_blocking(move || {
            let mut index = search.index.write();
            change(&mut index);
            search.note_room(index.is_full());
            index.fitting().cloned().collect()
        });
        changed.await.map_err(RegistryError::internal)
    }

    /// Looks something up in the index. If the index is being changed, this waits off the
    /// asynchronous threads.
    async fn look_up<T: Send + 'static>(
        self: &Arc<Self>,
        look_up: impl FnOnce(&SearchIndex) -> T + Send + 'static,
    ) -> zot_contract::Result<T> {
        if let Some(index) = self.index.try_read() {
            return Ok(look_up(&index));
        }
        let search = Arc::clone(self);
        spawn_blocking(move || look_up(&search.index.read())).await.map_err(RegistryError::internal)
    }

    /// Notes whether the index has no room for all images, and logs if that changes.
    fn note_room(&self, is_full: bool) {
        match (self.is_full.swap(is_full, Ordering::Relaxed), is_full) {
            (false, true) => {
                tracing::error!(
                    "the registry has more than {MANIFESTS_MAX} images, which exceeds the limit of the search index: queries fail until some are deleted"
                );
            }
            (true, false) => {
                tracing::info!("the search index has room for all images again, and serves queries")
            }
            _ => {}
        }
    }

    fn note_progress(&self, left: Option<usize>) {
        self.progress.send_if_modified(|progress| {
            let now = match left {
                _ if *progress == IndexingProgress::Complete => IndexingProgress::Complete,
                None => IndexingProgress::Beginning,
                Some(0) => IndexingProgress::Complete,
                Some(left) => IndexingProgress::Left(left),
            };
            std::mem::replace(progress, now) != now
        });
    }

    /// Waits until the index is complete, but not for long. A part of it would look as if the rest
    /// were not there.
    async fn complete(&self) -> Result<(), SearchUnavailable> {
        if self.is_full.load(Ordering::Relaxed) {
            return Err(SearchUnavailable::Full);
        }
        let mut progress = self.progress.subscribe();
        let is_complete = timeout(
            COMPLETE_WITHIN,
            progress.wait_for(|progress| *progress == IndexingProgress::Complete),
        )
        .await
        .is_ok();
        match *self.progress.borrow() {
            _ if is_complete => Ok(()),
            IndexingProgress::Complete => Ok(()),
            IndexingProgress::Beginning => Err(SearchUnavailable::Beginning),
            IndexingProgress::Left(left) => Err(SearchUnavailable::Left(left)),
        }
    }
}

impl fmt::Debug for ImageSearch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ImageSearch")
            .field("progress", &*self.progress.borrow())
            .finish_non_exhaustive()
    }
}
