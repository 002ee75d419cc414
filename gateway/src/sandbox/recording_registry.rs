//! A registry that records for which user it is called. It can fail instead of responding.

use bytes::Bytes;
use std::{fmt, sync::Arc, time::Duration};

use parking_lot::Mutex;
use zot_contract::{
    BlobBody, BlobInfo, Blobs, BoxError, CallContext, Catalog, DescribedImage, FetchedBlob,
    FoundUser, Images, ListPage, ManifestCollisionPolicy, ManifestInfo, ManifestPush, Manifests,
    OutOfReach, PageRequest, PastTag, PushedManifest, Registry, RegistryError, Result,
    StoredManifest, TaggedImage, UploadChunk, UploadId, UploadStatus, Uploads, UserName,
    UserRecord, UserRevision, Users,
};
use zot_oci::{
    ByteRange, Descriptor, Digest, DigestAlgorithm, ManifestReference, RepositoryName, Tag,
};

/// The responses to reading blobs and users, and to finishing uploads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SimulatedAnswer {
    Given,
    /// The storage refuses.
    Refused,
    /// This node does not reach the storage.
    CutOff,
    /// The call succeeds, but its response is lost.
    Lost,
}

/// A registry that records its calls and passes them on.
pub(crate) struct RecordingRegistry {
    inner: Arc<dyn Registry>,
    answers: SimulatedAnswer,
    pub(crate) calls: Mutex<Vec<CallContext>>,
}

impl RecordingRegistry {
    pub(crate) fn new(inner: Arc<dyn Registry>, answers: SimulatedAnswer) -> Self {
        Self { inner, answers, calls: Mutex::default() }
    }

    /// Records the call, and returns the registry to pass it on to.
    fn of(&self, cx: &CallContext) -> &dyn Registry {
        self.calls.lock().push(cx.clone());
        &*self.inner
    }

    fn answer<T>(&self, answer: Result<T>) -> Result<T> {
        match self.answers {
            SimulatedAnswer::Given => answer,
            SimulatedAnswer::Refused => Err(refused("scripted")),
            SimulatedAnswer::CutOff => Err(refused(OutOfReach::new("scripted"))),
            SimulatedAnswer::Lost => panic!("scripted"),
        }
    }
}

fn refused(source: impl Into<BoxError>) -> RegistryError {
    RegistryError::Unavailable {
        what: "storage",
        retry_after: Duration::from_secs(7),
        source: source.into(),
    }
}

impl fmt::Debug for RecordingRegistry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RecordingRegistry").field(&self.inner).finish()
    }
}

#[async_trait::async_trait]
impl Blobs for RecordingRegistry {
    async fn stat_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<BlobInfo> {
        self.answer(self.of(cx).stat_blob(cx, repository, digest).await)
    }

    async fn read_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        range: Option<ByteRange>,
    ) -> Result<BlobBody> {
        self.of(cx).read_blob(cx, repository, digest, range).await
    }

    async fn fetch_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<FetchedBlob> {
        self.of(cx).fetch_blob(cx, repository, digest).await
    }

    async fn mount_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        from: Option<&RepositoryName>,
    ) -> Result<bool> {
        self.of(cx).mount_blob(cx, repository, digest, from).await
    }

    async fn delete_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<()> {
        self.of(cx).delete_blob(cx, repository, digest).await
    }
}

#[async_trait::async_trait]
impl Uploads for RecordingRegistry {
    async fn open_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        algorithm: DigestAlgorithm,
    ) -> Result<UploadId> {
        self.of(cx).open_upload(cx, repository, algorithm).await
    }

    async fn upload_status(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
    ) -> Result<UploadStatus> {
        self.of(cx).upload_status(cx, repository, upload).await
    }

    async fn append_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
        chunk: UploadChunk,
    ) -> Result<UploadStatus> {
        self.of(cx).append_upload(cx, repository, upload, chunk).await
    }

    async fn finish_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
        chunk: UploadChunk,
        digest: &Digest,
    ) -> Result<()> {
        self.answer(self.of(cx).finish_upload(cx, repository, upload, chunk, digest).await)
    }

    async fn cancel_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
    ) -> Result<()> {
        self.of(cx).cancel_upload(cx, repository, upload).await
    }
}

#[async_trait::async_trait]
impl Manifests for RecordingRegistry {
    async fn stat_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<ManifestInfo> {
        self.of(cx).stat_manifest(cx, repository, reference).await
    }

    async fn get_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<StoredManifest> {
        self.of(cx).get_manifest(cx, repository, reference).await
    }

    async fn put_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        push: ManifestPush,
    ) -> Result<PushedManifest> {
        self.of(cx).put_manifest(cx, repository, push).await
    }

    async fn delete_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
        collisions: ManifestCollisionPolicy,
    ) -> Result<()> {
        self.of(cx).delete_manifest(cx, repository, reference, collisions).await
    }
}

#[async_trait::async_trait]
impl Catalog for RecordingRegistry {
    async fn list_repositories(
        &self,
        cx: &CallContext,
        page: &PageRequest,
    ) -> Result<ListPage<RepositoryName>> {
        self.of(cx).list_repositories(cx, page).await
    }

    async fn list_tags(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        page: &PageRequest,
    ) -> Result<ListPage<Tag>> {
        self.of(cx).list_tags(cx, repository, page).await
    }

    async fn list_referrers(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        subject: &Digest,
        page: &PageRequest<Digest>,
    ) -> Result<ListPage<Descriptor>> {
        self.of(cx).list_referrers(cx, repository, subject, page).await
    }
}

#[async_trait::async_trait]
impl Images for RecordingRegistry {
    async fn list_images(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        page: &PageRequest,
    ) -> Result<ListPage<TaggedImage>> {
        self.of(cx).list_images(cx, repository, page).await
    }

    async fn list_past_tags(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        tag: Option<&Tag>,
    ) -> Result<Vec<PastTag>> {
        self.of(cx).list_past_tags(cx, repository, tag).await
    }

    async fn find_scans(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digests: &[Digest],
        whole: bool,
    ) -> Result<Vec<Option<Bytes>>> {
        self.of(cx).find_scans(cx, repository, digests, whole).await
    }

    async fn describe_images(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digests: &[Digest],
    ) -> Result<Vec<Option<DescribedImage>>> {
        self.of(cx).describe_images(cx, repository, digests).await
    }
}

#[async_trait::async_trait]
impl Users for RecordingRegistry {
    async fn find_user(&self, cx: &CallContext, user: &UserName) -> Result<Option<FoundUser>> {
        self.answer(self.of(cx).find_user(cx, user).await)
    }

    async fn list_users(&self, cx: &CallContext, page: &PageRequest) -> Result<ListPage<UserName>> {
        self.of(cx).list_users(cx, page).await
    }

    async fn save_user(
        &self,
        cx: &CallContext,
        user: &UserName,
        expected: Option<UserRevision>,
        record: &UserRecord,
    ) -> Result<()> {
        self.of(cx).save_user(cx, user, expected, record).await
    }
}
