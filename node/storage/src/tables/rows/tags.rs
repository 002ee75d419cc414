//! Rows about a tag or a manifest besides its own.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;

use super::DigestField;

/// The row for a deleted tag that cannot move.
#[derive(Clone, PartialEq, Message)]
pub struct TombstoneRow {
    #[prost(message, required, tag = "1")]
    pub digest: DigestField,
}

/// The row for a tag that differs at another site.
#[derive(Clone, PartialEq, Message)]
pub struct TagConflictRow {
    #[prost(string, tag = "1")]
    pub site: String,
    /// The row says nothing about a later value of the tag here.
    #[prost(message, optional, tag = "2")]
    pub here: Option<DigestField>,
    #[prost(message, optional, tag = "3")]
    pub there: Option<DigestField>,
    #[prost(uint64, tag = "4")]
    pub since_unix_ms: u64,
}

/// The row for a tag or an image.
#[derive(Clone, PartialEq, Message)]
pub struct CooldownRow {
    #[prost(uint64, tag = "1")]
    pub needed_until_unix_ms: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub record: Bytes,
}

/// The row for the last change of a tag or a manifest. Releases without
/// replication neither read nor change it.
#[derive(Clone, PartialEq, Message)]
pub struct StampRow {
    #[prost(message, optional, tag = "1")]
    pub digest: Option<DigestField>,
    #[prost(uint64, tag = "2")]
    pub time: u64,
    #[prost(bool, tag = "3")]
    pub is_estimated: bool,
    #[prost(string, tag = "4")]
    pub site: String,
    #[prost(btree_map = "string, uint64", tag = "5")]
    pub replaced: BTreeMap<String, u64>,
    #[prost(string, tag = "6")]
    pub user: String,
    #[prost(uint64, tag = "7")]
    pub made_unix_ms: u64,
    #[prost(message, optional, tag = "8")]
    pub subject: Option<DigestField>,
    /// The number of the change in the queues for sites and targets.
    #[prost(uint64, tag = "9")]
    pub queued_as: u64,
}
