//! The bytes that belong to a row.

use bytes::Bytes;
use zot_oci::Digest;
use zot_ports::{
    BlobAddress, Result,
    metadata::{Row, RowChange, RowCondition, RowKey, RowValue, RowWrite},
};
use zot_storage::tables::rows::{BlobRow, BytesLocation, LinkRow, ManifestRow};

/// Bytes that one row holds or refers to.
#[derive(Debug, Clone)]
pub(super) struct StoredContent {
    pub(super) key: RowKey,
    row: Row,
    pub(super) digest: Digest,
    pub(super) size: u64,
    pub(super) location: StoredContentLocation,
    /// Whether the row says that the bytes are damaged.
    pub(super) is_marked: bool,
}

/// The location of bytes.
#[derive(Debug, Clone)]
pub(super) enum StoredContentLocation {
    /// In the row itself.
    Row(Bytes),
    /// In the blob store.
    Store(BlobAddress),
}

impl StoredContent {
    /// The bytes of a row; nothing if it has none, or if they belong to the row of a shared blob.
    pub(super) fn from_row(key: RowKey, row: Row) -> Result<Option<Self>> {
        let (digest, size, at, inline, is_marked) = match &key {
            RowKey::Blob(digest) => {
                let blob: BlobRow = row.read(&key)?;
                (*digest, blob.size, blob.address(digest), blob.inline, blob.damaged)
            }
            RowKey::Link(name, digest) => {
                let link: LinkRow = row.read(&key)?;
                if link.location() != BytesLocation::Own {
                    return Ok(None);
                }
                (*digest, link.size, link.address(name, digest), Bytes::new(), link.damaged)
            }
            RowKey::Manifest(name, digest) => {
                let manifest: ManifestRow = row.read(&key)?;
                (
                    *digest,
                    manifest.size,
                    manifest.address(name, digest),
                    manifest.inline,
                    manifest.damaged,
                )
            }
            _ => return Ok(None),
        };
        Ok(Some(Self {
            key,
            row,
            digest,
            size,
            location: at.map_or(StoredContentLocation::Row(inline), StoredContentLocation::Store),
            is_marked,
        }))
    }

    /// The change that marks the row or removes its mark, unless the row has changed.
    pub(super) fn marked(&self, damaged: bool) -> Result<RowChange> {
        self.with(damaged, None)
    }

    /// The change after which the row refers to good bytes at a place, unless the row has
    /// changed.
    pub(super) fn moved(&self, place: String) -> Result<RowChange> {
        self.with(false, Some(place))
    }

    fn with(&self, damaged: bool, place: Option<String>) -> Result<RowChange> {
        let value = match &self.key {
            RowKey::Blob(_) => {
                let blob: BlobRow = self.row.read(&self.key)?;
                BlobRow { damaged, place: place.unwrap_or(blob.place), ..blob }.to_row()
            }
            RowKey::Link(..) => {
                let link: LinkRow = self.row.read(&self.key)?;
                LinkRow { damaged, place: place.unwrap_or(link.place), ..link }.to_row()
            }
            _ => {
                let manifest: ManifestRow = self.row.read(&self.key)?;
                ManifestRow { damaged, place: place.unwrap_or(manifest.place), ..manifest }.to_row()
            }
        };
        let expect = RowCondition::Version(self.row.version);
        Ok(RowChange { key: self.key.clone(), expect, write: RowWrite::Put(value) })
    }
}
