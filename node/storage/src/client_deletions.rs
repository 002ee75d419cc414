//! Records what clients deleted, so that sync does not restore it from an upstream that copied it
//! from here.
//!
//! The history of tags and the rows of deleted manifests know it until garbage collection removes
//! the images. From then on, a row of the repository has eight bytes for each deletion.

use zot_macros::boxed;
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};

use super::ContentStore;
use crate::{
    Result,
    tables::{
        DeletionsTable,
        rows::{DeletionsRow, ImageOrigin, ManifestRow, PastTagRow},
    },
};

/// The most deletions of a repository that are remembered after the images are gone: 256 KiB.
/// DynamoDB takes rows of up to 400 KB.
const REMEMBERED_MAX: usize = 32 << 10;

/// The user in the history of a tag that a policy removed.
pub const RETENTION: &str = "storage.retention";

/// A deletion by a client: of a tag, with the manifest that it pointed to, or of a manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeletionId(u64);

impl DeletionId {
    fn new(reference: &ManifestReference, digest: &Digest) -> Self {
        let named = Digest::sha256(format!("{reference}@{digest}").as_bytes());
        Self(named.value().first_chunk().map_or(0, |first| u64::from_be_bytes(*first)))
    }

    /// Returns the deletion that a row in the history of a tag is about, if a client had pushed the
    /// tag and a client deleted it. What retention removed may come back.
    pub fn of_past_tag(tag: &Tag, past: &PastTagRow) -> Result<Option<Self>> {
        let is_deletion = past.was_deleted
            && past.replaced_by != RETENTION
            && past.tag.provenance() == ImageOrigin::Pushed;
        let id = |digest| Self::new(&tag.clone().into(), &digest);
        is_deletion.then(|| past.tag.target().map(id)).transpose()
    }

    /// Returns the deletion of a manifest by its row, if a client had pushed it.
    pub fn of_manifest(digest: &Digest, deleted: &ManifestRow) -> Option<Self> {
        (deleted.provenance() == ImageOrigin::Pushed).then(|| Self::new(&(*digest).into(), digest))
    }
}

/// What clients deleted from a store.
#[derive(Debug, Clone)]
pub struct ClientDeletions {
    pub(crate) content: ContentStore,
}

impl ClientDeletions {
    /// Whether a client pushed a manifest here, and a client deleted it, or the tag that pointed to
    /// it. What exists again does not count as deleted.
    #[boxed]
    pub async fn was_deleted(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
        digest: &Digest,
    ) -> Result<bool> {
        let wanted = DeletionId::new(reference, digest);
        let is_known = match reference {
            ManifestReference::Tag(tag) => {
                if self.content.tagged_digest(repository, tag).await?.is_some() {
                    return Ok(false);
                }
                let mut is_in_history = false;
                for past in self.content.tag_history(repository, tag).await? {
                    is_in_history |= DeletionId::of_past_tag(tag, &past)? == Some(wanted);
                }
                is_in_history
            }
            ManifestReference::Digest(digest) => {
                if self.content.manifest_row(repository, digest).await?.is_some() {
                    return Ok(false);
                }
                let deleted = self.content.deleted_manifest(repository, digest).await?;
                deleted.is_some_and(|row| DeletionId::of_manifest(digest, &row).is_some())
            }
        };
        Ok(is_known
            || self
                .content
                .metadata
                .value(DeletionsTable::key(repository))
                .await?
                .is_some_and(|row| row.ids.contains(&wanted.0)))
    }

    /// Remembers deletions whose images are gone, and whose rows are about to be removed.
    pub async fn remember_deletions(
        &self,
        repository: &RepositoryName,
        deletions: &[DeletionId],
    ) -> Result<()> {
        if deletions.is_empty() {
            return Ok(());
        }
        let add = |row: Option<DeletionsRow>| {
            let mut ids = row.unwrap_or_default().ids;
            ids.retain(|id| !deletions.contains(&DeletionId(*id)));
            ids.extend(deletions.iter().map(|deletion| deletion.0));
            ids.drain(..ids.len().saturating_sub(REMEMBERED_MAX));
            Some(DeletionsRow { ids })
        };
        self.content.metadata.update(DeletionsTable::key(repository), add).await
    }
}
