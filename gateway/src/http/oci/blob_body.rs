//! The bodies of responses with the bytes of a blob.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use axum::body::Body;
use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use http_body::{Frame, SizeHint};
use zot_contract::{BlobBody, CallContext, DigestCheck, RegistryError};
use zot_oci::{ByteRange, Digest, RepositoryName};
use zot_runtime::fairness::{FairPermit, QueueFull, RequestFlow};

use crate::{
    guarded_bytes::guarded,
    http::{context::HandlerContext, error::HttpRefusal},
    transfers::{BlobDownload, BlobSource, SMALL_BYTES_MAX, unverified_frames},
};

/// A blob that a request may read.
#[derive(Clone, Copy)]
pub(crate) struct RequestedBlob<'a> {
    pub(crate) call: &'a HandlerContext<'a>,
    /// The context in which it is read.
    pub(crate) cx: &'a CallContext,
    pub(crate) repository: &'a RepositoryName,
    pub(crate) digest: &'a Digest,
}

/// A body of known length.
struct ExactBody<S> {
    frames: S,
    remaining: u64,
    permit: Option<FairPermit>,
}

impl<'a> RequestedBlob<'a> {
    pub(crate) fn new(
        call: &'a HandlerContext<'a>,
        repository: &'a RepositoryName,
        digest: &'a Digest,
    ) -> Self {
        Self { call, cx: call.cx, repository, digest }
    }

    /// Returns the body with all bytes. `check` is what [`DigestCheck::observe`] found when they
    /// were opened.
    pub(crate) fn full_body(
        self,
        opened: BlobBody,
        check: Option<Arc<DigestCheck>>,
    ) -> Result<Body, HttpRefusal> {
        match ByteRange::full(opened.size) {
            Some(all) => self.range_body(opened, all, check),
            None => Ok(Body::empty()),
        }
    }

    /// Returns the body with the range that was opened.
    pub(crate) fn range_body(
        self,
        opened: BlobBody,
        range: ByteRange,
        check: Option<Arc<DigestCheck>>,
    ) -> Result<Body, HttpRefusal> {
        let (length, outlet) = (range.length(), self.call.outlet.clone());
        if length <= SMALL_BYTES_MAX as u64 {
            let frames = BlobDownload::small(opened.stream, length, outlet);
            return Ok(Body::new(ExactBody { frames, remaining: length, permit: None }));
        }
        let source = self.source(check);
        if opened.is_unverified && length == opened.size {
            return self.body(unverified_frames(source, range, opened.stream, outlet), length);
        }
        self.body(BlobDownload::new(source, range, Some(opened.stream), outlet), length)
    }

    /// Returns the body with frames of `length` bytes, unless the tenant has too many in progress.
    pub(crate) fn body(
        self,
        frames: impl Stream<Item = Result<Bytes, RegistryError>> + Send + Unpin + 'static,
        length: u64,
    ) -> Result<Body, HttpRefusal> {
        let permit = self.call.transfers.responses.try_acquire_for(RequestFlow::current(), 1);
        let permit = permit.ok_or(QueueFull { resource: "blob_responses" })?;
        Ok(Body::new(ExactBody { frames, remaining: length, permit: Some(permit) }))
    }

    pub(crate) fn source(self, check: Option<Arc<DigestCheck>>) -> Arc<BlobSource> {
        Arc::new(BlobSource {
            limits: Arc::clone(self.call.transfers),
            flow: RequestFlow::current(),
            registry: Arc::clone(self.call.registry),
            cx: self.cx.clone(),
            claims: self.call.claims.cloned(),
            repository: self.repository.clone(),
            digest: *self.digest,
            check,
            outage_wait: self.call.options.outage_wait,
            allows_stale: self.cx.allows_stale.into(),
        })
    }
}

impl<S: Stream<Item = Result<Bytes, RegistryError>> + Unpin> http_body::Body for ExactBody<S> {
    type Data = Bytes;
    type Error = RegistryError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, RegistryError>>> {
        let Some(mut frame) = ready!(self.frames.poll_next_unpin(cx)?) else {
            return Poll::Ready(None);
        };
        self.remaining = self.remaining.saturating_sub(frame.len() as u64);
        // The last frame outlives the body.
        if self.remaining == 0
            && let Some(permit) = self.permit.take()
        {
            frame = guarded(frame, permit);
        }
        Poll::Ready(Some(Ok(Frame::data(frame))))
    }

    fn is_end_stream(&self) -> bool {
        self.remaining == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.remaining)
    }
}
