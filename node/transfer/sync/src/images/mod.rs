//! Resolves images at upstream registries, and stores them locally.

mod deleted_here;
mod deleted_upstream;
pub(crate) mod held_back;
mod lookup;
pub(crate) mod signed;
mod storing;

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use tokio::time::timeout;
use zot_config::extensions::PrivateUpstreams;
use zot_contract::{CallContext, Registry, StoredManifest};
use zot_oci::{Digest, ManifestKind, ManifestReference, RepositoryName, Tag};
use zot_registry_client::RunningDownloads;
use zot_runtime::tasks::{BackgroundTasks, DeduplicatedTasks};

use self::{
    deleted_upstream::TagsDeletedUpstream, held_back::HeldBackImages, signed::SignedIndexManifests,
};
use crate::{
    deleted_images::DeletedImages,
    failure::UpstreamFailure,
    manifest_cache::UpstreamManifestCache,
    tags::{LookedUp, RegistryHosts, UpstreamTagCache},
    upstream::{Sources, TagCacheTtl, UpstreamRepository},
};

/// How long a client waits for an upstream if there is a stored image to serve. The request goes on
/// in the background, and the next client gets its result.
const TIMEOUT_WITH_COPY: Duration = Duration::from_secs(2);
/// A manifest, by its repository and reference.
type Key = (RepositoryName, ManifestReference);
/// A lookup of a manifest, with the registries that are asked.
type ManifestLookup = (RepositoryName, ManifestReference, RegistryHosts);

/// The images of upstream registries.
pub(crate) struct UpstreamImages {
    pub(crate) registry: Arc<dyn Registry>,
    pub(crate) deleted: Arc<dyn DeletedImages>,
    pub(crate) cooldowns: HeldBackImages,
    pub(crate) downloads: RunningDownloads,
    pub(crate) tags: UpstreamTagCache,
    deleted_upstream: TagsDeletedUpstream,
    pub(crate) passing: UpstreamManifestCache,
    /// The indexes that clients got last. Next, they pull an image that one of these lists.
    pub(crate) indexes: UpstreamManifestCache,
    lookups: DeduplicatedTasks<ManifestLookup, Result<StoredManifest, UpstreamFailure>>,
    copies: DeduplicatedTasks<Key, ()>,
    pub(crate) covered: SignedIndexManifests,
    pub(crate) private: ArcSwap<PrivateUpstreams>,
}

impl UpstreamImages {
    /// Stores images in `registry`.
    pub(crate) fn new(
        registry: Arc<dyn Registry>,
        deleted: Arc<dyn DeletedImages>,
        cooldowns: HeldBackImages,
        downloads: RunningDownloads,
        tasks: &BackgroundTasks,
    ) -> Self {
        Self {
            registry,
            deleted,
            cooldowns,
            downloads,
            tags: UpstreamTagCache::default(),
            deleted_upstream: TagsDeletedUpstream::default(),
            passing: UpstreamManifestCache::default(),
            indexes: UpstreamManifestCache::default(),
            lookups: DeduplicatedTasks::new("ask-registry", tasks.clone()),
            copies: DeduplicatedTasks::new("copy-image", tasks.clone()),
            covered: SignedIndexManifests::default(),
            private: ArcSwap::default(),
        }
    }

    /// Whether `source` is private, but does not decide who may read a repository, because that is
    /// below the `destination` of another upstream.
    pub(crate) fn would_expose(
        &self,
        source: &UpstreamRepository,
        repository: &RepositoryName,
    ) -> bool {
        source.upstream.is_private && {
            let private = self.private.load();
            let guard = private.of(repository.as_str());
            !guard.is_some_and(|guard| source.upstream.is_wanted(Some(&guard.namespace)))
        }
    }

    /// Returns the manifest that `tag` points to upstream, or the one that is `here` if no upstream
    /// registry responds.
    ///
    /// If the repository here `is_shared` with registries that are not asked, the manifest that is
    /// here may be theirs. The result does not count then if `sources` do not have the tag.
    pub(crate) async fn tagged(
        self: &Arc<Self>,
        repository: &RepositoryName,
        tag: &Tag,
        here: Option<StoredManifest>,
        sources: &Sources,
        is_shared: bool,
    ) -> Result<StoredManifest, UpstreamFailure> {
        let looked_up = LookedUp {
            repository: repository.clone(),
            tag: tag.clone(),
            registries: registries(sources),
        };
        let current = here.as_ref().map(|here| here.info.digest);
        let fixed = self.deleted.fixed_digest(repository, tag, current).await;
        let here = match (fixed, here) {
            // An immutable tag does not follow its upstream.
            (Ok(Some(_)) | Err(_), Some(here)) => return Ok(here),
            (Ok(Some(digest)), None) => {
                // So that the tag is stored again with its image.
                self.tags.note(&looked_up, Some(digest));
                return match self.known(repository, &digest).await {
                    Some(manifest) => Ok(manifest),
                    None => self.by_digest(repository, &digest, sources).await,
                };
            }
            (Err(error), None) => return Err(UpstreamFailure::unavailable(error)),
            (Ok(None), here) => here,
        };
        let here = match here {
            Some(here) if is_shared && self.tags.is_of_others(&looked_up, &here.info.digest) => {
                match self.last_digest(&looked_up) {
                    Some(digest) => self.known(repository, &digest).await,
                    None => None,
                }
            }
            here => here,
        };
        let times = || sources.iter().map(|source| source.upstream.tag_ttl);
        let ttl = TagCacheTtl {
            present: times().map(|ttl| ttl.present).min().unwrap_or_default(),
            absent: times().map(|ttl| ttl.absent).min().unwrap_or_default(),
        };
        // A negative `manifestCheckInterval`. It also holds for tags that were stored before this
        // process started, unless they may come from another upstream.
        if ttl.present == Duration::MAX
            && !is_shared
            && let Some(here) = here
        {
            return Ok(here);
        }
        match (self.tags.get(&looked_up, ttl), &here) {
            (Some(None), _) => return here.filter(|_| !is_shared).ok_or(UpstreamFailure::Absent),
            (Some(Some(digest)), _) => {
                if let Some(manifest) = self.known(repository, &digest).await {
                    return Ok(manifest);
                }
            }
            (None, _) => {}
        }
        let reference = ManifestReference::Tag(tag.clone());
        let Some(here) = here else {
            return self.resolve_upstream(repository, &reference, sources, true).await;
        };
        if sources.iter().all(|source| source.upstream.client.is_paused()) {
            return Ok(here);
        }
        let was_unreachable = sources.iter().all(|source| source.upstream.client.was_unreachable());
        let wait = if was_unreachable { Duration::ZERO } else { TIMEOUT_WITH_COPY };
        let newest = match timeout(
            wait,
            self.resolve_upstream(repository, &reference, sources, false),
        )
        .await
        {
            Ok(Err(UpstreamFailure::Absent)) if is_shared => {
                return Err(UpstreamFailure::Absent);
            }
            Ok(response) => response.ok(),
            // An unreachable upstream cannot send the blobs of a newer image either.
            Err(_) if was_unreachable => None,
            // If each lookup takes too long, clients would get the stored image forever.
            Err(_) => self.last_manifest(&looked_up),
        };
        Ok(newest.unwrap_or(here))
    }

    /// Notes that a tag moves here by a scheduled copy from a registry. Otherwise, the next pull
    /// could move it back.
    pub(crate) fn moves(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
        registry: &str,
        digest: Digest,
    ) {
        self.tags.correct(repository, tag, registry, digest);
    }

    /// Returns a manifest that is not stored here.
    pub(crate) async fn by_digest(
        self: &Arc<Self>,
        repository: &RepositoryName,
        digest: &Digest,
        sources: &Sources,
    ) -> Result<StoredManifest, UpstreamFailure> {
        let mut manifest = match self.passing.get(repository, digest) {
            Some(manifest) => manifest,
            None => {
                self.resolve_upstream(
                    repository,
                    &ManifestReference::Digest(*digest),
                    sources,
                    true,
                )
                .await?
            }
        };
        manifest.info.listed_by = self.indexes.index_of(repository, digest);
        Ok(manifest)
    }

    /// Remembers an index that a client gets. If only signed images are served, clients may have
    /// the manifests that it lists.
    pub(crate) fn cover(
        &self,
        repository: &RepositoryName,
        manifest: &StoredManifest,
        sources: &Sources,
    ) {
        if ManifestKind::of(&manifest.info.media_type) != Some(ManifestKind::Index) {
            return;
        }
        self.indexes.add(repository, manifest);
        if sources.iter().any(|source| source.upstream.only_signed) {
            self.covered.note(repository, manifest);
        }
    }

    /// Returns the digest that the last lookup of a tag found.
    pub(crate) fn last_digest(&self, looked_up: &LookedUp) -> Option<Digest> {
        self.tags
            .get(looked_up, TagCacheTtl { present: Duration::MAX, absent: Duration::ZERO })
            .flatten()
    }

    /// Returns the manifest that the last lookup of a tag found, if it is still in memory.
    pub(crate) fn last_manifest(&self, looked_up: &LookedUp) -> Option<StoredManifest> {
        self.passing.get(&looked_up.repository, &self.last_digest(looked_up)?)
    }

    /// Returns a manifest that is stored here, or was passed on.
    pub(crate) async fn known(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Option<StoredManifest> {
        match self.passing.get(repository, digest) {
            Some(manifest) => Some(manifest),
            None => self
                .registry
                .get_manifest(
                    &CallContext::internal(),
                    repository,
                    &ManifestReference::Digest(*digest),
                )
                .await
                .ok(),
        }
    }
}

fn registries(sources: &[UpstreamRepository]) -> RegistryHosts {
    RegistryHosts(sources.iter().map(|source| source.upstream.client.name.clone()).collect())
}
