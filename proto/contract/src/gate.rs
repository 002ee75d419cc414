//! Gates: registries that only route a call or reject it.

use bytes::Bytes;
use std::pin::Pin;

use zot_oci::{
    ByteRange, Descriptor, Digest, DigestAlgorithm, ManifestReference, RepositoryName, Tag,
};

use crate::{
    BlobBody, BlobInfo, Blobs, CallContext, Catalog, DescribedImage, FetchedBlob, FoundUser,
    Images, ListPage, ManifestCollisionPolicy, ManifestInfo, ManifestPush, Manifests, PageRequest,
    PastTag, PushedManifest, Registry, Result, StoredManifest, TaggedImage, UploadChunk, UploadId,
    UploadStatus, Uploads, UserName, UserRecord, UserRevision, Users,
};

/// Decides about every call by one method. A type that implements it is a whole [`Registry`].
pub trait RegistryGate: Send + Sync {
    /// Returns the registry that serves `call`, or the error to return instead.
    fn admit(&self, cx: &CallContext, call: RegistryCall<'_>) -> Result<&dyn Registry>;

    /// Returns the work on an admitted call, perhaps with something around it.
    fn accompany<'w, T: Send + 'w>(
        &self,
        _cx: &CallContext,
        _call: RegistryCall<'_>,
        work: Work<'w, T>,
    ) -> Work<'w, T> {
        work
    }
}

/// The work on a call.
pub type Work<'w, T> = Pin<Box<dyn Future<Output = Result<T>> + Send + 'w>>;

/// A call of the contract, without its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegistryCall<'a> {
    /// A call that concerns one repository.
    Repository(&'a RepositoryName, RepositoryCall<'a>),
    /// A result page of the names of all repositories.
    ListRepositories,
    /// Reads or replaces the record of a user.
    User(&'a UserName),
    /// A result page of the names of users.
    ListUsers,
}

/// The method that was called on a repository.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each is the method of that name")]
pub enum RepositoryCall<'a> {
    StatBlob,
    ReadBlob,
    FetchBlob,
    MountBlob { from: Option<&'a RepositoryName> },
    DeleteBlob,
    OpenUpload,
    UploadStatus,
    AppendUpload,
    FinishUpload,
    CancelUpload,
    StatManifest,
    GetManifest,
    PutManifest,
    DeleteManifest,
    AnswerSite,
    AcceptImage,
    ListTags,
    ListReferrers,
    ListImages,
    DescribeImages,
}

#[deny(clippy::missing_trait_methods)]
#[async_trait::async_trait]
impl<G: RegistryGate> Blobs for G {
    async fn stat_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<BlobInfo> {
        let call = RegistryCall::Repository(repository, RepositoryCall::StatBlob);
        self.accompany(cx, call, self.admit(cx, call)?.stat_blob(cx, repository, digest)).await
    }

    async fn read_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        range: Option<ByteRange>,
    ) -> Result<BlobBody> {
        let call = RegistryCall::Repository(repository, RepositoryCall::ReadBlob);
        self.accompany(cx, call, self.admit(cx, call)?.read_blob(cx, repository, digest, range))
            .await
    }

    async fn fetch_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<FetchedBlob> {
        let call = RegistryCall::Repository(repository, RepositoryCall::FetchBlob);
        self.accompany(cx, call, self.admit(cx, call)?.fetch_blob(cx, repository, digest)).await
    }

    async fn mount_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        from: Option<&RepositoryName>,
    ) -> Result<bool> {
        let call = RegistryCall::Repository(repository, RepositoryCall::MountBlob { from });
        self.accompany(cx, call, self.admit(cx, call)?.mount_blob(cx, repository, digest, from))
            .await
    }

    async fn delete_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<()> {
        let call = RegistryCall::Repository(repository, RepositoryCall::DeleteBlob);
        self.accompany(cx, call, self.admit(cx, call)?.delete_blob(cx, repository, digest)).await
    }
}

#[deny(clippy::missing_trait_methods)]
#[async_trait::async_trait]
impl<G: RegistryGate> Uploads for G {
    async fn open_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        algorithm: DigestAlgorithm,
    ) -> Result<UploadId> {
        let call = RegistryCall::Repository(repository, RepositoryCall::OpenUpload);
        self.accompany(cx, call, self.admit(cx, call)?.open_upload(cx, repository, algorithm)).await
    }

    async fn upload_status(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
    ) -> Result<UploadStatus> {
        let call = RegistryCall::Repository(repository, RepositoryCall::UploadStatus);
        self.accompany(cx, call, self.admit(cx, call)?.upload_status(cx, repository, upload)).await
    }

    async fn append_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
        chunk: UploadChunk,
    ) -> Result<UploadStatus> {
        let call = RegistryCall::Repository(repository, RepositoryCall::AppendUpload);
        self.accompany(cx, call, self.admit(cx, call)?.append_upload(cx, repository, upload, chunk))
            .await
    }

    async fn finish_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
        chunk: UploadChunk,
        digest: &Digest,
    ) -> Result<()> {
        let call = RegistryCall::Repository(repository, RepositoryCall::FinishUpload);
        self.accompany(
            cx,
            call,
            self.admit(cx, call)?.finish_upload(cx, repository, upload, chunk, digest),
        )
        .await
    }

    async fn cancel_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
    ) -> Result<()> {
        let call = RegistryCall::Repository(repository, RepositoryCall::CancelUpload);
        self.accompany(cx, call, self.admit(cx, call)?.cancel_upload(cx, repository, upload)).await
    }
}

#[deny(clippy::missing_trait_methods)]
#[async_trait::async_trait]
impl<G: RegistryGate> Manifests for G {
    async fn stat_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<ManifestInfo> {
        let call = RegistryCall::Repository(repository, RepositoryCall::StatManifest);
        self.accompany(cx, call, self.admit(cx, call)?.stat_manifest(cx, repository, reference))
            .await
    }

    async fn get_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<StoredManifest> {
        let call = RegistryCall::Repository(repository, RepositoryCall::GetManifest);
        self.accompany(cx, call, self.admit(cx, call)?.get_manifest(cx, repository, reference))
            .await
    }

    async fn put_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        push: ManifestPush,
    ) -> Result<PushedManifest> {
        let call = RegistryCall::Repository(repository, RepositoryCall::PutManifest);
        self.accompany(cx, call, self.admit(cx, call)?.put_manifest(cx, repository, push)).await
    }

    async fn delete_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
        collisions: ManifestCollisionPolicy,
    ) -> Result<()> {
        let call = RegistryCall::Repository(repository, RepositoryCall::DeleteManifest);
        self.accompany(
            cx,
            call,
            self.admit(cx, call)?.delete_manifest(cx, repository, reference, collisions),
        )
        .await
    }

    async fn answer_site(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        message: Bytes,
    ) -> Result<Option<Bytes>> {
        let call = RegistryCall::Repository(repository, RepositoryCall::AnswerSite);
        self.accompany(cx, call, self.admit(cx, call)?.answer_site(cx, repository, message)).await
    }

    async fn accept_image(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<()> {
        let call = RegistryCall::Repository(repository, RepositoryCall::AcceptImage);
        self.accompany(cx, call, self.admit(cx, call)?.accept_image(cx, repository, digest)).await
    }
}

#[deny(clippy::missing_trait_methods)]
#[async_trait::async_trait]
impl<G: RegistryGate> Catalog for G {
    async fn list_repositories(
        &self,
        cx: &CallContext,
        page: &PageRequest,
    ) -> Result<ListPage<RepositoryName>> {
        let call = RegistryCall::ListRepositories;
        self.accompany(cx, call, self.admit(cx, call)?.list_repositories(cx, page)).await
    }

    async fn list_tags(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        page: &PageRequest,
    ) -> Result<ListPage<Tag>> {
        let call = RegistryCall::Repository(repository, RepositoryCall::ListTags);
        self.accompany(cx, call, self.admit(cx, call)?.list_tags(cx, repository, page)).await
    }

    async fn list_referrers(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        subject: &Digest,
        page: &PageRequest<Digest>,
    ) -> Result<ListPage<Descriptor>> {
        let call = RegistryCall::Repository(repository, RepositoryCall::ListReferrers);
        self.accompany(
            cx,
            call,
            self.admit(cx, call)?.list_referrers(cx, repository, subject, page),
        )
        .await
    }
}

#[deny(clippy::missing_trait_methods)]
#[async_trait::async_trait]
impl<G: RegistryGate> Images for G {
    async fn list_images(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        page: &PageRequest,
    ) -> Result<ListPage<TaggedImage>> {
        let call = RegistryCall::Repository(repository, RepositoryCall::ListImages);
        self.accompany(cx, call, self.admit(cx, call)?.list_images(cx, repository, page)).await
    }

    async fn list_past_tags(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        tag: Option<&Tag>,
    ) -> Result<Vec<PastTag>> {
        let call = RegistryCall::Repository(repository, RepositoryCall::ListImages);
        self.accompany(cx, call, self.admit(cx, call)?.list_past_tags(cx, repository, tag)).await
    }

    async fn find_scans(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digests: &[Digest],
        whole: bool,
    ) -> Result<Vec<Option<Bytes>>> {
        let call = RegistryCall::Repository(repository, RepositoryCall::DescribeImages);
        self.accompany(cx, call, self.admit(cx, call)?.find_scans(cx, repository, digests, whole))
            .await
    }

    async fn describe_images(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digests: &[Digest],
    ) -> Result<Vec<Option<DescribedImage>>> {
        let call = RegistryCall::Repository(repository, RepositoryCall::DescribeImages);
        self.accompany(cx, call, self.admit(cx, call)?.describe_images(cx, repository, digests))
            .await
    }
}

#[deny(clippy::missing_trait_methods)]
#[async_trait::async_trait]
impl<G: RegistryGate> Users for G {
    async fn find_user(&self, cx: &CallContext, user: &UserName) -> Result<Option<FoundUser>> {
        let call = RegistryCall::User(user);
        self.accompany(cx, call, self.admit(cx, call)?.find_user(cx, user)).await
    }

    async fn list_users(&self, cx: &CallContext, page: &PageRequest) -> Result<ListPage<UserName>> {
        let call = RegistryCall::ListUsers;
        self.accompany(cx, call, self.admit(cx, call)?.list_users(cx, page)).await
    }

    async fn save_user(
        &self,
        cx: &CallContext,
        user: &UserName,
        expected: Option<UserRevision>,
        record: &UserRecord,
    ) -> Result<()> {
        let call = RegistryCall::User(user);
        self.accompany(cx, call, self.admit(cx, call)?.save_user(cx, user, expected, record)).await
    }
}
