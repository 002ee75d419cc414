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
}
