//! Resolves images at upstream registries, and stores them locally.

use std::{sync::Arc, time::Duration};

use tokio::time::timeout;
use zot_contract::{
    CallContext, ManifestOrigin, ManifestPush, Registry, RegistryError, StoredManifest,
};
use zot_oci::{Digest, Manifest, ManifestKind, ManifestReference, RepositoryName, Tag};
use zot_runtime::{
    tasks::{BackgroundTasks, DeduplicatedTasks},
    telemetry::chain,
};

use crate::{
    cooldown::HeldBackImages,
    copying::SignedIndexManifests,
    deleted_images::DeletedImages,
    download::RunningDownloads,
    failure::UpstreamFailure,
    manifest_cache::UpstreamManifestCache,
    tags::{LookedUp, RegistryHosts, TagCacheTtl, UpstreamTagCache},
    upstream::{Sources, UpstreamDeadlines, UpstreamRepository},
};

/// How long a client waits for an upstream registry if there is no stored image to serve.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long a client waits if there is one. The request goes on in the background, and the next
/// client gets its result.
const PATIENCE_WITH_COPY: Duration = Duration::from_secs(2);
/// A manifest, by its repository and reference.
type Key = (RepositoryName, ManifestReference);
/// A lookup of a manifest, with the registries that are asked.
type Question = (RepositoryName, ManifestReference, RegistryHosts);

/// The images of upstream registries.
pub(crate) struct UpstreamImages {
    pub(crate) registry: Arc<dyn Registry>,
    pub(crate) deleted: Arc<dyn DeletedImages>,
    pub(crate) cooldowns: HeldBackImages,
    pub(crate) flights: RunningDownloads,
    tags: UpstreamTagCache,
    pub(crate) passing: UpstreamManifestCache,
    /// The indexes that clients got last. Next, they pull an image that one of these lists.
    pub(crate) indexes: UpstreamManifestCache,
    questions: DeduplicatedTasks<Question, Result<StoredManifest, UpstreamFailure>>,
    copies: DeduplicatedTasks<Key, ()>,
    covered: SignedIndexManifests,
}

impl UpstreamImages {
    /// Stores images in `registry`.
    pub(crate) fn new(
        registry: Arc<dyn Registry>,
        deleted: Arc<dyn DeletedImages>,
        cooldowns: HeldBackImages,
        flights: RunningDownloads,
        tasks: &BackgroundTasks,
    ) -> Self {
        Self {
            registry,
            deleted,
            cooldowns,
            flights,
            tags: UpstreamTagCache::default(),
            passing: UpstreamManifestCache::default(),
            indexes: UpstreamManifestCache::default(),
            questions: DeduplicatedTasks::new("ask-registry", tasks.clone()),
            copies: DeduplicatedTasks::new("copy-image", tasks.clone()),
            covered: SignedIndexManifests::default(),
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
        let here = match here {
            Some(here) if is_shared && self.tags.is_of_others(&looked_up, &here.info.digest) => {
                match self.last_digest(&looked_up) {
                    Some(digest) => self.known(repository, &digest).await,
                    None => None,
                }
            }
            here => here,
        };
        let times = || sources.iter().map(|source| source.upstream.believed);
        let believed = TagCacheTtl {
            present: times().map(|believed| believed.present).min().unwrap_or_default(),
            absent: times().map(|believed| believed.absent).min().unwrap_or_default(),
        };
        // A negative `manifestCheckInterval`. It also holds for tags that were stored before this
        // process started, unless they may come from another upstream.
        if believed.present == Duration::MAX
            && !is_shared
            && let Some(here) = here
        {
            return Ok(here);
        }
        match (self.tags.believed(&looked_up, believed), &here) {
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
            return self.answer(repository, &reference, sources, true).await;
        };
        if sources.iter().all(|source| source.upstream.rests()) {
            return Ok(here);
        }
        let is_doubtful = sources.iter().all(|source| source.upstream.is_doubtful());
        let patience = if is_doubtful { Duration::ZERO } else { PATIENCE_WITH_COPY };
        let newest = match timeout(patience, self.answer(repository, &reference, sources, false))
            .await
        {
            Ok(Err(UpstreamFailure::Absent)) if is_shared => return Err(UpstreamFailure::Absent),
            Ok(answer) => answer.ok(),
            // A registry that cannot be reached does not have the blobs of a newer image either.
            Err(_) if is_doubtful => None,
            // If each lookup takes too long, clients would get the stored image forever.
            Err(_) => self.last_answer(&looked_up),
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
                self.answer(repository, &ManifestReference::Digest(*digest), sources, true).await?
            }
        };
        manifest.info.listed_by = self.indexes.index_of(repository, digest);
        Ok(manifest)
    }

    /// Stores an image that a client pulls, in the background.
    pub(crate) fn keep(
        self: &Arc<Self>,
        repository: &RepositoryName,
        manifest: &StoredManifest,
        sources: &Sources,
    ) {
        if !self.flights.room.is_there() {
            return;
        }
        let (images, name, sources, manifest) =
            (Arc::clone(self), repository.clone(), Arc::clone(sources), manifest.clone());
        self.copies.begin((repository.clone(), manifest.info.digest.into()), async move {
            let digest = manifest.info.digest;
            match images.copy(&name, manifest, &sources).await {
                Ok(()) => tracing::info!(repository = %name, %digest, "copied {digest} of {name} from an upstream"),
                // The log has the reason already, once for all images.
                Err(_) if !images.flights.room.is_there() => {}
                Err(error) => {
                    tracing::warn!(repository = %name, %digest, error = %chain(&error), "could not store {digest} of {name}; the next pull tries again");
                }
            }
        });
    }

    /// Fetches the missing blobs, then stores the manifest with the tags that point to it.
    async fn copy(
        &self,
        repository: &RepositoryName,
        manifest: StoredManifest,
        sources: &Sources,
    ) -> Result<(), RegistryError> {
        let StoredManifest { info, bytes } = manifest;
        let parsed = Manifest::parse_served(&info.media_type, &bytes)
            .map_err(|reason| RegistryError::ManifestInvalid { reason })?;
        self.ensure_blobs(repository, &parsed, sources).await?;
        let tags = self.tags.of(repository, &info.digest).into_iter().map(Into::into).collect();
        let push = ManifestPush {
            digest: info.digest,
            tags,
            media_type: info.media_type,
            bytes,
            origin: ManifestOrigin::Registry,
            original: None,
        };
        let stored = self.registry.put_manifest(&CallContext::internal(), repository, push).await;
        stored.inspect_err(|error| self.flights.room.note_refusal(error))?;
        self.passing.remove(repository, &info.digest);
        Ok(())
    }

    /// Fetches the blobs of an image that are not here, when it is its turn.
    async fn ensure_blobs(
        &self,
        repository: &RepositoryName,
        manifest: &Manifest,
        sources: &Sources,
    ) -> Result<(), RegistryError> {
        // Each registry has its own turns: one that hangs does not hold up the images of others.
        let Some(first) = sources.first() else { return Ok(()) };
        let _turn = first.upstream.copies.acquire().await.map_err(RegistryError::internal)?;
        for blob in &manifest.blobs {
            self.ensure_blob(repository, &blob.digest, sources).await?;
        }
        Ok(())
    }

    /// Fetches a blob, unless it is here.
    pub(crate) async fn ensure_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        sources: &Sources,
    ) -> Result<(), RegistryError> {
        let flight = self.flights.begin(repository, digest, sources);
        flight.land().await.map_err(|failure| {
            failure.into_error(|| RegistryError::BlobUnknown {
                repository: repository.clone(),
                digest: *digest,
            })
        })
    }

    /// Asks the upstream registries for a manifest, once for all clients that want it. `is_needed`
    /// allows retries: there is nothing else to serve.
    async fn answer(
        self: &Arc<Self>,
        repository: &RepositoryName,
        reference: &ManifestReference,
        sources: &Sources,
        is_needed: bool,
    ) -> Result<StoredManifest, UpstreamFailure> {
        let (images, sources) = (Arc::clone(self), Arc::clone(sources));
        let question = (repository.clone(), reference.clone(), registries(&sources));
        let key = question.clone();
        let asked = async move {
            let answer =
                images.query_upstreams(&question.0, &question.1, &sources, is_needed).await;
            images.note(question, &answer);
            answer
        };
        let answer = self.questions.result(key, asked).await;
        answer.unwrap_or_else(|| Err(UpstreamFailure::unavailable("this process is shutting down")))
    }

    /// Returns the manifest of the first registry that has it. Each gets the full time: one that is
    /// silent does not use up that of the next.
    async fn query_upstreams(
        self: &Arc<Self>,
        repository: &RepositoryName,
        reference: &ManifestReference,
        sources: &Sources,
        is_needed: bool,
    ) -> Result<StoredManifest, UpstreamFailure> {
        let has_seen = match reference {
            ManifestReference::Tag(tag) => self.has_seen(repository, tag, sources).await,
            ManifestReference::Digest(_) => false,
        };
        let mut failure = UpstreamFailure::Absent;
        for source in sources.iter() {
            match self
                .query_upstream(
                    source,
                    repository,
                    reference,
                    has_seen,
                    UpstreamDeadlines::new(PATIENCE, is_needed),
                )
                .await
            {
                Err(UpstreamFailure::Absent) => {}
                // Another upstream may have a different image of this name.
                Err(too_new @ UpstreamFailure::TooNew { .. }) => return Err(too_new),
                Err(unavailable) => failure = unavailable,
                Ok(manifest) => {
                    self.note_sender(repository, reference, source, &manifest);
                    return Ok(manifest);
                }
            }
        }
        Err(failure)
    }

    /// Remembers which registry has this manifest under a tag.
    fn note_sender(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
        source: &UpstreamRepository,
        manifest: &StoredManifest,
    ) {
        if let ManifestReference::Tag(tag) = reference {
            self.tags.note(&LookedUp::at(source, repository, tag), Some(manifest.info.digest));
        }
    }

    /// Returns the manifest that a registry has, unless it only copied a tag that was deleted here.
    async fn query_upstream(
        self: &Arc<Self>,
        source: &UpstreamRepository,
        repository: &RepositoryName,
        reference: &ManifestReference,
        has_seen: bool,
        patience: UpstreamDeadlines,
    ) -> Result<StoredManifest, UpstreamFailure> {
        let manifest = self.fetch(source, repository, reference, has_seen, patience).await?;
        let digest = &manifest.info.digest;
        // An index may list an image that was deleted by its digest.
        if let ManifestReference::Tag(_) = reference
            && self.is_copy_of_deleted(source, repository, reference, digest, patience).await?
        {
            return Err(UpstreamFailure::Absent);
        }
        Ok(manifest)
    }

    /// Asks for the digest first if the registry here `has_seen` the tag, because the manifest may
    /// be known then. That costs less, and Docker Hub does not count it as a pull.
    async fn fetch(
        self: &Arc<Self>,
        source: &UpstreamRepository,
        repository: &RepositoryName,
        reference: &ManifestReference,
        has_seen: bool,
        patience: UpstreamDeadlines,
    ) -> Result<StoredManifest, UpstreamFailure> {
        let mut admitted = None;
        if has_seen && let Some(digest) = source.digest(reference, patience).await? {
            if let Some(former) =
                self.admit(source, repository, reference, &digest, patience).await?
            {
                return Ok(former);
            }
            if let Some(manifest) = self.known(repository, &digest).await {
                return Ok(manifest);
            }
            admitted = Some(digest);
        }
        let manifest = source.manifest(reference, patience).await?;
        let digest = &manifest.info.digest;
        if admitted != Some(*digest)
            && let Some(former) =
                self.admit(source, repository, reference, digest, patience).await?
        {
            return Ok(former);
        }
        if source.upstream.only_signed
            && !self.covered.permit(source, repository, reference, &manifest, patience).await?
        {
            tracing::debug!(%repository, %reference, "not served, because it is not signed and `onlySigned` is set");
            return Err(UpstreamFailure::Absent);
        }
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

    /// Whether a tag is stored here, or was passed on.
    async fn has_seen(&self, repository: &RepositoryName, tag: &Tag, sources: &Sources) -> bool {
        let looked_up = LookedUp {
            repository: repository.clone(),
            tag: tag.clone(),
            registries: registries(sources),
        };
        self.last_digest(&looked_up).is_some()
            || self
                .registry
                .stat_manifest(
                    &CallContext::internal(),
                    repository,
                    &ManifestReference::Tag(tag.clone()),
                )
                .await
                .is_ok()
    }

    /// Returns the digest that the last lookup of a tag found.
    pub(crate) fn last_digest(&self, looked_up: &LookedUp) -> Option<Digest> {
        self.tags
            .believed(looked_up, TagCacheTtl { present: Duration::MAX, absent: Duration::ZERO })
            .flatten()
    }

    /// Returns the manifest that the last lookup of a tag found, if it is still in memory.
    pub(crate) fn last_answer(&self, looked_up: &LookedUp) -> Option<StoredManifest> {
        self.passing.get(&looked_up.repository, &self.last_digest(looked_up)?)
    }

    /// Returns a manifest that is stored here, or was passed on.
    async fn known(&self, repository: &RepositoryName, digest: &Digest) -> Option<StoredManifest> {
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

    fn note(
        &self,
        (repository, reference, registries): Question,
        answer: &Result<StoredManifest, UpstreamFailure>,
    ) {
        if let Ok(manifest) = answer {
            self.passing.add(&repository, manifest);
        }
        let ManifestReference::Tag(tag) = reference else { return };
        let looked_up = LookedUp { repository, tag, registries };
        match answer {
            Ok(manifest) => self.tags.note(&looked_up, Some(manifest.info.digest)),
            Err(UpstreamFailure::Absent) => self.tags.note(&looked_up, None),
            Err(UpstreamFailure::Unavailable { .. } | UpstreamFailure::TooNew { .. }) => {}
        }
    }
}

fn registries(sources: &[UpstreamRepository]) -> RegistryHosts {
    RegistryHosts(sources.iter().map(|source| source.upstream.name.clone()).collect())
}
