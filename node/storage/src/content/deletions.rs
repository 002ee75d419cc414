//! Records what clients deleted, so that sync does not restore it from an upstream that copied it
//! from here.
//!
//! The history of tags and the rows of deleted manifests know it until garbage collection removes
//! the images. From then on, a row of the repository has eight bytes for each deletion.

use prost::Message;
use zot_contract::PAST_TAGS_MAX;
use zot_macros::boxed;
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};

use super::ContentStore;
use crate::{
    RETENTION, Result,
    attempts::ConflictRetries,
    metadata::{
        CommitOutcome, RowCondition, RowKey, RowRange, Transaction,
        rows::{DeletionsRow, ImageOrigin, ManifestRow, PastTagRow},
    },
};

/// The most deletions of a repository that are remembered after the images are gone: 256 KiB.
/// DynamoDB takes rows of up to 400 KB.
const REMEMBERED_MAX: usize = 32 << 10;

/// A deletion by a client: of a tag, with the manifest that it pointed to, or of a manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DeletionId(u64);

impl DeletionId {
    fn new(reference: &ManifestReference, digest: &Digest) -> Self {
        let named = Digest::sha256(format!("{reference}@{digest}").as_bytes());
        Self(named.value().first_chunk().map_or(0, |first| u64::from_be_bytes(*first)))
    }

    /// Returns the deletion that a row in the history of a tag is about, if a client had pushed the
    /// tag and a client deleted it. What retention removed may come back.
    pub(crate) fn of_past_tag(tag: &Tag, past: &PastTagRow) -> Result<Option<Self>> {
        let is_deletion = past.was_deleted
            && past.replaced_by != RETENTION
            && past.tag.provenance() == ImageOrigin::Pushed;
        let id = |digest| Self::new(&tag.clone().into(), &digest);
        is_deletion.then(|| Digest::try_from(&past.tag.digest).map(id)).transpose()
    }

    /// Returns the deletion of a manifest by its row, if a client had pushed it.
    pub(crate) fn of_manifest(digest: &Digest, deleted: &ManifestRow) -> Option<Self> {
        (deleted.provenance() == ImageOrigin::Pushed).then(|| Self::new(&(*digest).into(), digest))
    }
}

impl ContentStore {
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
                if self.tagged_digest(repository, tag).await?.is_some() {
                    return Ok(false);
                }
                self.was_tag_deleted(repository, tag, wanted).await?
            }
            ManifestReference::Digest(digest) => {
                if self.manifest_row(repository, digest).await?.is_some() {
                    return Ok(false);
                }
                let deleted = self.deleted_manifest(repository, digest).await?;
                deleted.is_some_and(|row| DeletionId::of_manifest(digest, &row).is_some())
            }
        };
        Ok(is_known || self.deletions(repository).await?.0.ids.contains(&wanted.0))
    }

    /// Whether the history of a tag has a deletion.
    async fn was_tag_deleted(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
        wanted: DeletionId,
    ) -> Result<bool> {
        let range = RowRange::PastTags(repository.clone(), Some((tag.clone(), 0)));
        let mut rows = self.metadata.scan_all(range, PAST_TAGS_MAX);
        while let Some((key, row)) = rows.next().await? {
            if !matches!(&key, RowKey::PastTag(_, found, _) if found == tag) {
                break;
            }
            if DeletionId::of_past_tag(tag, &row.read(&key)?)? == Some(wanted) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Remembers deletions whose images are gone, and whose rows are about to be removed.
    pub(crate) async fn remember_deletions(
        &self,
        repository: &RepositoryName,
        deletions: &[DeletionId],
    ) -> Result<()> {
        if deletions.is_empty() {
            return Ok(());
        }
        let mut attempts = ConflictRetries::default();
        loop {
            let (DeletionsRow { mut ids }, version) = self.deletions(repository).await?;
            ids.retain(|id| !deletions.contains(&DeletionId(*id)));
            ids.extend(deletions.iter().map(|deletion| deletion.0));
            ids.drain(..ids.len().saturating_sub(REMEMBERED_MAX));
            let mut transaction = Transaction::new();
            transaction.put(
                deletions_key(repository),
                version.map_or(RowCondition::Absent, RowCondition::Version),
                DeletionsRow { ids }.encode_to_vec(),
            );
            if self.metadata.commit(transaction).await? == CommitOutcome::Committed {
                return Ok(());
            }
            attempts.again().await?;
        }
    }

    async fn deletions(&self, repository: &RepositoryName) -> Result<(DeletionsRow, Option<u64>)> {
        let key = deletions_key(repository);
        let Some(row) = self.metadata.get(&key).await? else { return Ok(Default::default()) };
        Ok((row.read(&key)?, Some(row.version)))
    }
}

fn deletions_key(repository: &RepositoryName) -> RowKey {
    RowKey::Progress(format!("deletions/{repository}"))
}
