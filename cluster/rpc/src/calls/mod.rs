//! The contract's calls over gRPC. Each entry generates the client's method and the server's.
//!
//! An entry has the arguments of the contract's method after `cx`, in the same order. Each is named
//! after the field of the request that carries it. [`IntoWire`] and [`FromWire`] convert them.
//!
//! | in an entry | means |
//! |---|---|
//! | `a + b: T` | the argument is sent in several fields, which convert as a tuple |
//! | `a: T as "name"` | errors call the field `name` |
//! | `-> Message` | the result is the whole message |
//! | `-> Message { a, b }` | the result is in these fields |
//! | `send = patient` | the call has a long deadline |
//! | `send = lane(Question)` | the call uses a lane if one is free |
//! | `send = new_method` | a node without the method causes [`RegistryError::OlderMember`] |
//! | `send = patient_new_method` | the same, with a long deadline |
//! | `send = legacy_path` | a node without the method is called again, as `legacy_paths` says |
//! | `flag = a` | the request has this field of the [`CallContext`] |
//! | `check = …` | the client returns this error instead of sending the request |
//!
//! Calls with streams are written by hand, in `client/` and `server/`.

mod argument;
#[macro_use]
mod declare;

use bytes::Bytes;
use tonic::{Request, Response, Streaming};
use zot_contract::{
    BlobBody, BlobInfo, BlobRequest, CallContext, DescribedImage, FetchedBlob, FoundUser,
    ImageAuditEntry, LeaseGrant, LeaseRenewal, LeaseRevocation, ListPage, ManifestCollisionPolicy,
    ManifestInfo, ManifestPush, PageRequest, PastTag, ProjectRow, ProjectRowRange, ProjectRowWrite,
    PushedManifest, QuotaStatus, RegistryError, Result, RetentionPreview, StoredManifest, TagPush,
    TagStatus, TaggedImage, UploadChunk, UploadId, UploadStatus, UpstreamAccess, UpstreamProbe,
    UseReport, UseSource, UsedImage, UserName, UserRecord, UserRevision, WebhookDelivery,
};
use zot_oci::{
    ByteRange, Descriptor, Digest, DigestAlgorithm, InvalidManifest, ManifestReference,
    RepositoryName, Tag,
};
use zot_proto::{
    convert::{FromWire, IntoWire, required},
    field_name,
    v1::{
        self, admin_service_server::AdminService, blob_service_server::BlobService,
        catalog_service_server::CatalogService, image_service_server::ImageService,
        lane_request::Kind as Question, manifest_service_server::ManifestService,
        project_service_server::ProjectService, upload_service_server::UploadService,
        user_service_server::UserService,
    },
};

use self::argument::CallArgument;
use crate::{
    MANIFEST_BYTES_MAX, RemoteRegistry,
    flow::{context_with_flow, flow_of},
    legacy_paths::{AdminClient, with_fallback},
    server::{GrpcRegistry, ResponseStream},
    status::{RpcResult, refusal},
};

service! {
    role = Blobs, service = BlobService, client = blobs;

    #[rpc(StatBlobRequest -> StatBlobResponse, send = lane(StatBlob))]
    fn stat_blob(repository: &RepositoryName, digest: &Digest) -> BlobInfo;

    #[rpc(MountBlobRequest -> MountBlobResponse { mounted }, send = patient)]
    fn mount_blob(
        repository: &RepositoryName,
        digest: &Digest,
        from: Option<&RepositoryName> as "source of the mount",
    ) -> bool;

    #[rpc(DeleteBlobRequest -> DeleteBlobResponse {})]
    fn delete_blob(repository: &RepositoryName, digest: &Digest) -> ();

    client {
        async fn read_blob(
            &self, cx: &CallContext, repository: &RepositoryName, digest: &Digest,
            range: Option<ByteRange>,
        ) -> Result<BlobBody> {
            self.download_bytes(cx, repository, digest, range).await
        }

        async fn fetch_blob(
            &self, cx: &CallContext, repository: &RepositoryName, digest: &Digest,
            request: &BlobRequest,
        ) -> Result<FetchedBlob> {
            self.download(cx, repository, digest, request).await
        }
    }

    server {
        type ReadBlobStream = ResponseStream<v1::ReadBlobResponse>;

        async fn read_blob(
            &self, request: Request<v1::ReadBlobRequest>,
        ) -> RpcResult<Self::ReadBlobStream> {
            self.stream_blob(request.into_inner()).await.map(Response::new)
        }
    }
}

service! {
    role = Uploads, service = UploadService, client = uploads;

    #[rpc(OpenUploadRequest -> OpenUploadResponse { upload })]
    fn open_upload(repository: &RepositoryName, algorithm: DigestAlgorithm) -> UploadId;

    #[rpc(UploadStatusRequest -> UploadStatusResponse)]
    fn upload_status(repository: &RepositoryName, upload: UploadId) -> UploadStatus;

    #[rpc(CancelUploadRequest -> CancelUploadResponse {})]
    fn cancel_upload(repository: &RepositoryName, upload: UploadId) -> ();

    client {
        async fn append_upload(
            &self, cx: &CallContext, repository: &RepositoryName, upload: UploadId,
            chunk: UploadChunk,
        ) -> Result<UploadStatus> {
            self.send_chunk(cx, repository, upload, chunk).await
        }

        async fn finish_upload(
            &self, cx: &CallContext, repository: &RepositoryName, upload: UploadId,
            chunk: UploadChunk, digest: &Digest,
        ) -> Result<()> {
            self.send_last_chunk(cx, repository, upload, chunk, digest).await
        }
    }

    server {
        async fn append_upload(
            &self, request: Request<Streaming<v1::AppendUploadRequest>>,
        ) -> RpcResult<v1::UploadStatusResponse> {
            self.receive_chunk(request.into_inner()).await
        }

        async fn finish_upload(
            &self, request: Request<Streaming<v1::FinishUploadRequest>>,
        ) -> RpcResult<v1::FinishUploadResponse> {
            self.receive_last_chunk(request.into_inner()).await
        }
    }
}

service! {
    role = Manifests, service = ManifestService, client = manifests;

    #[rpc(StatManifestRequest -> ManifestInfo, send = lane(StatManifest), flag = is_use)]
    fn stat_manifest(repository: &RepositoryName, reference: &ManifestReference) -> ManifestInfo;

    #[rpc(GetManifestRequest -> StoredManifest, send = lane(GetManifest), flag = is_internal)]
    fn get_manifest(repository: &RepositoryName, reference: &ManifestReference) -> StoredManifest;

    #[rpc(PutManifestRequest -> PushedManifest, send = patient, check = check_size(&push))]
    fn put_manifest(
        repository: &RepositoryName,
        push: ManifestPush as "manifest",
    ) -> PushedManifest;

    #[rpc(DeleteManifestRequest -> DeleteManifestResponse {}, flag = is_forced)]
    fn delete_manifest(
        repository: &RepositoryName,
        reference: &ManifestReference,
        refuse_collisions: ManifestCollisionPolicy,
    ) -> ();

    #[rpc(RestorePastTagRequest -> RestorePastTagResponse {}, send = patient)]
    fn restore_past_tag(
        repository: &RepositoryName,
        tag + may_create + may_move: &TagPush,
        digest: &Digest,
    ) -> ();
}

service! {
    role = Catalog, service = CatalogService, client = catalog;

    #[rpc(ListRepositoriesRequest -> Page)]
    fn list_repositories(page: &PageRequest) -> ListPage<RepositoryName>;

    #[rpc(ListTagsRequest -> Page)]
    fn list_tags(repository: &RepositoryName, page: &PageRequest) -> ListPage<Tag>;

    client {
        async fn list_referrers(
            &self, cx: &CallContext, repository: &RepositoryName, subject: &Digest,
            page: &PageRequest<Digest>,
        ) -> Result<ListPage<Descriptor>> {
            self.receive_referrers(cx, repository, subject, page).await
        }
    }

    server {
        type ListReferrersStream = ResponseStream<v1::ReferrersPart>;

        async fn list_referrers(
            &self, request: Request<v1::ListReferrersRequest>,
        ) -> RpcResult<Self::ListReferrersStream> {
            self.stream_referrers(request.into_inner()).await.map(Response::new)
        }
    }
}

service! {
    role = Images, service = ImageService, client = images;

    #[rpc(ListImagesRequest -> ImagePage { images, more })]
    fn list_images(repository: &RepositoryName, page: &PageRequest) -> ListPage<TaggedImage>;

    #[rpc(ListPastTagsRequest -> PastTags { tags })]
    fn list_past_tags(repository: &RepositoryName, tag: Option<&Tag>) -> Vec<PastTag>;

    #[rpc(FindScansRequest -> FoundScans { scans })]
    fn find_scans(
        repository: &RepositoryName,
        digests: &[Digest] as "digest",
        whole: bool,
    ) -> Vec<Option<Bytes>>;

    #[rpc(DescribeImagesRequest -> DescribeImagesResponse { descriptions })]
    fn describe_images(
        repository: &RepositoryName,
        digests: &[Digest] as "digest",
    ) -> Vec<Option<DescribedImage>>;
}

service! {
    role = Users, service = UserService, client = users;

    #[rpc(FindUserRequest -> FindUserResponse { found })]
    fn find_user(user: &UserName) -> Option<FoundUser>;

    #[rpc(ListUsersRequest -> Page)]
    fn list_users(page: &PageRequest) -> ListPage<UserName>;

    #[rpc(SaveUserRequest -> SaveUserResponse {}, check = record.check_size(user))]
    fn save_user(user: &UserName, expected: Option<UserRevision>, record: &UserRecord) -> ();
}

service! {
    role = ProjectStorage, service = ProjectService, client = projects;

    #[rpc(GetProjectRowsRequest -> GetProjectRowsResponse, send = new_method)]
    fn get_project_rows(keeper: &UserName, keys: &[String]) -> Vec<Option<Bytes>>;

    #[rpc(ListProjectRowsRequest -> ListProjectRowsResponse { rows, more }, send = new_method)]
    fn list_project_rows(
        keeper: &UserName,
        prefix + after + rows_max: &ProjectRowRange,
    ) -> ListPage<ProjectRow>;

    #[rpc(WriteProjectRowsRequest -> WriteProjectRowsResponse { is_written }, send = new_method)]
    fn write_project_rows(keeper: &UserName, writes: &[ProjectRowWrite]) -> bool;
}

service! {
    role = RegistryAdministration, service = AdminService, client = admin;

    #[rpc(SiteMessage -> SiteAnswer { answer }, send = legacy_path)]
    fn answer_site(repository: &RepositoryName, message: Bytes) -> Option<Bytes>;

    #[rpc(RenewLeaseRequest -> RenewLeaseResponse { grant })]
    fn renew_lease(repository: &RepositoryName, renewal: LeaseRenewal) -> Option<LeaseGrant>;

    #[rpc(RevokeLeaseRequest -> RevokeLeaseResponse { is_revoked })]
    fn revoke_lease(repository: &RepositoryName, holder + rows: LeaseRevocation) -> bool;

    #[rpc(
        CheckUpstreamAccessRequest -> CheckUpstreamAccessResponse { is_granted, is_not_found },
        send = legacy_path
    )]
    fn check_upstream_access(
        repository: &RepositoryName,
        manifest + blob: &UpstreamProbe,
    ) -> UpstreamAccess;

    #[rpc(DescribeTagsRequest -> TagStatuses { tags })]
    fn describe_tags(repository: &RepositoryName, tags: &[Tag] as "tag") -> Vec<TagStatus>;

    #[rpc(PreviewRetentionRequest -> RetentionPreview, send = patient)]
    fn preview_retention(repository: &RepositoryName, proposed: Option<&str>) -> RetentionPreview;

    #[rpc(GetQuotasRequest -> QuotaStatuses { quotas })]
    fn get_quotas(repository: &RepositoryName) -> Vec<QuotaStatus>;

    #[rpc(TestWebhookRequest -> TestWebhookResponse { delivery })]
    fn test_webhook(repository: &RepositoryName, webhook: u64) -> Option<WebhookDelivery>;

    #[rpc(ListWebhookDeliveriesRequest -> ListWebhookDeliveriesResponse { deliveries })]
    fn list_webhook_deliveries(
        webhook: u64,
        entries_max: &PageRequest,
    ) -> ListPage<WebhookDelivery>;

    #[rpc(ListImageAuditEntriesRequest -> ListImageAuditEntriesResponse { entries, more })]
    fn list_image_audit_entries(
        log: &str,
        after + entries_max: &PageRequest,
    ) -> ListPage<ImageAuditEntry>;

    #[rpc(ReportUseRequest -> ReportUseResponse { source }, send = patient_new_method)]
    fn report_use(report: &UseReport) -> Option<UseSource>;

    #[rpc(ListUseSourcesRequest -> UseSources { sources }, send = new_method)]
    fn list_use_sources() -> Vec<UseSource>;

    #[rpc(ListRepositoriesRequest -> Page, send = new_method)]
    fn list_used_repositories(page: &PageRequest) -> ListPage<RepositoryName>;

    #[rpc(FindUsedImagesRequest -> UsedImages { images }, send = new_method)]
    fn find_used_images(
        repository: &RepositoryName,
        digests: &[Digest] as "digest",
        named_max: u32,
    ) -> Vec<UsedImage>;

    #[rpc(AcceptImageRequest -> AcceptImageResponse {}, send = legacy_path)]
    fn accept_image(repository: &RepositoryName, digest: &Digest) -> ();
}

/// Rejects a manifest that fits into no message. The configuration of a cluster allows none of that
/// size, so the error is for callers without a configuration.
fn check_size(push: &ManifestPush) -> Result<()> {
    let bytes = push.bytes.len();
    if bytes <= MANIFEST_BYTES_MAX {
        return Ok(());
    }
    let reason = format!("it has {bytes} bytes, and nodes accept at most {MANIFEST_BYTES_MAX}");
    Err(RegistryError::ManifestInvalid { reason: InvalidManifest::Schema { reason } })
}

#[cfg(test)]
mod tests;
