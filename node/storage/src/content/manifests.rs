//! The rows of manifests and tags, and the bytes of manifests.

use bytes::Bytes;
use zot_contract::{PAST_TAGS_MAX, RegistryError};
use zot_macros::boxed;
use zot_oci::{Digest, Manifest, ManifestReference, RepositoryName, Tag};
use zot_ports::{blobs::read_to_bytes, metadata::TableRow};

use super::ContentStore;
use crate::{
    Error, Result,
    tables::{DeletedManifestTable, ManifestTable, TagHistoryTable, TagTable, rows::ManifestRow},
};

/// Tags read at a time.
const TAGS_AT_A_TIME: usize = 1000;

impl ContentStore {
    /// Returns the row of a manifest.
    pub async fn manifest_row(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<ManifestRow>> {
        self.metadata.value(ManifestTable::key(repository, digest)).await
    }

    /// Returns the row that a manifest had when a client deleted it.
    pub async fn deleted_manifest(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<ManifestRow>> {
        Ok(self
            .metadata
            .value(DeletedManifestTable::key(repository, digest))
            .await?
            .map(|row| row.manifest))
    }

    /// Returns the row of a manifest that the repository has, or that a client can still restore.
    pub(crate) async fn restorable_manifest(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<ManifestRow>> {
        match self.manifest_row(repository, digest).await? {
            None => self.deleted_manifest(repository, digest).await,
            row => Ok(row),
        }
    }

    /// Returns the bytes of such a manifest; nothing if it was removed or is damaged.
    #[boxed]
    pub async fn restorable_bytes(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<Bytes>> {
        let Some(row) = self.restorable_manifest(repository, digest).await? else {
            return Ok(None);
        };
        match self.manifest_bytes(repository, digest, &row).await {
            Err(Error::Damaged { .. }) => Ok(None),
            bytes => bytes.map(Some),
        }
    }

    /// Reads the bytes of a manifest.
    pub async fn manifest_bytes(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        row: &ManifestRow,
    ) -> Result<Bytes> {
        if row.damaged {
            let reason = "scrub found that the stored content is corrupt; push the manifest again";
            return Err(Error::damaged(format!("manifest {digest}"), reason));
        }
        match row.address(repository, digest) {
            Some(at) => read_to_bytes(self.blobs.as_ref(), &at, row.size).await,
            None => Ok(row.inline.clone()),
        }
    }

    /// Reads and parses a manifest.
    pub async fn parsed_manifest(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        row: &ManifestRow,
    ) -> Result<Manifest> {
        let bytes = self.manifest_bytes(repository, digest, row).await?;
        let media_type = row.info(*digest)?.media_type;
        Manifest::parse_served(&media_type, &bytes)
            .map_err(|error| Error::damaged(format!("manifest {digest}"), error))
    }

    /// The manifest that a tag points to.
    pub async fn tagged_digest(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
    ) -> Result<Option<Digest>> {
        self.metadata
            .value(TagTable::key(repository, tag))
            .await?
            .map(|row| row.target())
            .transpose()
    }

    /// Returns all tags of a repository with their manifests.
    pub async fn tags(&self, repository: &RepositoryName) -> Result<Vec<(Tag, Digest)>> {
        let mut tags = Vec::new();
        let mut rows = self.metadata.rows(TagTable::in_repository(repository), TAGS_AT_A_TIME);
        while let Some(((_, tag), row)) = rows.next().await? {
            tags.push((tag, row.target()?));
        }
        Ok(tags)
    }

    /// Returns the history of a tag, the oldest entry first.
    pub async fn tag_history(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
    ) -> Result<Vec<TableRow<TagHistoryTable>>> {
        let mut history = Vec::new();
        let mut rows = self
            .metadata
            .rows(TagHistoryTable::after(repository, Some((tag.clone(), 0))), PAST_TAGS_MAX);
        while let Some((_, row)) = rows.next().await?.filter(|((_, found, _), _)| found == tag) {
            history.push(row);
        }
        Ok(history)
    }

    /// The error for a missing manifest: the repository may be missing too.
    pub(crate) async fn manifest_unknown(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<RegistryError> {
        let repository = repository.clone();
        Ok(if self.repository_exists(&repository).await? {
            RegistryError::ManifestUnknown { repository, reference: reference.clone() }
        } else {
            RegistryError::NameUnknown { repository }
        })
    }
}
