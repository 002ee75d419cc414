//! The manifests of the cache: those that clients pull, and those that they push.

use zot_contract::{CallContext, ManifestPush, RegistryError, Result, StoredManifest};
use zot_metrics::MeasuredCache;
use zot_oci::{Digest, ManifestReference, RepositoryName};
use zot_registry_client::is_absence;

use super::PullThrough;
use crate::upstream::Sources;

impl PullThrough {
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
    pub(super) async fn manifest(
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
    pub(super) async fn complete(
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
