//! The rows of manifests and tags, and the bytes of manifests.

use bytes::Bytes;
use prost::Message;
use zot_contract::CallContext;
use zot_oci::{Digest, Manifest, RepositoryName, Tag};

use super::{ContentStore, TagDeletion};
use crate::{
    Error, Result,
    blobs::read_to_bytes,
    metadata::{
        Row, RowChange, RowCondition, RowKey, RowWrite, Transaction,
        rows::{DeletedRow, ManifestRow, PastTagRow, TagRow},
    },
    replication::OwnChange,
};

impl ContentStore {
    pub(crate) async fn manifest_row(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<(ManifestRow, u64)>> {
        let key = RowKey::Manifest(repository.clone(), *digest);
        let Some(row) = self.metadata.get(&key).await? else {
            return Ok(None);
        };
        Ok(Some((row.read(&key)?, row.version)))
    }

    /// Returns the deletion of a tag in the version of `row`; nothing if the tag is immutable.
    pub(crate) async fn untagging(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        tag: &Tag,
        row: &Row,
    ) -> Result<Option<Transaction>> {
        let key = RowKey::Tag(repository.clone(), tag.clone());
        let tagged: TagRow = row.read(&key)?;
        let digest = Digest::try_from(&tagged.digest)?;
        let TagDeletion::Allowed(tombstone) =
            self.decide_tag_deletion(repository, tag, &digest).await?
        else {
            return Ok(None);
        };
        let mut transaction = Transaction::new();
        transaction.delete(key, RowCondition::Version(row.version));
        transaction.changes.extend(tombstone);
        transaction.put(
            RowKey::Unprojected(repository.clone(), digest),
            RowCondition::Anything,
            Bytes::new(),
        );
        transaction.changes.push(self.past_tag(cx, repository, tag, tagged, true));
        transaction.changes.extend(self.candidate(repository, &digest));
        transaction
            .changes
            .extend(self.image_deleted(cx, repository, tag.as_str(), &digest).await?);
        let (reference, deletion) = ([tag.clone().into()], OwnChange::Deletion(cx, None));
        transaction.changes.extend(self.stamps(repository, &reference, deletion).await?.concat());
        Ok(Some(transaction))
    }

    pub(crate) async fn deleted_manifest(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<ManifestRow>> {
        let key = RowKey::Deleted(repository.clone(), *digest);
        let Some(row) = self.metadata.get(&key).await? else { return Ok(None) };
        Ok(Some(row.read::<DeletedRow>(&key)?.manifest))
    }

    /// The row that remembers a value of a tag which is being replaced or deleted.
    pub(crate) fn past_tag(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        tag: &Tag,
        row: TagRow,
        was_deleted: bool,
    ) -> RowChange {
        let past = PastTagRow { tag: row, replaced_by: cx.subject.name().to_owned(), was_deleted };
        let key = RowKey::PastTag(repository.clone(), tag.clone(), self.wall.unix_ms());
        RowChange {
            key,
            expect: RowCondition::Anything,
            write: RowWrite::Put(past.encode_to_vec().into()),
        }
    }

    pub(crate) async fn manifest_bytes(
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
    pub(crate) async fn parsed_manifest(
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
    pub(crate) async fn tagged_digest(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
    ) -> Result<Option<Digest>> {
        let key = RowKey::Tag(repository.clone(), tag.clone());
        let Some(row) = self.metadata.get(&key).await? else { return Ok(None) };
        Digest::try_from(&row.read::<TagRow>(&key)?.digest).map(Some)
    }
}
