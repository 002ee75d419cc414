//! Computes repository sizes.

use std::collections::BTreeMap;

use zot_macros::boxed;
use zot_oci::RepositoryName;

use crate::{
    ContentStore, Result,
    metadata::{RowKey, RowKind, rows::LinkRow},
};

impl ContentStore {
    /// Returns the bytes of each repository's blobs; nothing for a remote store, which bills every
    /// row that is read.
    ///
    /// It reads a row for each blob of each repository.
    #[boxed]
    pub async fn repository_sizes(&self) -> Result<Option<BTreeMap<RepositoryName, u64>>> {
        if !self.has_local_metadata() {
            return Ok(None);
        }
        let (mut sizes, mut after) = (BTreeMap::<RepositoryName, u64>::new(), None);
        loop {
            let (rows, next) = self.metadata.walk(RowKind::Links, after.as_ref()).await?;
            for (key, row) in rows {
                let size = row.read::<LinkRow>(&key)?.size;
                if let RowKey::Link(name, _) = key {
                    *sizes.entry(name).or_default() += size;
                }
            }
            after = next;
            if after.is_none() {
                return Ok(Some(sizes));
            }
        }
    }
}
