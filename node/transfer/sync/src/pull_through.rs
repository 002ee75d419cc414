//! The pull-through cache: a registry that serves and stores upstream images.

use std::{fmt, path::Path, sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use zot_config::extensions::SyncConfig as Section;
use zot_contract::{
    BlobBody, BlobInfo, BlobRequest, CallContext, FetchedBlob, LeaseGrant, LeaseRenewal, LeaseStep,
    ListPage, ManifestInfo, ManifestPush, PageRequest, PushedManifest, Registry, RegistryCall,
    RegistryError, RegistryGate, RegistryMethod, Result, StoredManifest, UpstreamAccess,
    UpstreamProbe,
};
use zot_metrics::MeasuredCache;
use zot_oci::{ByteRange, Descriptor, Digest, ManifestReference, RepositoryName, Tag};
use zot_runtime::tasks::BackgroundTasks;

use crate::{
    cooldown::HeldBackImages,
    copying::RegistryCopier,
    deleted_images::DeletedImages,
    download::{RunningDownloads, prepare_directory},
    failure::{UpstreamFailure, is_absence},
    images::UpstreamImages,
    referrers::merged,
    tag_lists::UpstreamTagLists,
    traffic::{TrafficTotals, UpstreamTraffic},
    upstream::{CacheChain, Sources, UpstreamDeadlines, UpstreamRegistry, check_access},
    upstream_set::{OpenPullThroughError, UpstreamSet},
};

/// How long to wait for an upstream registry's list of referrers.
const REFERRERS_PATIENCE: Duration = Duration::from_secs(10);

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
        let flights =
            RunningDownloads::new(Arc::clone(&registry), directory.to_owned(), tasks.clone());
        let images = UpstreamImages::new(registry, deleted, cooldowns, flights, tasks);
        let cache = Self::of(&Arc::new(images), UpstreamSet::default(), tasks);
        cache.reconfigure(section, directory)?;
        Ok(cache)
    }

    /// A cache of one registry, also of one that is only mirrored by scheduled sync. It is for
    /// reading signatures, and lists no tags.
    pub(crate) fn of_one(images: &Arc<UpstreamImages>, upstream: &Arc<UpstreamRegistry>) -> Self {
        Self::of(images, UpstreamSet::of_one(upstream), &BackgroundTasks::new())
    }

    fn of(images: &Arc<UpstreamImages>, upstreams: UpstreamSet, tasks: &BackgroundTasks) -> Self {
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
        self.images.flights.move_to(directory);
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
        self.upstreams.load().of(repository)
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
        upstream.traffic.count_served(bytes);
        Some(Arc::clone(&upstream.traffic))
    }

    /// Notices that a request comes from this process itself: one of the hosts in `urls` is this one.
    fn note_own_request(&self, cx: &CallContext) {
        if self.has_upstreams() {
            // The trail itself is for requests to upstreams.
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
        let trail = CacheChain::after(&cx.request)?.with_use(cx.is_use);
        let wanted = upstreams
            .on_demand(repository)
            .filter(|upstream| upstream.is_wanted(cx.origin.as_deref()));
        let sources: Sources = wanted
            .filter_map(|upstream| upstream.source(repository, &trail)?.for_call(cx))
            .collect();
        (!sources.is_empty()).then_some(sources)
    }

    /// Whether a repository here may also have images of registries that the client does not want.
    fn is_shared(&self, cx: &CallContext, repository: &RepositoryName, sources: &Sources) -> bool {
        let copies = self.copies_of(repository);
        let mut others = copies
            .iter()
            .map(|copying| copying.registry())
            .filter(|other| !other.is_wanted(cx.origin.as_deref()));
        others.any(|other| {
            sources
                .iter()
                .any(|source| source.upstream.names.share(&other.names, repository.as_str()))
        })
    }

    /// Returns a manifest from here or from upstream. `is_pulled` stores its image here.
    async fn manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
        is_pulled: bool,
    ) -> Result<StoredManifest> {
        let cx = &CallContext { is_use: cx.is_use || (is_pulled && !cx.is_internal), ..cx.clone() };
        // Only a pull is counted as one.
        let read =
            if is_pulled { cx.clone() } else { CallContext { is_internal: true, ..cx.clone() } };
        let here = self.registry.get_manifest(&read, repository, reference).await;
        let Some(sources) = self.sources(cx, repository) else { return here };
        // If storage fails, the upstream registry can still serve an image by its digest. If it
        // does not have it, the client gets the error from here.
        let (here, refusal) = match here {
            Ok(manifest) => (Some(manifest), None),
            // A client may have pushed another image here under this tag.
            Err(error @ RegistryError::Unavailable { .. })
                if matches!(reference, ManifestReference::Tag(_)) =>
            {
                return Err(error);
            }
            Err(error) => (None, Some(error)),
        };
        let kept = here.as_ref().map(|manifest| manifest.info.digest);
        let found = match (reference, here) {
            (ManifestReference::Digest(_), Some(here)) => {
                MeasuredCache::Images.read(true);
                self.images.cover(repository, &here, &sources);
                return Ok(here);
            }
            // What was pushed here stays until it is deleted.
            (ManifestReference::Tag(_), Some(here)) if here.info.is_pushed => return Ok(here),
            (ManifestReference::Digest(digest), None) => {
                self.images.by_digest(repository, digest, &sources).await
            }
            (ManifestReference::Tag(tag), here) => {
                let is_shared = self.is_shared(cx, repository, &sources);
                self.images.tagged(repository, tag, here, &sources, is_shared).await
            }
        };
        let unknown = || {
            refusal.unwrap_or_else(|| RegistryError::ManifestUnknown {
                repository: repository.clone(),
                reference: reference.clone(),
            })
        };
        let mut manifest = found.map_err(|failure| failure.into_error(unknown))?;
        if let ManifestReference::Tag(tag) = reference {
            let digest = &manifest.info.digest;
            let waiting = self.images.cooldowns.warning(repository, tag, digest);
            manifest.info.warning =
                self.images.warn_of_deletion(repository, tag, &sources).or(waiting);
        }
        self.images.cover(repository, &manifest, &sources);
        let is_kept = kept == Some(manifest.info.digest);
        MeasuredCache::Images.read(is_kept);
        // Many clients look up a tag by `HEAD` and pull by digest. If the image is here already,
        // only the lookup can move the tag. A runtime that has the image sends nothing else.
        let is_using = is_pulled || cx.is_use;
        if !is_kept && (is_using || self.stores(repository, &manifest.info.digest).await) {
            self.images.keep(repository, &manifest, &sources, is_using);
        }
        Ok(manifest)
    }

    /// Whether a manifest is here.
    async fn stores(&self, repository: &RepositoryName, digest: &Digest) -> bool {
        self.registry
            .stat_manifest(&CallContext::internal(), repository, &(*digest).into())
            .await
            .is_ok()
    }

    /// Fetches the blobs that a pushed manifest needs and that are missing here: a client does not
    /// send blobs that its HEAD requests found upstream.
    async fn complete(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        push: &ManifestPush,
    ) -> Result<()> {
        let Some(sources) = self.sources(cx, repository) else { return Ok(()) };
        // The registry here rejects a manifest that is not valid, or that needs a blob which is
        // nowhere.
        let Ok(manifest) = push.parse() else { return Ok(()) };
        for blob in &manifest.blobs {
            if let Err(error) = self.registry.stat_blob(cx, repository, &blob.digest).await
                && is_absence(&error)
                && self.images.admit_blob(&sources, repository, &blob.digest).await.is_ok()
                && let Err(error) =
                    self.images.ensure_blob(repository, &blob.digest, &sources).await
                && !is_absence(&error)
            {
                return Err(error);
            }
        }
        Ok(())
    }
}

impl RegistryGate for PullThrough {
    fn admit(&self, cx: &CallContext, call: RegistryCall<'_>) -> Result<&dyn Registry> {
        if matches!(call.method, RegistryMethod::ListRepositories) {
            self.note_own_request(cx);
        }
        Ok(&*self.registry)
    }

    async fn stat_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<BlobInfo> {
        let info = self.stat_or_fetch(cx, repository, digest).await?;
        self.count_served(cx, repository, 0);
        Ok(info)
    }

    async fn read_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        range: Option<ByteRange>,
    ) -> Result<BlobBody> {
        let body = match self.registry.read_blob(cx, repository, digest, range).await {
            Ok(body) => body,
            Err(error) => self.coming(cx, repository, digest, range, error).await?,
        };
        Ok(self.counted(cx, repository, body))
    }

    async fn fetch_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        request: &BlobRequest,
    ) -> Result<FetchedBlob> {
        let body = match self.registry.fetch_blob(cx, repository, digest, request).await {
            Ok(FetchedBlob::Here(body)) => body,
            Ok(elsewhere @ FetchedBlob::Elsewhere(_)) => {
                self.count_redirected(cx, repository, digest, request.range).await;
                return Ok(elsewhere);
            }
            Err(error) if request.may_fetch_missing() => {
                self.coming(cx, repository, digest, request.range, error).await?
            }
            // The nodes that send the segments count them.
            other => return other,
        };
        Ok(FetchedBlob::Here(self.counted(cx, repository, body)))
    }

    async fn stat_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<ManifestInfo> {
        if !self.has_upstreams() {
            return self.registry.stat_manifest(cx, repository, reference).await;
        }
        let manifest = self.manifest(cx, repository, reference, false).await?;
        self.count_served(cx, repository, 0);
        Ok(manifest.info)
    }

    async fn get_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<StoredManifest> {
        if !self.has_upstreams() {
            return self.registry.get_manifest(cx, repository, reference).await;
        }
        let manifest = self.manifest(cx, repository, reference, true).await?;
        self.count_served(cx, repository, manifest.info.size);
        Ok(manifest)
    }

    /// Lists the tags here and upstream.
    async fn list_tags(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        page: &PageRequest,
    ) -> Result<ListPage<Tag>> {
        let here = self.registry.list_tags(cx, repository, page).await;
        let Some(sources) = self.sources(cx, repository) else { return here };
        let tags = self.tag_lists.merge(&self.images, repository, &sources, here, page).await?;
        self.count_served(cx, repository, 0);
        Ok(tags)
    }

    async fn put_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        push: ManifestPush,
    ) -> Result<PushedManifest> {
        self.complete(cx, repository, &push).await?;
        let tags =
            push.tags.iter().map(|pushed| pushed.tag.as_str()).collect::<Vec<_>>().join(", ");
        let pushed = self.registry.put_manifest(cx, repository, push).await?;
        let is_upstream = !tags.is_empty() && !self.copies_of(repository).is_empty();
        let warning = is_upstream
            .then(|| format!("{repository} also comes from an upstream: {tags} stays as pushed here, until the tag is deleted here"));
        Ok(PushedManifest { warning: warning.or(pushed.warning), ..pushed })
    }

    /// A gateway must not reuse responses that depend on an upstream.
    async fn renew_lease(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        renewal: LeaseRenewal,
    ) -> Result<Option<LeaseGrant>> {
        let has_upstream = !self.copies_of(repository).is_empty();
        if has_upstream && renewal.step != LeaseStep::Release {
            return Ok(None);
        }
        self.registry.renew_lease(cx, repository, renewal).await
    }

    async fn check_upstream_access(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        probe: &UpstreamProbe,
    ) -> Result<UpstreamAccess> {
        check_access(self.sources(cx, repository), repository, probe).await
    }

    async fn accept_image(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<()> {
        for copying in self.copies_of(repository) {
            if let Some(accepted) = copying.accept(repository, &(*digest).into()).await {
                return accepted.map(drop);
            }
        }
        self.registry.accept_image(cx, repository, digest).await
    }

    /// Lists the referrers here and upstream. An upstream registry that fails is left out, unless
    /// the list would then be empty.
    async fn list_referrers(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        subject: &Digest,
        page: &PageRequest<Digest>,
    ) -> Result<ListPage<Descriptor>> {
        let here = self.registry.list_referrers(cx, repository, subject, page).await?;
        let (mut there, mut failed) = (Vec::new(), None);
        for source in self.sources(cx, repository).iter().flat_map(|sources| sources.iter()) {
            match self
                .images
                .referrers(
                    source,
                    repository,
                    subject,
                    UpstreamDeadlines::new(REFERRERS_PATIENCE, here.entries.is_empty()),
                )
                .await
            {
                Ok(referrers) => there.extend(referrers),
                Err(UpstreamFailure::Absent) => {}
                Err(failure) => failed = Some(failure),
            }
        }
        if let Some(failure) = failed.filter(|_| here.entries.is_empty() && there.is_empty()) {
            return Err(failure.into_error(|| RegistryError::internal("never")));
        }
        self.count_served(cx, repository, 0);
        Ok(merged(here, there, page))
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
