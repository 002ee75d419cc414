//! The messages of uploads.

use zot_contract::{CallContext, UploadChunk, UploadId, UploadStatus};
use zot_oci::RepositoryName;

use super::{MalformedMessage, parse, required};
use crate::v1::{self, append_upload_request, body_part::Part, finish_upload_request};

/// The header of a chunk: the caller, the upload, and the chunk's position in it.
pub struct ChunkHeader {
    /// The context of the call.
    pub cx: CallContext,
    /// The repository of the upload.
    pub repository: RepositoryName,
    /// The upload.
    pub upload: UploadId,
    /// See [`UploadChunk::at`].
    pub at: Option<u64>,
    /// See [`UploadChunk::length`].
    pub length: Option<u64>,
}

impl ChunkHeader {
    /// Returns the header of `chunk`.
    pub fn of(
        chunk: &UploadChunk,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
    ) -> v1::ChunkHeader {
        v1::ChunkHeader {
            context: Some(cx.into()),
            repository: repository.to_string(),
            upload: upload.to_string(),
            at: chunk.at,
            length: chunk.length,
        }
    }
}

impl TryFrom<v1::ChunkHeader> for ChunkHeader {
    type Error = MalformedMessage;

    fn try_from(wire: v1::ChunkHeader) -> Result<Self, MalformedMessage> {
        Ok(Self {
            cx: required("context", wire.context)?,
            repository: parse("repository", &wire.repository)?,
            upload: parse("upload", &wire.upload)?,
            at: wire.at,
            length: wire.length,
        })
    }
}

impl From<v1::AppendUploadRequest> for Option<Part> {
    fn from(message: v1::AppendUploadRequest) -> Self {
        match message.part? {
            append_upload_request::Part::Body(body) => body.part,
            append_upload_request::Part::Header(_) => None,
        }
    }
}

impl From<v1::FinishUploadRequest> for Option<Part> {
    fn from(message: v1::FinishUploadRequest) -> Self {
        match message.part? {
            finish_upload_request::Part::Body(body) => body.part,
            finish_upload_request::Part::Header(_) => None,
        }
    }
}

message_fields!(UploadStatus as UploadStatusResponse);

impl From<UploadStatus> for v1::UploadStatusResponse {
    fn from(status: UploadStatus) -> Self {
        Self { offset: status.offset }
    }
}

impl From<v1::UploadStatusResponse> for UploadStatus {
    fn from(wire: v1::UploadStatusResponse) -> Self {
        Self { offset: wire.offset }
    }
}
