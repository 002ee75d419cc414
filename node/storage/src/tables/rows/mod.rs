//! The values of rows: protobuf messages, so that a release can read the rows of the previous and
//! of the next one.

#![expect(missing_docs, reason = "a field has a comment only if its name does not say it")]

mod arrival;
mod digest;
mod event;
mod image_use;
mod lease;
mod progress;
mod pulls;
mod referrer;
mod tags;
mod user;

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use zot_contract::ManifestInfo;
use zot_oci::{Digest, MediaType, RepositoryName};
use zot_ports::{BlobAddress, BlobKey, layouts::IndexStamp};

use crate::{Error, Result};

pub use self::{
    arrival::*, digest::*, event::*, image_use::*, lease::*, progress::*, pulls::*, referrer::*,
    tags::*, user::*,
};

/// Row of [`SchemaTable`](crate::tables::SchemaTable).
#[derive(Clone, PartialEq, Message)]
pub struct SchemaRow {
    #[prost(uint32, tag = "1")]
    pub version: u32,
    /// The process that fills the store from image layouts; empty once the store is complete.
    #[prost(string, tag = "2")]
    pub filler: String,
    /// Whether the rows that version 2 added are complete: holders of shared blobs, and references
    /// to all blobs that manifests name. Until then, no blob is removed.
    #[prost(bool, tag = "3")]
    pub is_indexed: bool,
    /// The time from which on all pulls are counted.
    #[prost(uint64, tag = "4")]
    pub pulls_since_unix_ms: u64,
    /// The time from which on it is known when tags were pushed. The image layouts of which a store
    /// is rebuilt do not say it.
    #[prost(uint64, tag = "5")]
    pub tags_since_unix_ms: u64,
    /// The version that the content needs, if only read leases need `version`; otherwise zero.
    #[prost(uint32, tag = "6")]
    pub version_without_leases: u32,
    /// The newest format of the release that created the store. Zero for earlier releases, which
    /// also drop it from this row, and after a downgrade.
    #[prost(uint32, tag = "7")]
    pub creator_format: u32,
}

/// Row of [`RepositoryTable`](crate::tables::RepositoryTable).
#[derive(Clone, PartialEq, Message)]
pub struct RepositoryRow {
    #[prost(uint64, tag = "1")]
    pub created_unix_ms: u64,
    /// The `index.json` that the rows and the image layout last agreed on.
    #[prost(message, optional, tag = "2")]
    pub index: Option<AgreedIndex>,
}

/// An `index.json` whose content is in the rows. If the file on the disk is another one, another
/// tool wrote it.
#[derive(Clone, PartialEq, Message)]
pub struct AgreedIndex {
    /// The seal that this registry wrote into the file; empty if another tool wrote the file.
    #[prost(string, tag = "1")]
    pub seal: String,
    /// The file's size in bytes and its modification time; zeros if the store of layouts does not
    /// provide them.
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
    #[prost(uint64, tag = "3")]
    pub modified_unix_ns: u64,
    /// The time in the file's annotation `dev.zotregistry.layout.as-of`; zero if it has none.
    /// Releases that do not know it drop it from this row.
    #[prost(uint64, tag = "4")]
    pub as_of_unix_ms: u64,
}

impl RepositoryRow {
    /// The time of the last index that the rows know; zero if it has none.
    pub fn as_of_unix_ms(&self) -> u64 {
        self.index.as_ref().map_or(0, |index| index.as_of_unix_ms)
    }
}

impl AgreedIndex {
    pub fn new(seal: String, stamp: Option<IndexStamp>) -> Self {
        let (bytes, modified_unix_ns) =
            stamp.map_or((0, 0), |stamp| (stamp.bytes, stamp.modified_unix_ns));
        Self { seal, bytes, modified_unix_ns, as_of_unix_ms: 0 }
    }

    pub fn stamp(&self) -> Option<IndexStamp> {
        let Self { bytes, modified_unix_ns, .. } = *self;
        (modified_unix_ns > 0).then_some(IndexStamp { bytes, modified_unix_ns })
    }
}

/// Row of [`TagTable`](crate::tables::TagTable).
#[derive(Clone, PartialEq, Message)]
pub struct TagRow {
    #[prost(message, required, tag = "1")]
    pub digest: DigestField,
    #[prost(uint64, tag = "2")]
    pub pushed_unix_ms: u64,
    /// The user who pushed it; empty if unknown.
    #[prost(string, tag = "3")]
    pub pushed_by: String,
    #[prost(enumeration = "ImageOrigin", tag = "4")]
    pub provenance: i32,
    /// Absent if it was pushed here.
    #[prost(message, optional, tag = "5")]
    pub arrival: Option<ImageArrival>,
}

/// The origin of a tag or a manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum ImageOrigin {
    /// An older release wrote the row, or it was rebuilt from an image layout.
    Unknown = 0,
    /// A client pushed it.
    Pushed = 1,
    /// It was copied from an upstream.
    Copied = 2,
}

/// Row of [`ManifestTable`](crate::tables::ManifestTable).
#[derive(Clone, PartialEq, Message)]
pub struct ManifestRow {
    #[prost(string, tag = "1")]
    pub media_type: String,
    #[prost(uint64, tag = "2")]
    pub size: u64,
    #[prost(uint64, tag = "3")]
    pub pushed_unix_ms: u64,
    #[prost(string, tag = "4")]
    pub pushed_by: String,
    #[prost(message, optional, tag = "5")]
    pub subject: Option<DigestField>,
    #[prost(enumeration = "BytesLocation", tag = "6")]
    pub location: i32,
    /// The manifest's bytes, if `location` is inline.
    #[prost(bytes = "bytes", tag = "7")]
    pub inline: Bytes,
    /// The place that the blob store chose for the bytes; empty if they are stored under their key.
    #[prost(string, tag = "8")]
    pub place: String,
    /// The last time that a client learned that the repository has the manifest, as far as that
    /// keeps it from being removed.
    #[prost(uint64, tag = "9")]
    pub touched_unix_ms: u64,
    /// Whether the stored bytes were found damaged. The next push of the manifest stores them
    /// again.
    #[prost(bool, tag = "10")]
    pub damaged: bool,
    #[prost(enumeration = "ImageOrigin", tag = "11")]
    pub provenance: i32,
    /// Absent if it was pushed here.
    #[prost(message, optional, tag = "12")]
    pub arrival: Option<ImageArrival>,
    /// Whether garbage collection keeps the manifest without a tag, because it was imported so.
    #[prost(bool, tag = "13")]
    pub is_pinned: bool,
}

/// Row of [`LinkTable`](crate::tables::LinkTable).
#[derive(Clone, PartialEq, Message)]
pub struct LinkRow {
    #[prost(uint64, tag = "1")]
    pub size: u64,
    #[prost(enumeration = "BytesLocation", tag = "2")]
    pub location: i32,
    /// The last time that the repository received the blob or a manifest that needs it.
    #[prost(uint64, tag = "3")]
    pub touched_unix_ms: u64,
    /// The place that the blob store chose for the bytes; empty if they are stored under their key.
    #[prost(string, tag = "4")]
    pub place: String,
    /// Whether the stored bytes were found damaged. If repositories share them, the blob's row says
    /// whether they were stored again since.
    #[prost(bool, tag = "5")]
    pub damaged: bool,
}

/// Row of [`BlobTable`](crate::tables::BlobTable).
#[derive(Clone, PartialEq, Message)]
pub struct BlobRow {
    #[prost(uint64, tag = "1")]
    pub size: u64,
    #[prost(enumeration = "BytesLocation", tag = "2")]
    pub location: i32,
    /// The blob's bytes, if `location` is inline.
    #[prost(bytes = "bytes", tag = "3")]
    pub inline: Bytes,
    /// The place that the blob store chose for the bytes; empty if they are stored under their key.
    #[prost(string, tag = "4")]
    pub place: String,
    /// Whether garbage collection is about to remove the blob. A push that needs it writes the row
    /// again.
    #[prost(bool, tag = "5")]
    pub leaving: bool,
    /// Whether the stored bytes were found damaged. The next push of the blob stores them again.
    #[prost(bool, tag = "6")]
    pub damaged: bool,
}

/// Row of [`DamagedBlobTable`](crate::tables::DamagedBlobTable).
#[derive(Clone, PartialEq, Message)]
pub struct DamagedRow {
    #[prost(uint64, tag = "1")]
    pub found_unix_ms: u64,
    /// Whether the links to the blob were checked a second time by scrub.
    #[prost(bool, tag = "2")]
    pub is_settled: bool,
}

/// Row of [`DeletedManifestTable`](crate::tables::DeletedManifestTable).
#[derive(Clone, PartialEq, Message)]
pub struct DeletedRow {
    /// The manifest's row as it was.
    #[prost(message, required, tag = "1")]
    pub manifest: ManifestRow,
    #[prost(uint64, tag = "2")]
    pub deleted_unix_ms: u64,
    /// The user who deleted it; empty if unknown.
    #[prost(string, tag = "3")]
    pub deleted_by: String,
}

/// Row of [`TagHistoryTable`](crate::tables::TagHistoryTable).
#[derive(Clone, PartialEq, Message)]
pub struct PastTagRow {
    /// The tag's row as it was.
    #[prost(message, required, tag = "1")]
    pub tag: TagRow,
    /// The user who replaced or deleted the tag; empty if unknown.
    #[prost(string, tag = "2")]
    pub replaced_by: String,
    /// Whether the tag was deleted, instead of pointed to another manifest.
    #[prost(bool, tag = "3")]
    pub was_deleted: bool,
    /// Set on a removal by retention when a later entry of the tag leaves the history.
    #[prost(bool, tag = "4")]
    pub is_superseded: bool,
}

/// Row of [`FindingsTable`](crate::tables::FindingsTable).
#[derive(Clone, PartialEq, Message)]
pub struct FindingsRow {
    /// The version of the scanner's database.
    #[prost(string, tag = "1")]
    pub database: String,
    /// The findings without their texts.
    #[prost(bytes = "bytes", tag = "2")]
    pub brief: Bytes,
    /// The findings; empty before the first scan has ended.
    #[prost(bytes = "bytes", tag = "3")]
    pub full: Bytes,
    /// The time until which a process of an earlier release may scan the manifest. Others use
    /// [`ScanRow`].
    #[prost(uint64, tag = "4")]
    pub claimed_until_unix_ms: u64,
    /// The time from which a scan that failed may be repeated; zero if the findings hold for this
    /// version of the database.
    #[prost(uint64, tag = "5")]
    pub again_unix_ms: u64,
}

/// Row of [`UsageTable`](crate::tables::UsageTable). Both sums only grow, so that a recount can tell how much was changed
/// meanwhile.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct UsageRow {
    /// The bytes that were added since the row exists.
    #[prost(uint64, tag = "1")]
    pub added: u64,
    /// The bytes that were removed since then.
    #[prost(uint64, tag = "2")]
    pub removed: u64,
    /// When everything was counted last; zero if it never was.
    #[prost(uint64, tag = "3")]
    pub counted_unix_ms: u64,
}

/// Row of [`CondemnedTable`](crate::tables::CondemnedTable).
#[derive(Clone, PartialEq, Message)]
pub struct CondemnedRow {
    #[prost(uint64, tag = "1")]
    pub since_unix_ms: u64,
    /// Whether the bytes at the place are removed.
    #[prost(bool, tag = "2")]
    pub removed: bool,
}

/// Row of [`OperationTable`](crate::tables::OperationTable).
#[derive(Clone, PartialEq, Message)]
pub struct OperationRow {
    #[prost(uint64, tag = "1")]
    pub ended_unix_ms: u64,
    /// Whether the change was refused. It changed nothing then.
    #[prost(bool, tag = "2")]
    pub refused: bool,
}

/// Row of [`IdentityTable`](crate::tables::IdentityTable): see `StoreIdentity` in `zot-store-guard`.
#[derive(Clone, PartialEq, Message)]
pub struct IdentityRow {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(btree_map = "string, string", tag = "2")]
    pub places: BTreeMap<String, String>,
}

/// The location of bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum BytesLocation {
    /// In the blob store, shared by all repositories.
    Shared = 0,
    /// In a metadata row: the manifest's, or the shared blob's.
    Inline = 1,
    /// In the blob store, for this repository only.
    Own = 2,
}

impl BytesLocation {
    /// Returns the address of the bytes if they are in the blob store.
    fn address(
        self,
        repository: &RepositoryName,
        digest: &Digest,
        place: &str,
    ) -> Option<BlobAddress> {
        let key = match self {
            Self::Inline => return None,
            Self::Shared => BlobKey::shared(digest),
            Self::Own => BlobKey::own(repository, digest),
        };
        Some(BlobAddress { key, place: place.to_owned() })
    }
}

impl LinkRow {
    /// Returns the address of the blob's bytes, or `None` if they are in its row.
    pub fn address(&self, repository: &RepositoryName, digest: &Digest) -> Option<BlobAddress> {
        self.location().address(repository, digest, &self.place)
    }
}

impl BlobRow {
    /// Returns the address of the shared blob's bytes, or `None` if they are in this row.
    pub fn address(&self, digest: &Digest) -> Option<BlobAddress> {
        (self.location() != BytesLocation::Inline)
            .then(|| BlobAddress { key: BlobKey::shared(digest), place: self.place.clone() })
    }
}

impl ManifestRow {
    /// Returns the address of the manifest's bytes, or `None` if they are in this row.
    pub fn address(&self, repository: &RepositoryName, digest: &Digest) -> Option<BlobAddress> {
        self.location().address(repository, digest, &self.place)
    }

    /// Returns what the row says about the manifest `digest`.
    pub fn info(&self, digest: Digest) -> Result<ManifestInfo> {
        let media_type: MediaType = self
            .media_type
            .parse()
            .map_err(|error| Error::damaged(format!("row of manifest {digest}"), error))?;
        Ok(ManifestInfo {
            digest,
            media_type,
            size: self.size,
            modified_unix_ms: Some(self.pushed_unix_ms).filter(|time| *time > 0),
            is_pushed: self.provenance() == ImageOrigin::Pushed,
            listed_by: None,
            warning: None,
        })
    }
}

#[cfg(test)]
mod tests;
