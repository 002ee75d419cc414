//! A mock registry. It returns the blob that its test gave it, and has no other content.

use bytes::Bytes;
use std::{fmt, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::oneshot;
use zot_contract::{
    BlobBody, BlobInfo, Blobs, CallContext, Catalog, DescribedImage, FoundUser, Images, ListPage,
    ManifestCollisionPolicy, ManifestInfo, ManifestPush, Manifests, PageRequest, PastTag,
    PushedManifest, RegistryError, Result, StoredManifest, TaggedImage, UploadChunk, UploadId,
    UploadStatus, Uploads, UserName, UserRecord, UserRevision, Users,
};
use zot_oci::{
    ByteRange, Descriptor, Digest, DigestAlgorithm, ManifestReference, RepositoryName, Tag,
};

/// A mock registry, with the response to the next call and a record of past ones.
#[derive(Default)]
pub(crate) struct Scripted {
    body: Mutex<Option<BlobBody>>,
    /// Gets a signal when the caller gives up a call that gets no response.
    given_up: Mutex<Option<oneshot::Sender<()>>>,
    /// The context of the last request for a blob.
    pub(crate) asked: Mutex<Option<CallContext>>,
    /// The position and length in the header of each received chunk.
    pub(crate) chunks: Mutex<Vec<(Option<u64>, Option<u64>)>>,
}

impl Scripted {
    /// Returns a registry whose next blob is `body`.
    pub(crate) fn reading(body: BlobBody) -> Arc<Self> {
        Arc::new(Self { body: Mutex::new(Some(body)), ..Self::default() })
    }

    /// Returns a registry that never responds to requests for blobs, and a signal that arrives when
    /// the caller gives up.
    pub(crate) fn silent() -> (Arc<Self>, oneshot::Receiver<()>) {
        let (sender, receiver) = oneshot::channel();
        (Arc::new(Self { given_up: Mutex::new(Some(sender)), ..Self::default() }), receiver)
    }
}

impl fmt::Debug for Scripted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scripted").finish_non_exhaustive()
    }
}

/// Drops its signal together with the future that holds it.
struct Held(#[expect(dead_code, reason = "it is held to be dropped")] Option<oneshot::Sender<()>>);

fn unscripted<T>() -> Result<T> {
    Err(RegistryError::internal("not in the script"))
}

#[async_trait::async_trait]
impl Blobs for Scripted {
    async fn stat_blob(&self, _: &CallContext, _: &RepositoryName, _: &Digest) -> Result<BlobInfo> {
        let _held = Held(self.given_up.lock().take());
        std::future::pending().await
    }

    async fn read_blob(
        &self,
        cx: &CallContext,
        _: &RepositoryName,
        _: &Digest,
        _: Option<ByteRange>,
    ) -> Result<BlobBody> {
        *self.asked.lock() = Some(cx.clone());
        let body = self.body.lock().take();
        body.map_or_else(unscripted, Ok)
    }

    async fn mount_blob(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: &Digest,
        _: Option<&RepositoryName>,
    ) -> Result<bool> {
        panic!("a fault of the program")
    }

    async fn delete_blob(&self, _: &CallContext, _: &RepositoryName, _: &Digest) -> Result<()> {
        unscripted()
    }
}

#[async_trait::async_trait]
impl Uploads for Scripted {
    async fn open_upload(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: DigestAlgorithm,
    ) -> Result<UploadId> {
        unscripted()
    }

    async fn upload_status(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: UploadId,
    ) -> Result<UploadStatus> {
        unscripted()
    }

    async fn append_upload(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: UploadId,
        chunk: UploadChunk,
    ) -> Result<UploadStatus> {
        self.chunks.lock().push((chunk.at, chunk.length));
        Ok(UploadStatus { offset: 0 })
    }

    async fn finish_upload(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: UploadId,
        chunk: UploadChunk,
        _: &Digest,
    ) -> Result<()> {
        self.chunks.lock().push((chunk.at, chunk.length));
        Ok(())
    }

    async fn cancel_upload(&self, _: &CallContext, _: &RepositoryName, _: UploadId) -> Result<()> {
        unscripted()
    }
}

#[async_trait::async_trait]
impl Manifests for Scripted {
    async fn stat_manifest(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: &ManifestReference,
    ) -> Result<ManifestInfo> {
        unscripted()
    }

    async fn get_manifest(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: &ManifestReference,
    ) -> Result<StoredManifest> {
        unscripted()
    }

    async fn put_manifest(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: ManifestPush,
    ) -> Result<PushedManifest> {
        unscripted()
    }

    async fn delete_manifest(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: &ManifestReference,
        _: ManifestCollisionPolicy,
    ) -> Result<()> {
        unscripted()
    }
}

#[async_trait::async_trait]
impl Catalog for Scripted {
    async fn list_repositories(
        &self,
        _: &CallContext,
        _: &PageRequest,
    ) -> Result<ListPage<RepositoryName>> {
        unscripted()
    }

    async fn list_tags(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: &PageRequest,
    ) -> Result<ListPage<Tag>> {
        unscripted()
    }

    async fn list_referrers(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: &Digest,
        _: &PageRequest<Digest>,
    ) -> Result<ListPage<Descriptor>> {
        let descriptor = Descriptor {
            media_type: "a/b".to_owned(),
            digest: Digest::sha256(b"x"),
            size: 1,
            artifact_type: None,
            annotations: [("large".to_owned(), "x".repeat(300_000))].into(),
        };
        Ok(ListPage { entries: vec![descriptor; 100], more: true })
    }
}

#[async_trait::async_trait]
impl Images for Scripted {
    async fn list_images(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: &PageRequest,
    ) -> Result<ListPage<TaggedImage>> {
        unscripted()
    }

    async fn list_past_tags(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: Option<&Tag>,
    ) -> Result<Vec<PastTag>> {
        unscripted()
    }

    async fn find_scans(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: &[Digest],
        _: bool,
    ) -> Result<Vec<Option<Bytes>>> {
        unscripted()
    }

    async fn describe_images(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        _: &[Digest],
    ) -> Result<Vec<Option<DescribedImage>>> {
        unscripted()
    }
}

#[async_trait::async_trait]
impl Users for Scripted {
    async fn list_users(&self, _: &CallContext, _: &PageRequest) -> Result<ListPage<UserName>> {
        unscripted()
    }

    async fn find_user(&self, _: &CallContext, _: &UserName) -> Result<Option<FoundUser>> {
        unscripted()
    }

    async fn save_user(
        &self,
        _: &CallContext,
        _: &UserName,
        _: Option<UserRevision>,
        _: &UserRecord,
    ) -> Result<()> {
        unscripted()
    }
}
