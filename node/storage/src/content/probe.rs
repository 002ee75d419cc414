//! Checks that this process can read from a store.

use zot_oci::Digest;

use super::ContentStore;
use crate::{BlobKey, Result, metadata::RowKey};

impl ContentStore {
    /// Reads one row, and looks up one blob.
    pub async fn probe(&self) -> Result<()> {
        // No cache has this blob, so the request reaches the store.
        let absent = BlobKey::shared(&Digest::sha256(b"probe of a blob store")).into();
        tokio::try_join!(self.metadata.get(&RowKey::Schema), self.blobs.size(&absent)).map(drop)
    }
}
