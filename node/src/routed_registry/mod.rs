//! Several stores as one registry (`storage.subPaths`): the first component of a repository's name
//! chooses the store.

mod catalog;
mod hidden;

use std::collections::BTreeMap;

use bytes::Bytes;
use zot_contract::{
    BlobBody, BlobInfo, Blobs, CallContext, FetchedBlob, FoundUser, ListPage,
    ManifestCollisionPolicy, ManifestInfo, ManifestPush, Manifests, PageRequest, PushedManifest,
    Result, StoredManifest, UploadChunk, UploadId, UploadStatus, Uploads, UserName, UserRecord,
    UserRevision, Users,
};
use zot_oci::{ByteRange, Digest, DigestAlgorithm, ManifestReference, RepositoryName};
use zot_storage::Engine;

/// A default store, and others by route.
#[derive(Debug)]
pub(crate) struct RoutedRegistry {
    default: Engine,
    /// By route as the configuration has it: `/a` is for repositories whose names begin with `a/`.
    routes: BTreeMap<String, Engine>,
}

impl RoutedRegistry {
    pub(crate) fn new(default: Engine, routes: BTreeMap<String, Engine>) -> Self {
        Self { default, routes }
    }

    /// The route of a repository; nothing if the default store has it. The default store has every
    /// name with a single component.
    fn route(&self, repository: &RepositoryName) -> Option<(&str, &Engine)> {
        let route = self.routes.get_key_value(&route_of(repository)?);
        route.map(|(route, engine)| (route.as_str(), engine))
    }

    /// The store of names without a route.
    pub(crate) fn default_store(&self) -> &Engine {
        &self.default
    }

    /// All stores. Routes may share one.
    pub(crate) fn stores(&self) -> impl Iterator<Item = &Engine> {
        std::iter::once(&self.default).chain(self.routes.values())
    }

    /// The store of a repository.
    pub(crate) fn store(&self, repository: &RepositoryName) -> &Engine {
        self.route(repository).map_or(&self.default, |(_, engine)| engine)
    }
}

/// The route that a repository has if the configuration contains it.
pub(crate) fn route_of(repository: &RepositoryName) -> Option<String> {
    let (first, _) = repository.as_str().split_once('/')?;
    Some(format!("/{first}"))
}

#[deny(clippy::missing_trait_methods)]
#[async_trait::async_trait]
impl Blobs for RoutedRegistry {
    async fn stat_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<BlobInfo> {
        self.store(repository).stat_blob(cx, repository, digest).await
    }

    async fn read_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        range: Option<ByteRange>,
    ) -> Result<BlobBody> {
        self.store(repository).read_blob(cx, repository, digest, range).await
    }

    async fn fetch_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<FetchedBlob> {
        self.store(repository).fetch_blob(cx, repository, digest).await
    }

    async fn mount_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        from: Option<&RepositoryName>,
    ) -> Result<bool> {
        // Another store's bytes cannot be linked to.
        let route = |name| self.route(name).map(|(route, _)| route);
        if from.is_none_or(|from| route(from) == route(repository)) {
            self.store(repository).mount_blob(cx, repository, digest, from).await
        } else {
            Ok(false)
        }
    }

    async fn delete_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<()> {
        self.store(repository).delete_blob(cx, repository, digest).await
    }
}

#[deny(clippy::missing_trait_methods)]
#[async_trait::async_trait]
impl Uploads for RoutedRegistry {
    async fn open_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        algorithm: DigestAlgorithm,
    ) -> Result<UploadId> {
        self.store(repository).open_upload(cx, repository, algorithm).await
    }

    async fn upload_status(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
    ) -> Result<UploadStatus> {
        self.store(repository).upload_status(cx, repository, upload).await
    }

    async fn append_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
        chunk: UploadChunk,
    ) -> Result<UploadStatus> {
        self.store(repository).append_upload(cx, repository, upload, chunk).await
    }

    async fn finish_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
        chunk: UploadChunk,
        digest: &Digest,
    ) -> Result<()> {
        self.store(repository).finish_upload(cx, repository, upload, chunk, digest).await
    }

    async fn cancel_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
    ) -> Result<()> {
        self.store(repository).cancel_upload(cx, repository, upload).await
    }
}

#[deny(clippy::missing_trait_methods)]
#[async_trait::async_trait]
impl Manifests for RoutedRegistry {
    async fn stat_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<ManifestInfo> {
        self.store(repository).stat_manifest(cx, repository, reference).await
    }

    async fn get_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<StoredManifest> {
        self.store(repository).get_manifest(cx, repository, reference).await
    }

    async fn put_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        push: ManifestPush,
    ) -> Result<PushedManifest> {
        self.store(repository).put_manifest(cx, repository, push).await
    }

    async fn delete_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
        collisions: ManifestCollisionPolicy,
    ) -> Result<()> {
        self.store(repository).delete_manifest(cx, repository, reference, collisions).await
    }

    async fn answer_site(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        message: Bytes,
    ) -> Result<Option<Bytes>> {
        self.store(repository).answer_site(cx, repository, message).await
    }

    async fn accept_image(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<()> {
        self.store(repository).accept_image(cx, repository, digest).await
    }
}

/// User records belong to no repository, so the default store has them.
#[deny(clippy::missing_trait_methods)]
#[async_trait::async_trait]
impl Users for RoutedRegistry {
    async fn find_user(&self, cx: &CallContext, user: &UserName) -> Result<Option<FoundUser>> {
        self.default.find_user(cx, user).await
    }

    async fn list_users(&self, cx: &CallContext, page: &PageRequest) -> Result<ListPage<UserName>> {
        self.default.list_users(cx, page).await
    }

    async fn save_user(
        &self,
        cx: &CallContext,
        user: &UserName,
        expected: Option<UserRevision>,
        record: &UserRecord,
    ) -> Result<()> {
        self.default.save_user(cx, user, expected, record).await
    }
}

#[cfg(test)]
mod tests;
