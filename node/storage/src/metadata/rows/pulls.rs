//! The row with the pull statistics of a tag or a manifest.

use prost::Message;

/// Row of [`RowKey::Pulls`](crate::metadata::RowKey::Pulls).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PullsRow {
    #[prost(uint64, tag = "1")]
    pub(crate) count: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) last_unix_ms: u64,
    /// The user of the last pull; empty if unknown.
    #[prost(string, tag = "3")]
    pub(crate) last_by: String,
    /// The last use that was no pull.
    #[prost(uint64, tag = "4")]
    pub(crate) used_unix_ms: u64,
    /// Uses up to this time do not keep a cached image without a tag.
    #[prost(uint64, tag = "5")]
    pub(crate) released_unix_ms: u64,
}
