//! The row that an [adoption](crate::adoption) leaves for garbage collection.

use prost::Message;
use zot_oci::RepositoryName;

use super::ContentStore;
use crate::{
    Result,
    metadata::{RowKey, repository_names},
};

/// Row of [`RowKey::Progress`] for the adoption of Distribution's storage.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct AdoptionRow {
    /// A random number that identifies these rows in the notes of the adoption.
    #[prost(fixed64, tag = "1")]
    pub(crate) lineage: u64,
    /// Whether pinned manifests stay, whatever the retention policies say.
    #[prost(bool, tag = "2")]
    pub(crate) holds_pinned: bool,
}

impl AdoptionRow {
    pub(crate) fn key() -> RowKey {
        RowKey::Progress("distribution".to_owned())
    }
}

impl ContentStore {
    /// Whether the operator has yet to release the adopted images.
    pub(crate) async fn holds_pinned(&self) -> Result<bool> {
        let key = AdoptionRow::key();
        let row = self.metadata.get(&key).await?;
        Ok(row
            .map(|row| row.read::<AdoptionRow>(&key))
            .transpose()?
            .is_some_and(|it| it.holds_pinned))
    }

    /// Returns the names of all repositories in the rows.
    pub(crate) async fn all_repository_names(&self) -> Result<Vec<RepositoryName>> {
        repository_names(self.metadata.as_ref()).await
    }
}
