//! A mock registry. It returns the blob that its test gave it, and has no other content.

use std::{fmt, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::oneshot;
use zot_contract::{
    BlobBody, BlobInfo, BlobRequest, CallContext, FetchedBlob, ListPage, PageRequest, Registry,
    RegistryCall, RegistryError, RegistryGate, Result, UploadChunk, UploadId, UploadStatus,
};
use zot_oci::{ByteRange, Descriptor, Digest, RepositoryName};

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

    /// Returns whether no request for a blob has reached a silent registry yet.
    pub(crate) fn is_unasked(&self) -> bool {
        self.given_up.lock().is_some()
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

impl RegistryGate for Scripted {
    fn admit(&self, _: &CallContext, _: RegistryCall<'_>) -> Result<&dyn Registry> {
        unscripted()
    }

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

    async fn fetch_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        request: &BlobRequest,
    ) -> Result<FetchedBlob> {
        self.read_blob(cx, repository, digest, request.range).await.map(FetchedBlob::Here)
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
