//! Uploads that were evicted from the memory of this process and resume from their saved sessions.

use std::collections::VecDeque;

use zot_contract::UploadId;

/// The most uploads with only a saved session. Each takes up to 17 KiB for the session, and its
/// staged bytes.
pub(super) const UPLOADS_LEFT_MAX: usize = 65_536;

/// An upload, and the revision of its session when it left the memory. If a client has continued
/// it, the session has another revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LeftUpload {
    pub(crate) id: UploadId,
    pub(crate) revision: u64,
}

/// The uploads that left the memory, oldest first.
#[derive(Debug)]
pub(super) struct LeftUploads {
    left: VecDeque<LeftUpload>,
    left_max: usize,
}

impl LeftUploads {
    /// Creates a list with a limited length.
    pub(super) fn limited(left_max: usize) -> Self {
        Self { left: VecDeque::new(), left_max }
    }

    /// Adds an upload. Returns the oldest one if it exceeds the limit.
    pub(super) fn add(&mut self, upload: LeftUpload) -> Option<LeftUpload> {
        self.left.push_back(upload);
        if self.left.len() > self.left_max { self.left.pop_front() } else { None }
    }
}
