//! The port for upload sessions: the progress of each upload, stored apart from its bytes.

mod memory;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod suite;

use std::{fmt::Debug, time::SystemTime};

use bytes::Bytes;
use prost::Message;
use zot_contract::UploadId;
use zot_macros::boxed;

use crate::{Result, metadata::CommitOutcome};
pub use memory::MemorySessions;

/// A store of upload sessions.
///
/// # Contract
/// - When [`UploadSessionStore::save`] returns, the session survives the death of this process. It
///   need not survive a power cut: its hash state shows whether the uploaded bytes did.
/// - If several processes save from the same revision, one succeeds and the others conflict.
/// - A session is read as it was saved, or not at all. A failed read is an error, never an absent
///   session.
#[boxed]
pub trait UploadSessionStore: Debug + Send + Sync {
    /// Saves a session if the stored one has the revision `previous`, or, for `None`, if none is
    /// stored. Otherwise it conflicts. A session with an unchanged revision only gets a new time of
    /// its last save.
    async fn save(
        &self,
        upload: UploadId,
        session: &SessionRecord,
        previous: Option<u64>,
    ) -> Result<CommitOutcome>;

    /// Returns a saved session, if there is one.
    async fn load(&self, upload: UploadId) -> Result<Option<SessionRecord>>;

    /// Deletes a session, if there is one.
    async fn remove(&self, upload: UploadId) -> Result<()>;

    /// Lists all saved sessions, with the time of their last save.
    async fn list(&self) -> Result<Vec<(UploadId, SystemTime)>>;

    /// Whether other processes use the same sessions at the same time.
    fn shared(&self) -> bool {
        false
    }
}

/// The progress of an upload.
#[derive(Clone, PartialEq, Message)]
pub struct SessionRecord {
    /// The repository that it belongs to.
    #[prost(string, tag = "1")]
    pub repository: String,
    /// The name of the user who opened it; empty if anonymous.
    #[prost(string, tag = "2")]
    pub subject: String,
    /// The name of the digest algorithm.
    #[prost(string, tag = "3")]
    pub algorithm: String,
    /// The state of the hash over the bytes so far.
    #[prost(bytes = "vec", tag = "4")]
    pub hash_state: Vec<u8>,
    /// The number of bytes so far.
    #[prost(uint64, tag = "5")]
    pub offset: u64,
    /// The bytes themselves, while they are few. Otherwise they are staged in the blob store.
    #[prost(bytes = "bytes", tag = "6")]
    pub inline: Bytes,
    /// Whether the bytes are staged in the blob store.
    #[prost(bool, tag = "7")]
    pub staged: bool,
    /// A random number below 2^48, new after each change.
    #[prost(uint64, tag = "8")]
    pub revision: u64,
    /// The state from which the blob store can resume the upload.
    #[prost(bytes = "bytes", tag = "9")]
    pub stage_state: Bytes,
    /// When a process began to turn it into a blob, in milliseconds since the Unix epoch; 0 if none
    /// has.
    #[prost(uint64, tag = "10")]
    pub finishing_unix_ms: u64,
    /// Whether the upload has ended, so that the session is about to be deleted.
    #[prost(bool, tag = "11")]
    pub ended: bool,
    /// The id of the last operation that wrote to it; empty if that had none.
    #[prost(bytes = "bytes", tag = "12")]
    pub operation: Bytes,
    /// How many bytes there were before that operation.
    #[prost(uint64, tag = "13")]
    pub operation_from: u64,
    /// The announced length of the last body, if it should have contained the whole blob;
    /// otherwise 0.
    #[prost(uint64, tag = "14")]
    pub announced_size: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn memory_keeps_the_contract() {
        suite::sessions_suite(&MemorySessions::default()).await;
        suite::sessions_suite(&MemorySessions::shared()).await;
    }
}
