//! The rows in which background jobs keep their state.

use bytes::Bytes;
use prost::Message;

/// The position of a job.
#[derive(Clone, PartialEq, Message)]
pub struct ProgressRow {
    /// The position of the current round; empty at its beginning. Only the metadata store can read
    /// it.
    #[prost(bytes = "bytes", tag = "1")]
    pub cursor: Bytes,
    /// The number of the step that the position belongs to.
    #[prost(uint32, tag = "2")]
    pub step: u32,
    /// The beginning of the current round.
    #[prost(uint64, tag = "3")]
    pub begun_unix_ms: u64,
    /// The end of the last complete round.
    #[prost(uint64, tag = "4")]
    pub ended_unix_ms: u64,
    /// The key of the last row that was handled after the position, in the order of keys; empty if
    /// there is none.
    #[prost(bytes = "bytes", tag = "5")]
    pub last: Bytes,
    /// How many bytes the current round reads in all, if the job reads content.
    #[prost(uint64, tag = "6")]
    pub bytes: u64,
}

/// The row for the scan of a manifest. It is apart from the findings, because
/// stores bill a write by the size of its row.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct ScanRow {
    /// The time until which a process may scan the manifest.
    #[prost(uint64, tag = "1")]
    pub claimed_until_unix_ms: u64,
}

/// The row for the retention of a repository. Rules are named by their number,
/// and zero stands for none.
#[derive(Clone, PartialEq, Message)]
pub struct RetentionRow {
    /// The rules of the last run that was not held.
    #[prost(fixed64, tag = "1")]
    pub passed: u64,
    /// Whether these may remove everything: a person has confirmed them, or their run was held for
    /// long enough.
    #[prost(bool, tag = "2")]
    pub is_confirmed: bool,
    /// Whether they keep untagged images.
    #[prost(bool, tag = "3")]
    pub keeps_untagged: bool,
    /// The rules whose run is held, and since when.
    #[prost(fixed64, tag = "4")]
    pub held: u64,
    #[prost(uint64, tag = "5")]
    pub held_since_unix_ms: u64,
    /// When a user restored tags that retention had removed.
    #[prost(uint64, tag = "6")]
    pub restored_unix_ms: u64,
    /// The last faulty rules that would have removed something through their fault.
    #[prost(fixed64, tag = "7")]
    pub faulty: u64,
    /// Whether a person has confirmed those removals.
    #[prost(bool, tag = "8")]
    pub is_fault_confirmed: bool,
}

/// The row for rules of retention.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct RulesRow {
    /// When a process first applied them.
    #[prost(uint64, tag = "1")]
    pub since_unix_ms: u64,
    /// Whether they have emptied a repository.
    #[prost(bool, tag = "2")]
    pub has_emptied: bool,
}

/// The row for what clients deleted from a repository, after the images are
/// gone: the oldest deletion first.
#[derive(Clone, PartialEq, Message)]
pub struct DeletionsRow {
    #[prost(fixed64, repeated, tag = "1")]
    pub ids: Vec<u64>,
}

/// The row that names the backups for which garbage collection waits.
#[derive(Clone, PartialEq, Message)]
pub struct HoldsRow {
    #[prost(message, repeated, tag = "1")]
    pub holds: Vec<HoldField>,
}

/// A backup in progress within a row.
#[derive(Clone, PartialEq, Message)]
pub struct HoldField {
    #[prost(bytes = "vec", tag = "1")]
    pub holder: Vec<u8>,
    /// The time at which the hold ends if it is not renewed.
    #[prost(uint64, tag = "2")]
    pub until_unix_ms: u64,
}

/// The row for the adoption of Distribution's storage.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct AdoptionRow {
    /// A random number that identifies these rows in the notes of the adoption.
    #[prost(fixed64, tag = "1")]
    pub lineage: u64,
    /// Whether pinned manifests stay, whatever the retention policies say.
    #[prost(bool, tag = "2")]
    pub holds_pinned: bool,
}

/// The row for a repository of a private upstream.
#[derive(Clone, PartialEq, Message)]
pub struct PrivateMarkRow {
    /// The host of the upstream.
    #[prost(string, tag = "1")]
    pub upstream: String,
}
