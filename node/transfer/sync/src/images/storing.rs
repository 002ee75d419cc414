//! Stores the upstream images that clients get, with all their blobs.

use std::sync::Arc;

use zot_contract::{CallContext, ManifestOrigin, ManifestPush, RegistryError, StoredManifest};
use zot_oci::{Digest, Manifest, RepositoryName};
use zot_runtime::{tasks::SharedTask, telemetry::chain};

use super::UpstreamImages;
use crate::{failure::UpstreamFailure, upstream::Sources};

impl UpstreamImages {
    /// Stores an image that a client gets, in the background. If the client `is_using` it, that
    /// is its first use here.
    pub(crate) fn keep(
        self: &Arc<Self>,
        repository: &RepositoryName,
        manifest: &StoredManifest,
        sources: &Sources,
        is_using: bool,
    ) {
        if !self.downloads.room.is_there() {
            return;
        }
        let images = Arc::clone(self);
        let name = repository.clone();
        let sources = Arc::clone(sources);
        let manifest = manifest.clone();
        self.copies.begin((repository.clone(), manifest.info.digest.into()), async move {
            let digest = manifest.info.digest;
            match images.copy(&name, manifest, &sources).await {
                Ok(()) => {
                    // Without a use, an image that has no tag would be garbage.
                    let cx = CallContext { is_use: is_using, ..CallContext::internal() };
                    images.registry.stat_manifest(&cx, &name, &digest.into()).await.ok();
                    tracing::info!(repository = %name, %digest, "copied {digest} of {name} from an upstream");
                }
                // The log has the reason already, once for all images.
                Err(_) if !images.downloads.room.is_there() => {}
                Err(error) => {
                    tracing::warn!(repository = %name, %digest, error = %chain(&error), "could not store {digest} of {name}; the next pull tries again");
                }
            }
        });
    }

    /// Returns the tasks that store images of a repository at the moment.
    pub(crate) fn running_copies(&self, repository: &RepositoryName) -> Vec<SharedTask<()>> {
        self.copies.running(|(name, _)| name == repository)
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
        let tags =
            self.tags.pointing_to(repository, &info.digest).into_iter().map(Into::into).collect();
        let mut push = ManifestPush {
            digest: info.digest,
            tags,
            media_type: info.media_type,
            bytes,
            origin: ManifestOrigin::Registry,
            original: None,
        };
        let cx = CallContext::internal();
        let stored = loop {
            match self.registry.put_manifest(&cx, repository, push.clone()).await {
                // The image is stored under its other tags.
                Err(RegistryError::TagImmutable { tag, .. })
                    if push.tags.iter().any(|pushed| pushed.tag == tag) =>
                {
                    push.tags.retain(|pushed| pushed.tag != tag);
                }
                stored => break stored,
            }
        };
        stored.inspect_err(|error| self.downloads.room.note_refusal(error))?;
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
        let _turn = first.upstream.copies.acquire().await.map_err(RegistryError::overloaded)?;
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
        let download = self.downloads.begin(repository, digest, sources);
        download.wait_until_stored().await.map_err(|failure| {
            UpstreamFailure::from(failure).into_error(|| RegistryError::BlobUnknown {
                repository: repository.clone(),
                digest: *digest,
            })
        })
    }
}
