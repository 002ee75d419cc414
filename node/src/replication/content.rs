//! Fetches the image of a change from another site: each blob once, and the images of an index
//! before the index.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, future::BoxFuture, stream};
use parking_lot::Mutex;
use zot_contract::{Blobs as _, CallContext, ManifestOrigin, ManifestPush, Manifests as _};
use zot_oci::{Descriptor, Digest, MediaType, RepositoryName};
use zot_storage::KnownChange;
use zot_sync::{PeerError, is_absence};

use super::{Replicator, site::OtherSite};

/// The most indexes in each other.
pub(super) const NESTING_MAX: usize = 8;
/// The most blobs and manifests of one manifest that are fetched at a time.
const PARTS_AT_A_TIME: usize = 4;

/// Lets one task at a time work on something, by its digest. One repository fetches a blob, and the
/// others find it here.
#[derive(Debug, Default)]
pub(super) struct BlobTurns(Mutex<HashMap<Digest, Weak<tokio::sync::Mutex<()>>>>);

impl BlobTurns {
    pub(super) fn of(&self, digest: &Digest) -> Arc<tokio::sync::Mutex<()>> {
        let mut turns = self.0.lock();
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = turns.get(digest).and_then(Weak::upgrade).unwrap_or_default();
        turns.insert(*digest, Arc::downgrade(&turn));
        turn
    }
}

/// The fetch of what a change needs.
#[derive(Clone, Copy)]
pub(super) struct ChangeFetch<'a> {
    pub(super) replicator: &'a Replicator,
    pub(super) site: &'a OtherSite,
    pub(super) repository: &'a RepositoryName,
    pub(super) known: &'a KnownChange,
}

impl<'a> ChangeFetch<'a> {
    /// Stores everything that the pushed manifest needs, and returns the manifest.
    pub(super) async fn image(self) -> Result<ManifestPush, PeerError> {
        let pushed = self.known.change.digest.zip(self.known.stored_as.clone());
        let (digest, media_type) = pushed.ok_or(PeerError::Absent)?;
        self.manifest(digest, media_type, NESTING_MAX).await
    }

    fn manifest(
        self,
        digest: Digest,
        media_type: MediaType,
        depth: usize,
    ) -> BoxFuture<'a, Result<ManifestPush, PeerError>> {
        Box::pin(async move {
            let bytes = self.replicator.manifest_bytes(self.site, self.repository, &digest).await?;
            let origin = ManifestOrigin::Registry;
            let push = ManifestPush {
                digest,
                tags: Vec::new(),
                media_type,
                bytes,
                origin,
                original: None,
            };
            let manifest = push.parse().map_err(PeerError::failed)?;
            let blobs = manifest.blobs.iter().map(|blob| self.blob(blob.clone()).boxed());
            let children =
                manifest.children.iter().map(|child| self.child(child.clone(), depth).boxed());
            let parts: Vec<_> = blobs.chain(children).collect();
            stream::iter(parts).buffer_unordered(PARTS_AT_A_TIME).try_collect::<()>().await?;
            Ok(push)
        })
    }

    async fn blob(self, blob: Descriptor) -> Result<(), PeerError> {
        let (engine, digest) = (self.replicator.engine(self.repository), blob.digest);
        engine.check_room(self.repository, &blob).await.map_err(PeerError::failed)?;
        let stored = self.replicator.ensure_blob(self.site, self.repository, &digest).await;
        stored.map_err(|error| {
            PeerError::Failed(format!("could not fetch the blob {digest}: {error}"))
        })
    }

    async fn child(self, child: Descriptor, depth: usize) -> Result<(), PeerError> {
        if self.replicator.has_manifest(self.repository, &child.digest).await? {
            return Ok(());
        }
        let too_deep = || PeerError::Failed(format!("index nesting exceeds {NESTING_MAX} levels"));
        let depth = depth.checked_sub(1).ok_or_else(too_deep)?;
        let media_type = child.media_type.parse().map_err(PeerError::failed)?;
        let push = match self.manifest(child.digest, media_type, depth).await {
            // An index may list images that its repository does not have.
            Err(PeerError::Absent) => return Ok(()),
            push => push?,
        };
        let engine = self.replicator.engine(self.repository);
        engine
            .store_listed(self.repository, &self.known.change, &push)
            .await
            .map_err(PeerError::failed)
    }
}

impl Replicator {
    /// Whether a repository here has a manifest.
    pub(super) async fn has_manifest(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<bool, PeerError> {
        let (cx, reference) = (CallContext::internal(), (*digest).into());
        match self.engine(repository).stat_manifest(&cx, repository, &reference).await {
            Ok(_) => Ok(true),
            Err(error) if is_absence(&error) => Ok(false),
            Err(error) => Err(PeerError::failed(error)),
        }
    }

    /// Returns the bytes of a manifest: from here, or else from a site.
    pub(super) async fn manifest_bytes(
        &self,
        site: &OtherSite,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Bytes, PeerError> {
        let (cx, reference) = (CallContext::internal(), (*digest).into());
        if let Ok(here) = self.engine(repository).get_manifest(&cx, repository, &reference).await {
            return Ok(here.bytes);
        }
        let bytes = site.link.manifest(repository, digest).await?;
        if Digest::of(digest.algorithm(), &bytes) != *digest {
            let name = &site.peer.name;
            return Err(PeerError::Failed(format!(
                "{name} sent content that does not match the manifest digest {digest}"
            )));
        }
        Ok(bytes)
    }

    /// Makes sure that a repository has a blob of a site.
    pub(super) async fn ensure_blob(
        &self,
        site: &OtherSite,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<(), PeerError> {
        let turn = self.turns.of(digest);
        let _turn = turn.lock().await;
        let cx = CallContext::internal();
        if self.engine(repository).stat_blob(&cx, repository, digest).await.is_ok()
            || self.mount_from_shared(site, repository, digest).await
        {
            return Ok(());
        }
        let _place = site.downloads.acquire().await.map_err(PeerError::failed)?;
        site.link.store_blob(repository, digest).await
    }

    /// Takes a blob from another repository here that is replicated with the same site. Returns
    /// whether that worked; otherwise the blob is fetched.
    pub(super) async fn mount_from_shared(
        &self,
        site: &OtherSite,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> bool {
        let (engine, cx) = (self.engine(repository), CallContext::internal());
        let holders = engine.content.some_holders(digest).await.unwrap_or_default();
        let Some(from) = holders.into_iter().find(|holder| site.peer.selection.has(holder)) else {
            return false;
        };
        engine.mount_blob(&cx, repository, digest, Some(&from)).await.unwrap_or(false)
    }
}
