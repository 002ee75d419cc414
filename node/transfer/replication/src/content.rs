//! Fetches the image of a change from another site, each blob once.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use zot_contract::{Blobs as _, CallContext, ManifestPush};
use zot_graph::{
    DestinationState, GraphDestination, GraphManifest, GraphOptions, GraphSource,
    RegistryRepository, RootWrite, copy_graph,
};
use zot_macros::boxed;
use zot_oci::{Descriptor, Digest, MediaType, RepositoryName};
use zot_registry_client::PeerError;
use zot_storage::KnownChange;

use super::{Replicator, site::OtherSite};

/// Lets one task at a time work on something, by its digest. One repository fetches a blob, and the
/// others find it here.
#[derive(Debug, Default)]
pub(super) struct BlobTurns(Mutex<HashMap<Digest, Weak<tokio::sync::Mutex<()>>>>);

impl BlobTurns {
    pub(super) fn mutex_for(&self, digest: &Digest) -> Arc<tokio::sync::Mutex<()>> {
        let mut turns = self.0.lock();
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = turns.get(digest).and_then(Weak::upgrade).unwrap_or_default();
        turns.insert(*digest, Arc::downgrade(&turn));
        turn
    }
}

/// The copy of a change's image: its source is the site, and its destination the repository here.
#[derive(Clone, Copy)]
pub(super) struct ChangeFetch<'a> {
    pub(super) replicator: &'a Replicator,
    pub(super) site: &'a OtherSite,
    pub(super) repository: &'a RepositoryName,
    pub(super) known: &'a KnownChange,
}

impl ChangeFetch<'_> {
    /// Stores everything that the pushed manifest needs, and returns the manifest.
    pub(super) async fn image(self) -> Result<ManifestPush, PeerError> {
        let pushed = self.known.change.digest.zip(self.known.stored_as.clone());
        let (digest, media_type) = pushed.ok_or(PeerError::Absent)?;
        let root = self.admitted_manifest(digest, media_type).await?;
        // Referrers and cosign's tags are changes of their own. The root is stored with its stamp.
        let options = GraphOptions {
            root: RootWrite::ByCaller,
            repairs_blobs: true,
            ..GraphOptions::without_attachments()
        };
        let report = copy_graph(&self, &self, &root, options).await?;
        report.log_omitted(self.repository, &self.site.peer.name);
        Ok(root.to_push())
    }

    /// Returns a manifest, unless the quota has no room for one of its blobs.
    async fn admitted_manifest(
        self,
        digest: Digest,
        media_type: MediaType,
    ) -> Result<GraphManifest, PeerError> {
        let Self { replicator, site, repository, .. } = self;
        let manifest = replicator.fetch_manifest(site, repository, digest, media_type).await?;
        for blob in &manifest.needs.blobs {
            let room = replicator
                .engine(repository)
                .quotas
                .admit_blob(repository, Some(&blob.digest), blob.size)
                .await;
            room.map_err(PeerError::failed)?;
        }
        Ok(manifest)
    }
}

#[boxed]
impl GraphSource for ChangeFetch<'_> {
    type Error = PeerError;

    async fn manifest(&self, listed: &Descriptor) -> Result<Option<GraphManifest>, PeerError> {
        let media_type = listed.media_type.parse().map_err(PeerError::failed)?;
        match self.admitted_manifest(listed.digest, media_type).await {
            Err(PeerError::Absent) => Ok(None),
            found => found.map(Some),
        }
    }
}

#[boxed]
impl<S: GraphSource<Error = PeerError>> GraphDestination<S> for ChangeFetch<'_> {
    type Error = PeerError;

    async fn manifest_state(&self, digest: &Digest) -> Result<DestinationState, PeerError> {
        self.replicator.has_manifest(self.repository, digest).await.map(Into::into)
    }

    /// A blob that cannot be read here is fetched again.
    async fn blob_state(&self, digest: &Digest) -> Result<DestinationState, PeerError> {
        let is_here = self.replicator.stored(self.repository).has_blob(digest).await;
        Ok(is_here.map_or(DestinationState::Unknown, Into::into))
    }

    async fn copy_blob(&self, _: &S, blob: &Descriptor) -> Result<bool, PeerError> {
        let digest = &blob.digest;
        match self.replicator.ensure_blob(self.site, self.repository, digest).await {
            Ok(()) => Ok(true),
            Err(PeerError::Absent) => Ok(false),
            Err(error) => {
                Err(PeerError::failed(format!("could not fetch the blob {digest}: {error}")))
            }
        }
    }

    async fn put_manifest(&self, manifest: &GraphManifest) -> Result<(), PeerError> {
        let (engine, push) = (self.replicator.engine(self.repository), manifest.to_push());
        let stored =
            engine.site_changes().store_listed(self.repository, &self.known.change, &push).await;
        stored.map_err(PeerError::failed)
    }
}

impl Replicator {
    /// Returns a repository as it is stored here.
    fn stored<'a>(&'a self, repository: &'a RepositoryName) -> RegistryRepository<'a> {
        RegistryRepository::new(self.engine(repository), repository)
    }

    /// Whether a repository here has a manifest.
    pub(super) async fn has_manifest(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<bool, PeerError> {
        self.stored(repository).has_manifest(digest).await.map_err(PeerError::failed)
    }

    /// Returns a manifest: from here, or else from a site.
    pub(super) async fn fetch_manifest(
        &self,
        site: &OtherSite,
        repository: &RepositoryName,
        digest: Digest,
        media_type: MediaType,
    ) -> Result<GraphManifest, PeerError> {
        if let Ok(Some(here)) = self.stored(repository).resolve(&digest.into()).await {
            return Ok(here);
        }
        let bytes = site.link.manifest(repository, &digest).await?;
        Ok(GraphManifest::new(digest, media_type, bytes)?)
    }

    /// Makes sure that a repository has a blob of a site.
    async fn ensure_blob(
        &self,
        site: &OtherSite,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<(), PeerError> {
        let turn = self.turns.mutex_for(digest);
        let _turn = turn.lock().await;
        let cx = CallContext::internal();
        if self.engine(repository).stat_blob(&cx, repository, digest).await.is_ok()
            || self.mount_from_shared(site, repository, digest).await
        {
            return Ok(());
        }
        let _permit = site.downloads.acquire().await.map_err(PeerError::failed)?;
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
        let holders = engine.replication.some_holders(digest).await.unwrap_or_default();
        let Some(from) = holders.into_iter().find(|holder| site.peer.selection.has(holder)) else {
            return false;
        };
        engine.mount_blob(&cx, repository, digest, Some(&from)).await.unwrap_or(false)
    }
}
