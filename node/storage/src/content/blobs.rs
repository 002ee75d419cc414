//! Reads the bytes of the blobs that a repository has links to.

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use zot_contract::{DESCRIBED_BYTES_MAX, RegistryError};
use zot_oci::{ByteRange, Digest, RepositoryName};
use zot_ports::{
    BlobAddress, BlobKey,
    blobs::{Opened, in_memory},
};

use super::ContentStore;
use crate::{
    Error, Result,
    tables::{
        BlobTable, LinkTable,
        rows::{BytesLocation, LinkRow},
    },
};

impl ContentStore {
    pub(crate) async fn read_linked(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        link: &LinkRow,
        range: Option<ByteRange>,
    ) -> Result<Opened> {
        if link.damaged {
            return Err(Error::damaged(
                format!("blob {digest}"),
                "scrub found that the stored content is corrupt; push the blob again",
            ));
        }
        let Some(at) = link.address(repository, digest) else {
            return Ok(bytes_in_range(self.inline_blob(digest).await?, range));
        };
        let Some(range) = range.or_else(|| ByteRange::full(link.size)) else {
            return Ok(stream::empty().boxed());
        };
        match self.blobs.read(&at, link.size, range).await {
            Err(error @ Error::Damaged { .. }) => match self.repaired(digest, &at).await? {
                Some(at) => self.blobs.read(&at, link.size, range).await,
                None => Err(error),
            },
            read => read,
        }
    }

    /// Returns the new address of a shared blob that was pushed again, if it differs from the
    /// address in a link.
    async fn repaired(&self, digest: &Digest, lost: &BlobAddress) -> Result<Option<BlobAddress>> {
        if lost.key != BlobKey::shared(digest) {
            return Ok(None);
        }
        let Some(blob) = self.metadata.value(BlobTable::key(digest)).await? else {
            return Ok(None);
        };
        Ok(blob.address(digest).filter(|at| at != lost && !blob.damaged))
    }

    /// Reads a shared blob that is stored in its row.
    pub async fn inline_blob(&self, digest: &Digest) -> Result<Bytes> {
        let row = self.metadata.value(BlobTable::key(digest)).await?;
        let row = row.ok_or_else(|| {
            Error::damaged(format!("blob {digest}"), "a repository links to it but it is not there")
        })?;
        Ok(row.inline)
    }

    /// The error for a missing blob: the repository may be missing too.
    pub(crate) async fn blob_unknown(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<RegistryError> {
        let repository = repository.clone();
        Ok(if self.repository_exists(&repository).await? {
            RegistryError::BlobUnknown { repository, digest: *digest }
        } else {
            RegistryError::NameUnknown { repository }
        })
    }

    /// Returns the bytes of a blob; none if the repository does not have it, or if it is large.
    pub(crate) async fn small_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Bytes> {
        let (link_key, blob_key) = (LinkTable::key(repository, digest), BlobTable::key(digest));
        let rows = self.metadata.read_set(vec![link_key.raw.clone(), blob_key.raw.clone()]).await?;
        let link = rows.get(link_key)?;
        let Some(link) =
            link.filter(|link| link.size <= DESCRIBED_BYTES_MAX as u64 && !link.damaged)
        else {
            return Ok(Bytes::new());
        };
        if link.location() == BytesLocation::Inline {
            return Ok(rows.get(blob_key)?.map(|blob| blob.value.inline).unwrap_or_default());
        }
        let mut bytes = Vec::with_capacity(link.size as usize);
        let mut pieces = in_memory(self.read_linked(repository, digest, &link, None).await?);
        while let Some(piece) = pieces.try_next().await? {
            bytes.extend_from_slice(&piece);
        }
        Ok(bytes.into())
    }
}

/// A range of bytes that are in memory.
pub fn bytes_in_range(bytes: Bytes, range: Option<ByteRange>) -> Opened {
    let part = match range {
        Some(range) => {
            let end = bytes
                .len()
                .min(usize::try_from(range.last()).unwrap_or(usize::MAX).saturating_add(1));
            bytes.slice(end.min(range.first() as usize)..end)
        }
        None => bytes,
    };
    stream::iter((!part.is_empty()).then_some(Ok(part.into()))).boxed()
}
