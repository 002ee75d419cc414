//! The pull-through cache: a registry that serves and stores upstream images.

use std::{fmt, io, path::Path, sync::Arc, time::Duration};

use zot_config::extensions::{SyncConfig as Section, SyncRegistry};
use zot_contract::{
    BlobBody, BlobInfo, CallContext, FetchedBlob, ListPage, ManifestInfo, ManifestPush,
    PageRequest, PushedManifest, Registry, RegistryCall, RegistryError, RegistryGate,
    RegistryMethod, Result, StoredManifest,
};
use zot_metrics::MeasuredCache;
use zot_oci::{ByteRange, Descriptor, Digest, ManifestReference, RepositoryName};
use zot_runtime::tasks::BackgroundTasks;

use crate::{
    cooldown::HeldBackImages,
    copying::RegistryCopier,
    deleted_images::DeletedImages,
    download::{RunningDownloads, prepare_directory},
    failure::UpstreamFailure,
    images::UpstreamImages,
    referrers::merged,
    upstream::{CacheChain, InvalidUpstreamRegistry, Sources, UpstreamDeadlines, UpstreamRegistry},
};

/// How long to wait for an upstream registry's list of referrers.
const REFERRERS_PATIENCE: Duration = Duration::from_secs(10);

/// A registry with upstream registries behind it.
///
/// Tags are looked up there each time, unless the last result is recent enough
/// (`manifestCheckInterval`). Everything else is fetched once. Pushes, deletions and lists of tags
/// and repositories concern only the registry here.
pub struct PullThrough {
    pub(crate) registry: Arc<dyn Registry>,
    /// Those that are asked when a client wants an image.
    upstreams: Vec<Arc<UpstreamRegistry>>,
    pub(crate) images: Arc<UpstreamImages>,
    copies: Vec<Arc<RegistryCopier>>,
}

/// The pull-through cache cannot start.
#[derive(Debug, thiserror::Error)]
pub enum OpenPullThroughError {
    /// The configuration of an upstream registry is not valid.
    #[error("use the registry `{registry}`")]
    Upstream {
        /// Its host.
        registry: String,
        /// Why.
        #[source]
        source: InvalidUpstreamRegistry,
    },
    /// The directory for downloads cannot be used.
    #[error("write a file to `{directory}`, the download directory for upstream images")]
    Directory {
        /// The directory.
        directory: String,
        /// Why.
        #[source]
        source: io::Error,
    },
}

/// The registries that are asked, with their numbers in the configuration.
fn used(section: &Section) -> impl Iterator<Item = (usize, &SyncRegistry)> {
    section.registries.iter().enumerate().filter(|(_, config)| config.is_used())
}

/// Finds the registries of `section` that cannot be used, by their numbers in the configuration.
/// [`PullThrough::new`] refuses them.
pub fn unusable(section: &Section) -> Vec<(usize, InvalidUpstreamRegistry)> {
    // With any file of credentials, nothing is logged about Docker credentials.
    let credentials = Some(section.credentials_file.as_deref().unwrap_or(Path::new("")));
    used(section)
        .filter_map(|(index, config)| {
            Some((index, UpstreamRegistry::new(config, credentials).err()?))
        })
        .collect()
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
        prepare_directory(directory).map_err(|source| OpenPullThroughError::Directory {
            directory: directory.display().to_string(),
            source,
        })?;
        let flights =
            RunningDownloads::new(Arc::clone(&registry), directory.to_owned(), tasks.clone());
        let images = UpstreamImages::new(Arc::clone(&registry), deleted, cooldowns, flights, tasks);
        let images = Arc::new(images);
        let (mut upstreams, mut copies) = (Vec::new(), Vec::new());
        for (_, config) in used(section) {
            let invalid = |source| OpenPullThroughError::Upstream {
                registry: config.namespace().unwrap_or_default().to_owned(),
                source,
            };
            let upstream = UpstreamRegistry::new(config, section.credentials_file.as_deref())
                .map(Arc::new)
                .map_err(invalid)?;
            let copying =
                RegistryCopier::new(config, Arc::clone(&upstream), Arc::clone(&images), tasks);
            copies.push(Arc::new(copying.map_err(|error| invalid(error.into()))?));
            if config.on_demand {
                upstreams.push(upstream);
            }
        }
        Ok(Self { upstreams, images, copies, registry })
    }

    /// A cache of one registry, also of one that is only mirrored by scheduled sync.
    pub(crate) fn of_one(images: &Arc<UpstreamImages>, upstream: &Arc<UpstreamRegistry>) -> Self {
        Self {
            registry: Arc::clone(&images.registry),
            upstreams: vec![Arc::clone(upstream)],
            images: Arc::clone(images),
            copies: Vec::new(),
        }
    }

    /// The copies of whole repositories, by upstream registry.
    pub fn copies(&self) -> &[Arc<RegistryCopier>] {
        &self.copies
    }

    /// Returns the upstream registries for a repository: all that have it, or only the one that the
    /// client names. There are none if the request began here and came back through other caches.
    pub(crate) fn sources(&self, cx: &CallContext, repository: &RepositoryName) -> Option<Sources> {
        let trail = CacheChain::after(&cx.request)?;
        let wanted =
            self.upstreams.iter().filter(|upstream| upstream.is_wanted(cx.origin.as_deref()));
        let sources: Sources =
            wanted.filter_map(|upstream| upstream.source(repository, &trail)).collect();
        (!sources.is_empty()).then_some(sources)
    }

    /// Whether a repository here may also have images of registries that the client does not want.
    fn is_shared(&self, cx: &CallContext, repository: &RepositoryName, sources: &Sources) -> bool {
        let mut others = self
            .copies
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
            manifest.info.warning = self.images.cooldowns.warning(repository, tag, digest);
        }
        self.images.cover(repository, &manifest, &sources);
        let is_kept = kept == Some(manifest.info.digest);
        MeasuredCache::Images.read(is_kept);
        // Many clients look up a tag by `HEAD` and pull by digest. If the image is here already,
        // only the lookup can move the tag.
        if !is_kept && (is_pulled || self.stores(repository, &manifest.info.digest).await) {
            self.images.keep(repository, &manifest, &sources);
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

/// Notices that a request comes from this process itself: one of the hosts in `urls` is this one.
fn note_own_request(cx: &CallContext) {
    // The trail itself is for requests to upstreams.
    drop(CacheChain::after(&cx.request));
}

/// Whether an error means "not found".
pub fn is_absence(error: &RegistryError) -> bool {
    matches!(
        error,
        RegistryError::NameUnknown { .. }
            | RegistryError::BlobUnknown { .. }
            | RegistryError::ManifestUnknown { .. }
    )
}

impl RegistryGate for PullThrough {
    fn admit(&self, cx: &CallContext, call: RegistryCall<'_>) -> Result<&dyn Registry> {
        if matches!(call.method, RegistryMethod::ListRepositories | RegistryMethod::ListTags) {
            note_own_request(cx);
        }
        Ok(&*self.registry)
    }

    async fn stat_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<BlobInfo> {
        self.stat_or_fetch(cx, repository, digest).await
    }

    async fn read_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        range: Option<ByteRange>,
    ) -> Result<BlobBody> {
        match self.registry.read_blob(cx, repository, digest, range).await {
            Err(error) => self.coming(cx, repository, digest, range, error).await,
            here => here,
        }
    }

    async fn fetch_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<FetchedBlob> {
        match self.registry.fetch_blob(cx, repository, digest).await {
            Err(error) => {
                self.coming(cx, repository, digest, None, error).await.map(FetchedBlob::Here)
            }
            here => here,
        }
    }

    async fn stat_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<ManifestInfo> {
        self.manifest(cx, repository, reference, false).await.map(|manifest| manifest.info)
    }

    async fn get_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<StoredManifest> {
        self.manifest(cx, repository, reference, true).await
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
        let is_upstream =
            !tags.is_empty() && self.copies.iter().any(|copying| copying.serves(repository));
        let warning = is_upstream
            .then(|| format!("{repository} also comes from an upstream: {tags} stays as pushed here, until the tag is deleted here"));
        Ok(PushedManifest { warning: warning.or(pushed.warning), ..pushed })
    }

    async fn accept_image(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<()> {
        for copying in &self.copies {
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
        Ok(merged(here, there, page))
    }
}

impl fmt::Debug for PullThrough {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PullThrough")
            .field("registry", &self.registry)
            .field("upstreams", &self.upstreams)
            .finish_non_exhaustive()
    }
}
