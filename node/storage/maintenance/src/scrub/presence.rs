//! Checks that the bytes of one blob or manifest exist, without reading them.

use zot_oci::{Digest, RepositoryName};
use zot_ports::{Result, metadata::RowKey};
use zot_storage::tables::{BlobTable, LinkTable, ManifestTable};

use super::{
    Scrubber,
    stored_content::{StoredContent, StoredContentLocation},
};

/// The state of a blob or manifest in a repository.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ContentPresence {
    /// The repository has it, and the store has bytes of the right size.
    Stored,
    /// The repository does not have it.
    Absent,
    /// The repository has it, but its bytes are missing or damaged.
    Lost,
}

impl Scrubber {
    /// Returns the state of a blob.
    pub async fn blob_presence(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<ContentPresence> {
        if !self.content.metadata.exists(LinkTable::key(name, digest)).await? {
            return Ok(ContentPresence::Absent);
        }
        match self.linked_content(name, digest).await? {
            Some(stored) => self.presence(&stored).await,
            None => Ok(ContentPresence::Lost),
        }
    }

    /// Returns the state of a manifest.
    pub async fn manifest_presence(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<ContentPresence> {
        match self.stored_content(ManifestTable::key(name, digest).raw).await? {
            Some(stored) => self.presence(&stored).await,
            None => Ok(ContentPresence::Absent),
        }
    }

    /// Points links and image layouts to the new bytes of a lost blob that was stored again.
    pub async fn settle_repaired(&self, name: &RepositoryName, digest: &Digest) -> Result<()> {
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
        match self.stored_content(LinkTable::key(name, digest).raw).await? {
            None => self.stored_content(BlobTable::key(digest).raw).await,
            own => Ok(own),
        }
    }

    pub(super) async fn stored_content(&self, key: RowKey) -> Result<Option<StoredContent>> {
        self.content
            .metadata
            .get(&key)
            .await?
            .map_or(Ok(None), |row| StoredContent::from_row(key, row))
    }

    async fn presence(&self, stored: &StoredContent) -> Result<ContentPresence> {
        let is_stored = match &stored.location {
            _ if stored.is_marked => false,
            StoredContentLocation::Row(_) => true,
            StoredContentLocation::Store(at) => {
                self.content.blobs.size(at).await? == Some(stored.size)
            }
        };
        Ok(if is_stored { ContentPresence::Stored } else { ContentPresence::Lost })
    }
}
