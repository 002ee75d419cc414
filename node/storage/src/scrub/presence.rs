//! Checks that the bytes of one blob or manifest exist, without reading them.

use zot_oci::{Digest, RepositoryName};

use super::stored_content::{StoredContent, StoredContentLocation};
use crate::{ContentStore, Result, metadata::RowKey};

/// The state of a blob or manifest in a repository.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ContentPresence {
    /// The repository has it, and the store has bytes of the right size.
    Stored,
    /// The repository does not have it.
    Absent,
    /// The repository has it, but its bytes are missing or damaged.
    Lost,
}

impl ContentStore {
    pub(crate) async fn blob_presence(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<ContentPresence> {
        if self.metadata.get(&RowKey::Link(name.clone(), *digest)).await?.is_none() {
            return Ok(ContentPresence::Absent);
        }
        match self.linked_content(name, digest).await? {
            Some(stored) => self.presence(&stored).await,
            None => Ok(ContentPresence::Lost),
        }
    }

    pub(crate) async fn manifest_presence(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<ContentPresence> {
        match self.stored_content(RowKey::Manifest(name.clone(), *digest)).await? {
            Some(stored) => self.presence(&stored).await,
            None => Ok(ContentPresence::Absent),
        }
    }

    /// Points links and image layouts to the new bytes of a lost blob that was stored again.
    pub(crate) async fn settle_repaired(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<()> {
        match self.linked_content(name, digest).await? {
            Some(stored) => self.settle_links(&stored).await,
            None => Ok(()),
        }
    }

    /// Returns the repository's own copy of a blob, or else the shared one.
    async fn linked_content(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<StoredContent>> {
        match self.stored_content(RowKey::Link(name.clone(), *digest)).await? {
            None => self.stored_content(RowKey::Blob(*digest)).await,
            own => Ok(own),
        }
    }

    async fn stored_content(&self, key: RowKey) -> Result<Option<StoredContent>> {
        self.metadata.get(&key).await?.map_or(Ok(None), |row| StoredContent::of(key, row))
    }

    async fn presence(&self, stored: &StoredContent) -> Result<ContentPresence> {
        let is_stored = match &stored.place {
            _ if stored.is_marked => false,
            StoredContentLocation::Row(_) => true,
            StoredContentLocation::Store(at) => self.blobs.size(at).await? == Some(stored.size),
        };
        Ok(if is_stored { ContentPresence::Stored } else { ContentPresence::Lost })
    }
}
