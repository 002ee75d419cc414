//! Sends chunks of uploads. A complete body ends with an end marker. Without it, the server
//! treats the body as truncated.

use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt as _, future, stream};
use parking_lot::Mutex;
use tonic::Response;
use zot_contract::{
    BoxError, CallContext, RegistryError, Result, UploadChunk, UploadId, UploadStatus,
};
use zot_oci::{Digest, RepositoryName};
use zot_proto::{
    convert::{ChunkHeader, causes},
    v1::{self, append_upload_request, body_part::Part, finish_upload_request},
};

use super::RemoteRegistry;
use crate::{
    PIECE_BYTES_MAX,
    flow::context_with_flow,
    status::{self, RpcResult},
};

impl RemoteRegistry {
    pub(crate) async fn send_chunk(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
        chunk: UploadChunk,
    ) -> Result<UploadStatus> {
        use append_upload_request::Part;
        let header = Part::Header(header(&chunk, cx, repository, upload));
        let (body, breakage) = body(chunk);
        let parts = stream::once(future::ready(header)).chain(body.map(Part::Body));
        let messages = parts.map(|part| v1::AppendUploadRequest { part: Some(part) });
        breakage
            .check_response(self.upload_streams().append_upload(messages).await)
            .map(Into::into)
            .map_err(|error| self.named(error))
    }

    pub(crate) async fn send_last_chunk(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
        chunk: UploadChunk,
        digest: &Digest,
    ) -> Result<()> {
        use finish_upload_request::Part;
        let header = header(&chunk, cx, repository, upload);
        let header =
            Part::Header(v1::FinishHeader { chunk: Some(header), digest: digest.to_string() });
        let (body, breakage) = body(chunk);
        let parts = stream::once(future::ready(header)).chain(body.map(Part::Body));
        let messages = parts.map(|part| v1::FinishUploadRequest { part: Some(part) });
        breakage
            .check_response(self.upload_streams().finish_upload(messages).await)
            .map(|v1::FinishUploadResponse {}| ())
            .map_err(|error| self.named(error))
    }
}

fn header(
    chunk: &UploadChunk,
    cx: &CallContext,
    repository: &RepositoryName,
    upload: UploadId,
) -> v1::ChunkHeader {
    v1::ChunkHeader {
        context: context_with_flow(cx),
        ..ChunkHeader::of(chunk, cx, repository, upload)
    }
}

/// Returns the body of a chunk as messages, and the error that may break it off.
fn body(chunk: UploadChunk) -> (impl Stream<Item = v1::BodyPart> + Send, SharedBodyError) {
    let breakage = SharedBodyError::default();
    let body = OutgoingChunk {
        stream: Some(chunk.stream),
        rest: Bytes::new(),
        breakage: breakage.clone(),
    };
    (
        stream::unfold(body, OutgoingChunk::next).map(|part| v1::BodyPart { part: Some(part) }),
        breakage,
    )
}

/// A body that is being sent.
struct OutgoingChunk {
    /// The bytes that have not arrived here yet. `None` once the end of the body was sent.
    stream: Option<stream::BoxStream<'static, std::result::Result<Bytes, BoxError>>>,
    /// The bytes that have arrived here and are still to be sent.
    rest: Bytes,
    breakage: SharedBodyError,
}

impl OutgoingChunk {
    async fn next(mut self) -> Option<(Part, Self)> {
        while self.rest.is_empty() {
            match self.stream.as_mut()?.next().await {
                Some(Ok(bytes)) => self.rest = bytes,
                Some(Err(error)) => return Some((self.breakage.keep(error), self.over())),
                None => return Some((Part::End(v1::BodyEnd {}), self.over())),
            }
        }
        let piece = self.rest.split_to(self.rest.len().min(PIECE_BYTES_MAX));
        Some((Part::Data(piece), self))
    }

    fn over(self) -> Self {
        Self { stream: None, ..self }
    }
}

/// The error that broke off a body. The other process gets its text; the caller gets the original
/// error back.
#[derive(Clone, Default)]
struct SharedBodyError(Arc<Mutex<Option<BoxError>>>);

impl SharedBodyError {
    fn keep(&self, error: BoxError) -> Part {
        let text = causes(&*error).join(": ");
        *self.0.lock() = Some(error);
        Part::Broken(text)
    }

    fn check_response<T>(&self, response: RpcResult<T>) -> Result<T> {
        let error = match response.map(Response::into_inner) {
            Ok(message) => return Ok(message),
            Err(refusal) => status::error(&refusal),
        };
        Err(match (error, self.0.lock().take()) {
            (RegistryError::BodyBroken(_), Some(original)) => RegistryError::BodyBroken(original),
            (error, _) => error,
        })
    }
}
