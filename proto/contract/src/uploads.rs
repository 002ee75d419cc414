//! The types of the role [`Uploads`](crate::Uploads).

use std::fmt;

use bytes::Bytes;
use futures::stream::BoxStream;

use crate::BoxError;

/// The progress of an upload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UploadStatus {
    /// The number of accepted bytes, which is also the offset of the next byte.
    pub offset: u64,
}

/// Bytes of an upload that arrive with one request.
pub struct UploadChunk {
    /// The offset of the first byte. The chunk is refused unless the upload has exactly this size.
    /// Without an offset, the chunk is appended.
    pub at: Option<u64>,
    /// The length that the client announced, if it did. This is only a hint: the stream may differ.
    pub length: Option<u64>,
    /// The bytes.
    pub stream: BoxStream<'static, Result<Bytes, BoxError>>,
}

impl UploadChunk {
    /// Creates a chunk from bytes in memory, to be appended.
    pub fn of(bytes: impl Into<Bytes>) -> Self {
        let bytes = bytes.into();
        let length = Some(bytes.len() as u64);
        Self {
            at: None,
            length,
            stream: Box::pin(futures::stream::iter((!bytes.is_empty()).then_some(Ok(bytes)))),
        }
    }

    /// Creates an empty chunk.
    pub fn empty() -> Self {
        Self::of(Bytes::new())
    }

    /// Sets the offset: the chunk is refused unless the upload has exactly `offset` bytes.
    pub fn at(self, offset: u64) -> Self {
        Self { at: Some(offset), ..self }
    }
}

impl fmt::Debug for UploadChunk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UploadChunk")
            .field("at", &self.at)
            .field("length", &self.length)
            .finish_non_exhaustive()
    }
}
