//! The roles that involve no upstream: uploads, descriptions for the search index, and users.

/// Implements these roles for a type by its field `registry`.
#[macro_export]
macro_rules! local_roles {
    ($wrapper:ty) => {
        const _: () = {
            use bytes::Bytes;
            use zot_contract::{
                CallContext, DescribedImage, FoundUser, Images, ListPage, PageRequest, PastTag,
                Result, TaggedImage, UploadChunk, UploadId, UploadStatus, Uploads, UserName,
                UserRecord, UserRevision, Users,
            };
            use zot_oci::{Digest, DigestAlgorithm, RepositoryName, Tag};

            #[deny(clippy::missing_trait_methods)]
            #[async_trait::async_trait]
            impl Uploads for $wrapper {
                async fn open_upload(
                    &self,
                    cx: &CallContext,
                    repository: &RepositoryName,
                    algorithm: DigestAlgorithm,
                ) -> Result<UploadId> {
                    self.registry.open_upload(cx, repository, algorithm).await
                }

                async fn upload_status(
                    &self,
                    cx: &CallContext,
                    repository: &RepositoryName,
                    upload: UploadId,
                ) -> Result<UploadStatus> {
                    self.registry.upload_status(cx, repository, upload).await
                }

                async fn append_upload(
                    &self,
                    cx: &CallContext,
                    repository: &RepositoryName,
                    upload: UploadId,
                    chunk: UploadChunk,
                ) -> Result<UploadStatus> {
                    self.registry.append_upload(cx, repository, upload, chunk).await
                }

                async fn finish_upload(
                    &self,
                    cx: &CallContext,
                    repository: &RepositoryName,
                    upload: UploadId,
                    chunk: UploadChunk,
                    digest: &Digest,
                ) -> Result<()> {
                    self.registry.finish_upload(cx, repository, upload, chunk, digest).await
                }

                async fn cancel_upload(
                    &self,
                    cx: &CallContext,
                    repository: &RepositoryName,
                    upload: UploadId,
                ) -> Result<()> {
                    self.registry.cancel_upload(cx, repository, upload).await
                }
            }

            #[deny(clippy::missing_trait_methods)]
            #[async_trait::async_trait]
            impl Images for $wrapper {
                async fn list_images(
                    &self,
                    cx: &CallContext,
                    repository: &RepositoryName,
                    page: &PageRequest,
                ) -> Result<ListPage<TaggedImage>> {
                    self.registry.list_images(cx, repository, page).await
                }

                async fn list_past_tags(
                    &self,
                    cx: &CallContext,
                    repository: &RepositoryName,
                    tag: Option<&Tag>,
                ) -> Result<Vec<PastTag>> {
                    self.registry.list_past_tags(cx, repository, tag).await
                }

                async fn find_scans(
                    &self,
                    cx: &CallContext,
                    repository: &RepositoryName,
                    digests: &[Digest],
                    whole: bool,
                ) -> Result<Vec<Option<Bytes>>> {
                    self.registry.find_scans(cx, repository, digests, whole).await
                }

                async fn describe_images(
                    &self,
                    cx: &CallContext,
                    repository: &RepositoryName,
                    digests: &[Digest],
                ) -> Result<Vec<Option<DescribedImage>>> {
                    self.registry.describe_images(cx, repository, digests).await
                }
            }

            #[deny(clippy::missing_trait_methods)]
            #[async_trait::async_trait]
            impl Users for $wrapper {
                async fn find_user(
                    &self,
                    cx: &CallContext,
                    user: &UserName,
                ) -> Result<Option<FoundUser>> {
                    self.registry.find_user(cx, user).await
                }

                async fn list_users(
                    &self,
                    cx: &CallContext,
                    page: &PageRequest,
                ) -> Result<ListPage<UserName>> {
                    self.registry.list_users(cx, page).await
                }

                async fn save_user(
                    &self,
                    cx: &CallContext,
                    user: &UserName,
                    expected: Option<UserRevision>,
                    record: &UserRecord,
                ) -> Result<()> {
                    self.registry.save_user(cx, user, expected, record).await
                }
            }
        };
    };
}

local_roles!(crate::PullThrough);
