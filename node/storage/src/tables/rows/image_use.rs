//! The rows of images in use. `zot-image-use` explains them.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;

use super::digest::DigestField;

/// Row of [`ImageUseTable`](crate::tables::ImageUseTable).
#[derive(Clone, PartialEq, Message)]
pub struct ImageUseRow {
    #[prost(message, repeated, tag = "1")]
    pub images: Vec<ImageUseField>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub workloads: Vec<Bytes>,
}

/// An image in an [`ImageUseRow`].
#[derive(Clone, PartialEq, Message)]
pub struct ImageUseField {
    #[prost(string, optional, tag = "1")]
    pub tag: Option<String>,
    #[prost(message, optional, tag = "2")]
    pub digest: Option<DigestField>,
    /// Positions in the row's workloads.
    #[prost(uint32, repeated, tag = "3")]
    pub named: Vec<u32>,
    /// The number of other workloads.
    #[prost(uint32, tag = "4")]
    pub unnamed: u32,
    #[prost(uint64, optional, tag = "5")]
    pub ended_unix_ms: Option<u64>,
}

/// Row of [`PendingRemovalTable`](crate::tables::PendingRemovalTable).
#[derive(Clone, PartialEq, Message)]
pub struct PendingRemovalRow {
    /// The row counts only for this version of the tag or manifest.
    #[prost(uint64, tag = "1")]
    pub image_version: u64,
    /// The epoch of each site, by its ID, after the image had become a candidate.
    #[prost(btree_map = "fixed64, uint64", tag = "2")]
    pub epochs: BTreeMap<u64, u64>,
    /// Present if a full cache has evicted the image: whether it was in use then.
    #[prost(bool, optional, tag = "3")]
    pub evicted_in_use: Option<bool>,
}

/// Row of [`UseEpochTable`](crate::tables::UseEpochTable).
#[derive(Clone, Copy, PartialEq, Message)]
pub struct UseEpochRow {
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
}
