//! A registry in memory with one fault or peculiarity.

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::time::Duration;
use tokio::sync::Notify;
use zot_contract::{
    BlobBody, BlobInfo, Blobs, CallContext, Catalog, DescribedImage, FoundUser, Images, ListPage,
    ManifestCollisionPolicy, ManifestInfo, ManifestPush, Manifests, MemoryRegistry, PageRequest,
    PastTag, PushedManifest, RegistryError, Result, StoredManifest, TaggedImage, UploadChunk,
    UploadId, UploadStatus, Uploads, UserName, UserRecord, UserRevision, Users,
};
use zot_oci::{
    ByteRange, Descriptor, Digest, DigestAlgorithm, ManifestReference, RepositoryName, Tag,
};

use super::held;

/// The fault or peculiarity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RegistryFault {
    /// Reading a manifest panics.
    Panic,
    /// Reading a manifest fails.
    Internal,
    /// Reading a manifest fails for now.
    Unavailable,
    /// Blobs end too early.
    ShortBlobs,
    /// Blobs stop after their first bytes.
    StuckBlobs,
    /// Reading a manifest waits until the test lets it go on.
    Held,
    /// The kernel holds most bytes of blobs: in files and in pipes, with bytes in memory between
    /// them.
    HeldBlobs,
    /// The file of a blob is truncated.
    CutBlobs,
}

/// The registry.
#[derive(Debug)]
pub(crate) struct FaultyRegistry {
    memory: MemoryRegistry,
    fault: RegistryFault,
    /// Signals that a call is waiting.
    pub(crate) entered: std::sync::Arc<Notify>,
    pub(crate) released: std::sync::Arc<Notify>,
}

impl FaultyRegistry {
    pub(crate) fn new(fault: RegistryFault) -> Self {
        Self {
            memory: MemoryRegistry::default(),
            fault,
            entered: std::sync::Arc::default(),
            released: std::sync::Arc::default(),
        }
    }

    async fn inject_fault(&self) -> Result<()> {
        match self.fault {
            RegistryFault::Panic => panic!("scripted"),
            RegistryFault::Internal => Err(RegistryError::internal("scripted secret")),
            RegistryFault::Unavailable => Err(RegistryError::Unavailable {
                what: "storage",
                retry_after: Duration::from_secs(3),
                source: "scripted secret".into(),
            }),
            RegistryFault::Held => {
                self.entered.notify_one();
                self.released.notified().await;
                Ok(())
            }
            RegistryFault::ShortBlobs
            | RegistryFault::StuckBlobs
            | RegistryFault::HeldBlobs
            | RegistryFault::CutBlobs => Ok(()),
        }
    }
}

#[async_trait::async_trait]
impl Blobs for FaultyRegistry {
    async fn stat_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<BlobInfo> {
        self.memory.stat_blob(cx, repository, digest).await
    }

    async fn read_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        range: Option<ByteRange>,
    ) -> Result<BlobBody> {
        let blob = self.memory.read_blob(cx, repository, digest, range).await?;
        let size = blob.size;
        let first = stream::iter([Ok(Bytes::from_static(b"x").into())]);
        let stream = match self.fault {
            RegistryFault::ShortBlobs => first.boxed(),
            RegistryFault::StuckBlobs => first.chain(stream::pending()).boxed(),
            RegistryFault::HeldBlobs => {
                held::pieces(&blob.in_memory().try_collect::<Vec<_>>().await?.concat())
            }
            RegistryFault::CutBlobs => {
                held::cut(&blob.in_memory().try_collect::<Vec<_>>().await?.concat())
            }
            _ => blob.stream,
        };
        Ok(BlobBody { size, stream })
    }

    async fn mount_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        from: Option<&RepositoryName>,
    ) -> Result<bool> {
        self.memory.mount_blob(cx, repository, digest, from).await
    }

    async fn delete_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<()> {
        self.memory.delete_blob(cx, repository, digest).await
    }
}

#[async_trait::async_trait]
impl Uploads for FaultyRegistry {
    async fn open_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        algorithm: DigestAlgorithm,
    ) -> Result<UploadId> {
        self.memory.open_upload(cx, repository, algorithm).await
    }

    async fn upload_status(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
    ) -> Result<UploadStatus> {
        self.memory.upload_status(cx, repository, upload).await
    }

    async fn append_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
        chunk: UploadChunk,
    ) -> Result<UploadStatus> {
        self.memory.append_upload(cx, repository, upload, chunk).await
    }

    async fn finish_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
        chunk: UploadChunk,
        digest: &Digest,
    ) -> Result<()> {
        self.memory.finish_upload(cx, repository, upload, chunk, digest).await
    }

    async fn cancel_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
    ) -> Result<()> {
        self.memory.cancel_upload(cx, repository, upload).await
    }
}

#[async_trait::async_trait]
impl Manifests for FaultyRegistry {
    async fn stat_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<ManifestInfo> {
        self.inject_fault().await?;
        self.memory.stat_manifest(cx, repository, reference).await
    }

    async fn get_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<StoredManifest> {
        self.inject_fault().await?;
        self.memory.get_manifest(cx, repository, reference).await
    }

    async fn put_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        push: ManifestPush,
    ) -> Result<PushedManifest> {
        self.memory.put_manifest(cx, repository, push).await
    }

    async fn delete_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
        collisions: ManifestCollisionPolicy,
    ) -> Result<()> {
        self.memory.delete_manifest(cx, repository, reference, collisions).await
    }
}

#[async_trait::async_trait]
impl Catalog for FaultyRegistry {
    async fn list_repositories(
        &self,
        cx: &CallContext,
        page: &PageRequest,
    ) -> Result<ListPage<RepositoryName>> {
        self.memory.list_repositories(cx, page).await
    }

    async fn list_tags(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        page: &PageRequest,
    ) -> Result<ListPage<Tag>> {
        self.memory.list_tags(cx, repository, page).await
    }

    async fn list_referrers(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        subject: &Digest,
        page: &PageRequest<Digest>,
    ) -> Result<ListPage<Descriptor>> {
        self.memory.list_referrers(cx, repository, subject, page).await
    }
}

#[async_trait::async_trait]
impl Images for FaultyRegistry {
    async fn list_images(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        page: &PageRequest,
    ) -> Result<ListPage<TaggedImage>> {
        self.memory.list_images(cx, repository, page).await
    }

    async fn list_past_tags(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        tag: Option<&Tag>,
    ) -> Result<Vec<PastTag>> {
        self.memory.list_past_tags(cx, repository, tag).await
    }

    async fn find_scans(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digests: &[Digest],
        whole: bool,
    ) -> Result<Vec<Option<Bytes>>> {
        self.memory.find_scans(cx, repository, digests, whole).await
    }

    async fn describe_images(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digests: &[Digest],
    ) -> Result<Vec<Option<DescribedImage>>> {
        self.memory.describe_images(cx, repository, digests).await
    }
}

#[async_trait::async_trait]
impl Users for FaultyRegistry {
    async fn find_user(&self, cx: &CallContext, user: &UserName) -> Result<Option<FoundUser>> {
        self.memory.find_user(cx, user).await
    }

    async fn list_users(&self, cx: &CallContext, page: &PageRequest) -> Result<ListPage<UserName>> {
        self.memory.list_users(cx, page).await
    }

    async fn save_user(
        &self,
        cx: &CallContext,
        user: &UserName,
        expected: Option<UserRevision>,
        record: &UserRecord,
    ) -> Result<()> {
        self.memory.save_user(cx, user, expected, record).await
    }
}
