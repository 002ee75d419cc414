//! The pull-through cache: a registry that serves and stores upstream images.
//!
//! | file | has |
//! |---|---|
//! | `mod.rs` | the upstreams, and which of them a call may ask |
//! | `gate.rs` | the calls that the cache changes |
//! | `manifests.rs`, `blobs.rs` | the choice between stored and upstream content |

mod blobs;
mod gate;
mod manifests;

use std::{fmt, path::Path, sync::Arc};

use arc_swap::ArcSwap;
use zot_config::extensions::SyncConfig as Section;
use zot_contract::{CallContext, Registry};
use zot_oci::RepositoryName;
use zot_registry_client::{
    CacheChain, RunningDownloads, TrafficTotals, UpstreamTraffic, prepare_directory,
};
use zot_runtime::tasks::BackgroundTasks;

use crate::{
    copying::RegistryCopier,
    deleted_images::DeletedImages,
    images::{UpstreamImages, held_back::HeldBackImages},
    tag_lists::UpstreamTagLists,
    upstream::{Sources, UpstreamRegistry},
    upstream_set::{OpenPullThroughError, UpstreamSet},
};

/// A registry with upstream registries behind it.
///
/// Tags are looked up there each time, unless the last result is recent enough
/// (`manifestCheckInterval`). Everything else is fetched once. Pushes, deletions and the list of
/// repositories concern only the registry here. Without upstreams, it forwards every call.
pub struct PullThrough {
    pub(crate) registry: Arc<dyn Registry>,
    pub(crate) upstreams: ArcSwap<UpstreamSet>,
    pub(crate) images: Arc<UpstreamImages>,
    tag_lists: UpstreamTagLists,
    tasks: BackgroundTasks,
}

impl PullThrough {
    /// Puts the registries of `section` behind `registry`. What clients `deleted` there does not
    /// come back as a copy, and `cooldowns` remember which images wait. Downloads are in `directory`
    /// until they are stored.
    ///
    /// # Errors
    /// The configuration is not valid, or the directory cannot be written to.
    pub fn new(
        registry: Arc<dyn Registry>,
        deleted: Arc<dyn DeletedImages>,
        cooldowns: HeldBackImages,
        section: &Section,
        directory: &Path,
        tasks: &BackgroundTasks,
    ) -> std::result::Result<Self, OpenPullThroughError> {
        let downloads =
            RunningDownloads::new(Arc::clone(&registry), directory.to_owned(), tasks.clone());
        let images = UpstreamImages::new(registry, deleted, cooldowns, downloads, tasks);
        let cache = Self::with_upstreams(&Arc::new(images), UpstreamSet::default(), tasks);
        cache.reconfigure(section, directory)?;
        Ok(cache)
    }

    /// A pull-through cache of one upstream, even if only scheduled sync mirrors it. It is for
    /// reading signatures, and lists no tags.
    pub(crate) fn for_upstream(
        images: &Arc<UpstreamImages>,
        upstream: &Arc<UpstreamRegistry>,
    ) -> Self {
        Self::with_upstreams(images, UpstreamSet::for_upstream(upstream), &BackgroundTasks::new())
    }

    fn with_upstreams(
        images: &Arc<UpstreamImages>,
        upstreams: UpstreamSet,
        tasks: &BackgroundTasks,
    ) -> Self {
        Self {
            registry: Arc::clone(&images.registry),
            upstreams: ArcSwap::from_pointee(upstreams),
            images: Arc::clone(images),
            tag_lists: UpstreamTagLists::new(tasks),
            tasks: tasks.clone(),
        }
    }

    /// Replaces the upstreams. Pulls in progress finish with the previous ones. Calls must not
    /// overlap.
    ///
    /// # Errors
    /// As for [`Self::new`]. Nothing has changed then.
    pub fn reconfigure(
        &self,
        section: &Section,
        directory: &Path,
    ) -> std::result::Result<(), OpenPullThroughError> {
        if section.enable {
            prepare_directory(directory).map_err(|source| OpenPullThroughError::Directory {
                directory: directory.display().to_string(),
                source,
            })?;
        }
        let next = Arc::new(self.upstreams.load().next(section, &self.images, &self.tasks)?);
        self.images.downloads.move_to(directory);
        self.upstreams.swap(Arc::clone(&next)).retire(&next, &self.images);
        self.tag_lists.clear();
        Ok(())
    }

    /// The images that wait.
    pub fn cooldowns(&self) -> &HeldBackImages {
        &self.images.cooldowns
    }

    /// The copies of whole repositories, by upstream registry.
    pub fn copies(&self) -> Vec<Arc<RegistryCopier>> {
        self.upstreams.load().all()
    }

    /// Those of the upstream registries that have a repository.
    pub fn copies_of(&self, repository: &RepositoryName) -> Vec<Arc<RegistryCopier>> {
        self.upstreams.load().serving(repository)
    }

    /// Whether a pull fetches what a repository lacks.
    pub fn fetches_on_demand(&self, repository: &RepositoryName) -> bool {
        self.upstreams
            .load()
            .on_demand(repository)
            .any(|it| it.names.there(repository.as_str()).is_some())
    }

    /// Whether there is an upstream.
    pub fn has_upstreams(&self) -> bool {
        !self.upstreams.load().is_empty()
    }

    /// The traffic of each upstream since the process started.
    pub fn traffic(&self) -> Vec<TrafficTotals> {
        self.upstreams.load().traffic()
    }

    /// Counts a client's request for the upstream of a repository, and returns its counters. Of
    /// several upstreams, it is the one with the longest `destination`.
    pub(crate) fn count_served(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        bytes: u64,
    ) -> Option<Arc<UpstreamTraffic>> {
        let copies = self.copies_of(repository);
        let upstreams = copies.iter().map(|copying| copying.registry());
        let upstream = upstreams
            .filter(|upstream| upstream.is_wanted(cx.origin.as_deref()))
            .min_by_key(|upstream| upstream.names.there(repository.as_str()).map(|name| name.len()))
            .filter(|_| cx.request != CallContext::internal().request)?;
        upstream.client.traffic.count_served(bytes);
        Some(Arc::clone(&upstream.client.traffic))
    }

    /// Notices that a request comes from this process itself: one of the hosts in `urls` is this one.
    fn note_own_request(&self, cx: &CallContext) {
        if self.has_upstreams() {
            // The chain itself is for requests to upstreams.
            drop(CacheChain::after(&cx.request));
        }
    }

    /// Returns the upstream registries for a repository: all that have it, or only the one that the
    /// client names. There are none if the request began here and came back through other caches.
    pub(crate) fn sources(&self, cx: &CallContext, repository: &RepositoryName) -> Option<Sources> {
        let upstreams = self.upstreams.load();
        if upstreams.is_empty() {
            return None;
        }
        let cache_chain = CacheChain::after(&cx.request)?.with_use(cx.is_use);
        let wanted = upstreams
            .on_demand(repository)
            .filter(|upstream| upstream.is_wanted(cx.origin.as_deref()));
        let sources: Sources = wanted
            .filter_map(|upstream| upstream.source(repository, &cache_chain)?.for_call(cx))
            .filter(|source| !self.images.would_expose(source, repository))
            .collect();
        (!sources.is_empty()).then_some(sources)
    }
}

impl fmt::Debug for PullThrough {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PullThrough")
            .field("registry", &self.registry)
            .field("upstreams", &self.copies())
            .finish_non_exhaustive()
    }
}
