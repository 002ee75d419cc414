//! The bytes of an upload, until they become a blob.

use bytes::BytesMut;
use zot_ports::{BlobKey, blobs::StagedBytes};

use crate::tables::rows::BlobRow;

/// The bytes of an upload, by where they are.
#[derive(Debug)]
pub(super) enum UploadBytes {
    Inline(BytesMut),
    Staged(Box<dyn StagedBytes>),
    /// The bytes are a blob under this key, but its rows could not be committed yet. If the client
    /// sends bytes again, they are only hashed: they make the same blob, or none.
    Placed {
        key: BlobKey,
        row: BlobRow,
        /// The staged bytes from which the blob was made, if another process may have to resume
        /// them until the rows are committed.
        staged: Option<Box<dyn StagedBytes>>,
    },
    /// The upload can no longer use its bytes.
    Lost,
}

impl UploadBytes {
    /// Removes what the store has besides the blob, once rows refer to the blob.
    pub(super) fn finish(&mut self) {
        if let Self::Placed { staged: Some(staged), .. } = self {
            staged.finish();
        }
    }
}
