//! The row with the pull statistics of a tag or a manifest.

use prost::Message;

/// Row of [`PullsTable`](crate::tables::PullsTable).
#[derive(Clone, PartialEq, Message)]
pub struct PullsRow {
    #[prost(uint64, tag = "1")]
    pub count: u64,
    #[prost(uint64, tag = "2")]
    pub last_unix_ms: u64,
    /// The user of the last pull; empty if unknown.
    #[prost(string, tag = "3")]
    pub last_by: String,
    /// The last use that was no pull.
    #[prost(uint64, tag = "4")]
    pub used_unix_ms: u64,
    /// Uses up to this time do not keep a cached image without a tag.
    #[prost(uint64, tag = "5")]
    pub released_unix_ms: u64,
}
