//! The table of calls: every method of the contract, declared once.
//!
//! Each role is written as a trait. Each method has a `#[call]` line with its [`RegistryMethod`]
//! variant, its [`CallScope`], its [`CallEffect`], and the [`CallPermission`] that it needs.
//! `declare.rs` shows the code that is generated from this table.

use bytes::Bytes;
use zot_oci::{
    ByteRange, Descriptor, Digest, DigestAlgorithm, ManifestReference, RepositoryName, Tag,
};

use super::{
    declare::declare_calls,
    properties::{CallEffect, CallPermission, CallScope},
};
use crate::{
    BlobBody, BlobInfo, BlobRequest, CallContext, DescribedImage, FetchedBlob, FoundUser,
    ImageAuditEntry, LeaseGrant, LeaseRenewal, LeaseRevocation, ListPage, ManifestCollisionPolicy,
    ManifestInfo, ManifestPush, PageRequest, PastTag, ProjectRow, ProjectRowRange, ProjectRowWrite,
    PushedManifest, QuotaStatus, Result, RetentionPreview, StoredManifest, TagPush, TagStatus,
    TaggedImage, UploadChunk, UploadId, UploadStatus, UpstreamAccess, UpstreamProbe, UseReport,
    UseSource, UsedImage, UserName, UserRecord, UserRevision, WebhookDelivery,
};
#[cfg(doc)]
use crate::{
    DESCRIBED_TAGS_MAX, ManifestOrigin, PAST_TAGS_MAX, REFERRERS_BYTES_MAX, RegistryError,
    USER_RECORD_BYTES_MAX,
};

declare_calls! {
    /// Reads, mounts and deletes blobs.
    ///
    /// # Contract
    /// - A blob exists in a repository or not, even if repositories share its bytes. Only
    ///   [`Blobs::mount_blob`] shows whether another repository has a blob.
    /// - Reading a digest returns exactly the bytes that had this digest when they were pushed. If
    ///   they are damaged or incomplete, the stream ends with an error.
    /// - A manifest of the repository can also be read as a blob, by its digest.
    pub trait Blobs {
        /// Returns the size of a blob without reading it.
        #[call(StatBlob, scope = Repository(repository), effect = Read, needs = Any)]
        async fn stat_blob(
            &self, cx: &CallContext, repository: &RepositoryName, digest: &Digest,
        ) -> Result<BlobInfo>;

        /// Reads a blob, or a part of it.
        ///
        /// `range` must lie within the blob: resolve it against [`Blobs::stat_blob`] first.
        #[call(ReadBlob, scope = Repository(repository), effect = Read, needs = Read)]
        async fn read_blob(
            &self,
            cx: &CallContext,
            repository: &RepositoryName,
            digest: &Digest,
            range: Option<ByteRange>,
        ) -> Result<BlobBody>;

        /// Reads a blob or a part of it, or says where to read it if the request accepts that.
        #[call(FetchBlob, scope = Repository(repository), effect = Read, needs = Read)]
        async fn fetch_blob(
            &self,
            cx: &CallContext,
            repository: &RepositoryName,
            digest: &Digest,
            request: &BlobRequest,
        ) -> Result<FetchedBlob>;

        /// Makes a blob of the repository `from` a blob of `repository` too. Without `from`, any
        /// repository may be the source.
        ///
        /// Returns whether `repository` has the blob now. `false` only means that the client must
        /// upload it: the source may lack the blob or be unreachable. The caller must have checked
        /// that the subject may read `from`, or all repositories if there is no `from`, because the
        /// response shows whether one of them has the blob.
        #[call(MountBlob, scope = Repository(repository), effect = Change, needs = Create)]
        async fn mount_blob(
            &self,
            cx: &CallContext,
            repository: &RepositoryName,
            digest: &Digest,
            from: Option<&RepositoryName>,
        ) -> Result<bool>;

        /// Removes a blob from the repository. Returns [`RegistryError::BlobReferenced`] while a
        /// manifest of the repository needs it, unless the registry imitates Distribution.
        #[call(DeleteBlob, scope = Repository(repository), effect = Change, needs = Delete)]
        async fn delete_blob(
            &self, cx: &CallContext, repository: &RepositoryName, digest: &Digest,
        ) -> Result<()>;
    }

    /// Accepts blobs, whole or in chunks.
    ///
    /// # Contract
    /// - An upload belongs to one repository and one subject. For all others it does not exist.
    /// - A blob is visible as a whole or not at all, also after a crash.
    /// - Bytes that [`Uploads::append_upload`] acknowledged survive a crash of the process. An
    ///   upload without any bytes may be lost.
    /// - If two requests write to one upload, one succeeds, and the other gets
    ///   [`RegistryError::UploadBusy`] or [`RegistryError::UploadOffset`]. Their bytes never mix.
    /// - If a body ends early, the upload keeps the bytes that arrived. If they cannot be stored,
    ///   the upload returns to its size before the call. If the finished content cannot be made
    ///   durable, the upload ends.
    /// - Several attempts at one [change](CallContext::operation) add a chunk once. Each attempt
    ///   writes only the bytes that are still missing.
    /// - If the content does not have the given digest, it is discarded and the upload ends. The
    ///   same happens if it does not fit into a [quota](RegistryError::QuotaExceeded), as soon as
    ///   that is known.
    pub trait Uploads {
        /// Opens an upload. Its content will be hashed with `algorithm` while it arrives.
        #[call(OpenUpload, scope = Repository(repository), effect = Change, needs = Create)]
        async fn open_upload(
            &self, cx: &CallContext, repository: &RepositoryName, algorithm: DigestAlgorithm,
        ) -> Result<UploadId>;

        /// Returns the size of an upload so far.
        // A `Change`, so that it goes to the same node as the other calls of the upload.
        #[call(UploadStatus, scope = Repository(repository), effect = Change, needs = Create)]
        async fn upload_status(
            &self, cx: &CallContext, repository: &RepositoryName, upload: UploadId,
        ) -> Result<UploadStatus>;

        /// Appends a chunk. Returns the new status.
        #[call(AppendUpload, scope = Repository(repository), effect = Change, needs = Create)]
        async fn append_upload(
            &self,
            cx: &CallContext,
            repository: &RepositoryName,
            upload: UploadId,
            chunk: UploadChunk,
        ) -> Result<UploadStatus>;

        /// Appends the last chunk and makes the whole content a blob of the repository. The upload
        /// ends.
        #[call(FinishUpload, scope = Repository(repository), effect = Change, needs = Create)]
        async fn finish_upload(
            &self,
            cx: &CallContext,
            repository: &RepositoryName,
            upload: UploadId,
            chunk: UploadChunk,
            digest: &Digest,
        ) -> Result<()>;

        /// Ends an upload and discards its bytes.
        #[call(CancelUpload, scope = Repository(repository), effect = Change, needs = Create)]
        async fn cancel_upload(
            &self, cx: &CallContext, repository: &RepositoryName, upload: UploadId,
        ) -> Result<()>;
    }

    /// Stores, returns and deletes manifests and the tags that point to them.
    ///
    /// # Contract
    /// - A manifest, its tags and its entry in the list of referrers appear together or not at all.
    /// - When a manifest is accepted, its config and layers are in the repository. The children of
    ///   an index may be absent.
    /// - A manifest is returned with exactly the bytes that were pushed.
    /// - A pushed manifest follows the specification and states the right size of each blob. One of
    ///   an upstream need not: see [`ManifestOrigin`].
    /// - A tag is remembered as pushed by a client or copied from an upstream, according to
    ///   [`CallContext::is_internal`]. A copy leaves tags that a client pushed as they are, also if
    ///   the push comes while the copy is stored.
    /// - Pushes to one tag happen one after another. Of concurrent pushes, the last one stays.
    /// - The rule for a tag is checked in the same step that writes the tag. If concurrent pushes
    ///   may create a tag but not move it, exactly one of them creates it.
    /// - A push or a deletion that an immutable tag rule forbids fails with
    ///   [`RegistryError::TagImmutable`], whoever makes it. That is checked in the same step too.
    pub trait Manifests {
        /// Returns the properties of a manifest without its bytes.
        #[call(StatManifest, scope = Repository(repository), effect = Read, needs = Any)]
        async fn stat_manifest(
            &self, cx: &CallContext, repository: &RepositoryName, reference: &ManifestReference,
        ) -> Result<ManifestInfo>;

        /// Returns a manifest.
        #[call(GetManifest, scope = Repository(repository), effect = Read, needs = Read)]
        async fn get_manifest(
            &self, cx: &CallContext, repository: &RepositoryName, reference: &ManifestReference,
        ) -> Result<StoredManifest>;

        /// Stores a manifest and points its tags to it. If the rule of one tag forbids that, no tag
        /// is written, and the response is [`RegistryError::TagExists`] or
        /// [`RegistryError::TagUnknown`].
        #[call(PutManifest, scope = Repository(repository), effect = Change, needs = Push)]
        async fn put_manifest(
            &self, cx: &CallContext, repository: &RepositoryName, push: ManifestPush,
        ) -> Result<PushedManifest>;

        /// Deletes a tag or a manifest. A tag as reference removes only this tag. A digest removes
        /// the manifest with all its tags.
        ///
        /// Returns [`RegistryError::ManifestReferenced`] while an index of the repository lists the
        /// manifest, unless the registry imitates Distribution. Returns
        /// [`RegistryError::ManifestTagged`] if the manifest has more than one tag and `collisions`
        /// is [`ManifestCollisionPolicy::Refused`]. Returns [`RegistryError::ImageInUse`] while
        /// workloads need it, unless the call [is forced](CallContext::is_forced).
        #[call(DeleteManifest, scope = Repository(repository), effect = Change, needs = Delete)]
        async fn delete_manifest(
            &self,
            cx: &CallContext,
            repository: &RepositoryName,
            reference: &ManifestReference,
            collisions: ManifestCollisionPolicy,
        ) -> Result<()>;

        /// Points a tag to a manifest in its [history](Images::list_past_tags) again, under the
        /// rules of a push. If that undoes the tag's deletion, the tag keeps its pusher and its push
        /// time, and the deletion leaves the history.
        ///
        /// Returns [`RegistryError::ManifestUnknown`] if the tag's history does not have the
        /// manifest, or if garbage collection has removed it.
        #[call(RestorePastTag, scope = Repository(repository), effect = Change, needs = Push)]
        async fn restore_past_tag(
            &self, cx: &CallContext, repository: &RepositoryName, tag: &TagPush, digest: &Digest,
        ) -> Result<()>;
    }

    /// Lists the content of a registry.
    ///
    /// # Contract
    /// - Entries are in bytewise order, and each appears once. An entry that exists from the first
    ///   page to the last appears on one of them.
    /// - The cost of a result page depends on its size, not on the number of entries that exist.
    pub trait Catalog {
        /// Lists the repositories that have ever had a manifest.
        #[call(ListRepositories, scope = Registry, effect = Read, needs = Catalog)]
        async fn list_repositories(
            &self, cx: &CallContext, page: &PageRequest,
        ) -> Result<ListPage<RepositoryName>>;

        /// Lists the tags of a repository.
        #[call(ListTags, scope = Repository(repository), effect = Read, needs = Read)]
        async fn list_tags(
            &self, cx: &CallContext, repository: &RepositoryName, page: &PageRequest,
        ) -> Result<ListPage<Tag>>;

        /// Lists the manifests of the repository whose subject is `subject`, ordered by digest. The
        /// list is empty for an unknown repository or subject. A result page ends before it exceeds
        /// [`REFERRERS_BYTES_MAX`], but has at least one entry if there is one and `page` asks for
        /// any.
        #[call(ListReferrers, scope = Repository(repository), effect = Read, needs = Read)]
        async fn list_referrers(
            &self,
            cx: &CallContext,
            repository: &RepositoryName,
            subject: &Digest,
            page: &PageRequest<Digest>,
        ) -> Result<ListPage<Descriptor>>;
    }

    /// Describes images to the search index, in batches. It reads only what is stored, and never
    /// calls an upstream.
    pub trait Images {
        /// Lists the tags of a repository as [`Catalog::list_tags`] does, with what is known about
        /// each.
        ///
        /// With [`PageRequest::by_digest`], lists each manifest once instead, tagged or not, under
        /// the name [`Tag::of_digest`]. The result page then starts after a digest.
        #[call(ListImages, scope = Repository(repository), effect = Read, needs = Read)]
        async fn list_images(
            &self, cx: &CallContext, repository: &RepositoryName, page: &PageRequest,
        ) -> Result<ListPage<TaggedImage>>;

        /// Lists what a tag pointed to before, or what all tags did, as far as the registry
        /// remembers it: the last change first, at most [`PAST_TAGS_MAX`].
        #[call(ListPastTags, scope = Repository(repository), effect = Read, needs = Read)]
        async fn list_past_tags(
            &self, cx: &CallContext, repository: &RepositoryName, tag: Option<&Tag>,
        ) -> Result<Vec<PastTag>>;

        /// Returns the known vulnerabilities of manifests of a repository, in the order of
        /// `digests` and packed by `zot_findings`: `whole`, or without texts. A manifest that was
        /// not scanned has `None`. The response may end early, but it is empty only if `digests`
        /// is.
        #[call(FindScans, scope = Repository(repository), effect = Read, needs = Read)]
        async fn find_scans(
            &self, cx: &CallContext, repository: &RepositoryName, digests: &[Digest], whole: bool,
        ) -> Result<Vec<Option<Bytes>>>;

        /// Describes manifests of a repository, in the order of `digests`. A manifest is `None` if
        /// the repository does not have it, or if it is too large.
        ///
        /// The response may end early, but it describes at least one manifest. It is empty only if
        /// `digests` is. It ends before a manifest that cannot be read at the moment; if that is
        /// the first one, the call fails.
        #[call(DescribeImages, scope = Repository(repository), effect = Read, needs = Read)]
        async fn describe_images(
            &self, cx: &CallContext, repository: &RepositoryName, digests: &[Digest],
        ) -> Result<Vec<Option<DescribedImage>>>;
    }

    /// Stores the user records: the registry's own data about its users. Passwords and identity
    /// providers are elsewhere.
    ///
    /// # Contract
    /// - A record is saved whole, and only if it has not changed since the caller read it. If
    ///   several callers read the same revision, one of them can save.
    /// - A record has at most [`USER_RECORD_BYTES_MAX`] bytes.
    /// - If the response to a save is lost, the save may have been made. A caller that reads the
    ///   record again and finds its change has made it.
    pub trait Users {
        /// Returns the record of a user, if there is one.
        #[call(FindUser, scope = User(user), effect = Read, needs = Users)]
        async fn find_user(&self, cx: &CallContext, user: &UserName) -> Result<Option<FoundUser>>;

        /// Lists the users that have a record, in bytewise order.
        #[call(ListUsers, scope = Registry, effect = Read, needs = Users)]
        async fn list_users(
            &self, cx: &CallContext, page: &PageRequest,
        ) -> Result<ListPage<UserName>>;

        /// Replaces the record of a user. `expected` is the revision that the caller read, or
        /// `None` if there was no record. Returns [`RegistryError::UserChanged`] if the stored
        /// revision differs.
        #[call(SaveUser, scope = User(user), effect = Change, needs = Users)]
        async fn save_user(
            &self,
            cx: &CallContext,
            user: &UserName,
            expected: Option<UserRevision>,
            record: &UserRecord,
        ) -> Result<()>;
    }

    /// Stores the rows of projects, roles and robots, for `zot-projects`. `keeper` is
    /// [`UserName::of_projects`]: they are on the node that would have the record of that user.
    pub trait ProjectStorage {
        /// Returns the values of distinct rows, in the order of `keys`. The response may end early,
        /// but it is empty only if `keys` is.
        #[call(GetProjectRows, scope = User(keeper), effect = Read, needs = Users)]
        async fn get_project_rows(
            &self, cx: &CallContext, keeper: &UserName, keys: &[String],
        ) -> Result<Vec<Option<Bytes>>>;

        /// Lists the first rows of a range.
        #[call(ListProjectRows, scope = User(keeper), effect = Read, needs = Users)]
        async fn list_project_rows(
            &self, cx: &CallContext, keeper: &UserName, range: &ProjectRowRange,
        ) -> Result<ListPage<ProjectRow>>;

        /// Changes distinct rows together if all conditions hold, and returns whether they did. If
        /// a first attempt lost its response, `false` may be the result of its own success.
        #[call(WriteProjectRows, scope = User(keeper), effect = Change, needs = Users)]
        async fn write_project_rows(
            &self, cx: &CallContext, keeper: &UserName, writes: &[ProjectRowWrite],
        ) -> Result<bool>;
    }

    /// Manages replication, the pull-through cache and read leases. OCI clients do not make these
    /// calls.
    ///
    /// The gates of these features implement the calls. A store only reports that the feature is
    /// off.
    pub trait RegistryAdministration {
        /// Responds to a message of another site about the changes of a repository. Only the nodes
        /// of sites read these messages. Returns nothing if this registry is not a site.
        // A `Change`, because a second node would fetch the same blobs.
        #[call(AnswerSite, scope = Repository(repository), effect = Change, needs = Read)]
        async fn answer_site(
            &self, cx: &CallContext, repository: &RepositoryName, message: Bytes,
        ) -> Result<Option<Bytes>>;

        /// Begins, extends or ends a gateway's lease on a repository. While it is valid, the gateway
        /// may reuse the successful responses about manifests and blob sizes that it requested
        /// under it. Returns nothing if the gateway has no lease: it must release one that it had.
        #[call(RenewLease, scope = Repository(repository), effect = Change, needs = Read)]
        async fn renew_lease(
            &self, cx: &CallContext, repository: &RepositoryName, renewal: LeaseRenewal,
        ) -> Result<Option<LeaseGrant>>;

        /// Ends this node's lease on a repository, and waits until those of its gateways have ended.
        /// Returns `false` if the holder is another process.
        #[call(RevokeLease, scope = Repository(repository), effect = Change, needs = Read)]
        async fn revoke_lease(
            &self, cx: &CallContext, repository: &RepositoryName, revocation: LeaseRevocation,
        ) -> Result<bool>;

        /// Requests `probe` from the upstream of a repository with
        /// [`CallContext::upstream_login`]. The result never comes from a cache, and an upstream
        /// that fails is an error. Without a pull-through cache, access is denied.
        #[call(CheckUpstreamAccess, scope = Repository(repository), effect = Read, needs = Read)]
        async fn check_upstream_access(
            &self, cx: &CallContext, repository: &RepositoryName, probe: &UpstreamProbe,
        ) -> Result<UpstreamAccess>;

        /// Returns those of `tags` that exist and are immutable, in the same order. Fails for more
        /// than [`DESCRIBED_TAGS_MAX`] tags.
        #[call(DescribeTags, scope = Repository(repository), effect = Read, needs = Read)]
        async fn describe_tags(
            &self, cx: &CallContext, repository: &RepositoryName, tags: &[Tag],
        ) -> Result<Vec<TagStatus>>;

        /// Returns what retention would remove from a repository now, and changes nothing.
        /// `proposed` is a list of retention policies as JSON, which replaces that of the
        /// repository's project. The caller must have validated it.
        #[call(PreviewRetention, scope = Repository(repository), effect = Read, needs = Read)]
        async fn preview_retention(
            &self, cx: &CallContext, repository: &RepositoryName, proposed: Option<&str>,
        ) -> Result<RetentionPreview>;

        /// Returns the quotas against which the content of a repository counts. The repository
        /// need not exist.
        #[call(GetQuotas, scope = Repository(repository), effect = Read, needs = Read)]
        async fn get_quotas(
            &self, cx: &CallContext, repository: &RepositoryName,
        ) -> Result<Vec<QuotaStatus>>;

        /// Sends a test event to a webhook, once, and adds the result to its recent deliveries.
        /// `webhook` identifies a project's webhook or a sink of the configuration, and the event
        /// names `repository`. Returns nothing if there is no such webhook.
        #[call(TestWebhook, scope = Repository(repository), effect = Change, needs = Users)]
        async fn test_webhook(
            &self, cx: &CallContext, repository: &RepositoryName, webhook: u64,
        ) -> Result<Option<WebhookDelivery>>;

        /// Lists the recent deliveries of all nodes to a webhook, newest first. There is only one
        /// result page.
        #[call(ListWebhookDeliveries, scope = Registry, effect = Read, needs = Users)]
        async fn list_webhook_deliveries(
            &self, cx: &CallContext, webhook: u64, page: &PageRequest,
        ) -> Result<ListPage<WebhookDelivery>>;

        /// Lists the pushes and deletions in the audit log of a project, newest first. A result page
        /// starts after an [`ImageAuditEntry::position`], in decimal.
        #[call(ListImageAuditEntries, scope = Registry, effect = Read, needs = Users)]
        async fn list_image_audit_entries(
            &self, cx: &CallContext, log: &str, page: &PageRequest,
        ) -> Result<ListPage<ImageAuditEntry>>;

        /// Changes a source of images in use, and returns its state; nothing if there is none to
        /// remove. Repeating the call is harmless. A report that cannot be accepted fails with
        /// [`RegistryError::ReportRefused`], or with [`RegistryError::OlderMember`] during an upgrade.
        #[call(ReportUse, scope = Registry, effect = Change, needs = Users)]
        async fn report_use(
            &self, cx: &CallContext, report: &UseReport,
        ) -> Result<Option<UseSource>>;

        /// Lists all sources of images in use, by name.
        #[call(ListUseSources, scope = Registry, effect = Read, needs = Users)]
        async fn list_use_sources(&self, cx: &CallContext) -> Result<Vec<UseSource>>;

        /// Lists the repositories that sources name, or named within the grace period.
        #[call(ListUsedRepositories, scope = Registry, effect = Read, needs = Catalog)]
        async fn list_used_repositories(
            &self, cx: &CallContext, page: &PageRequest,
        ) -> Result<ListPage<RepositoryName>>;

        /// Returns those of `digests` that the sources of this site use, or all such manifests if
        /// `digests` is empty. The whole response names at most `named_max` workloads.
        #[call(FindUsedImages, scope = Repository(repository), effect = Read, needs = Read)]
        async fn find_used_images(
            &self, cx: &CallContext, repository: &RepositoryName, digests: &[Digest], named_max: u32,
        ) -> Result<Vec<UsedImage>>;

        /// Lets clients have a new upstream image that would wait (`cooldown`), under all tags of
        /// the repository.
        ///
        /// Returns [`RegistryError::NameUnknown`] if no upstream has the repository, which is
        /// always so without a pull-through cache.
        #[call(AcceptImage, scope = Repository(repository), effect = Change, needs = Push)]
        async fn accept_image(
            &self, cx: &CallContext, repository: &RepositoryName, digest: &Digest,
        ) -> Result<()>;
    }
}
