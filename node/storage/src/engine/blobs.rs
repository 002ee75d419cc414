//! Blobs of a repository. Each has a *link*, a row that also says where the bytes are.

use futures::{StreamExt, TryStreamExt};
use zot_contract::{
    BlobBody, BlobInfo, BlobRequest, Blobs, CallContext, FetchedBlob, RegistryError, Result,
};
use zot_macros::boxed;
use zot_oci::{ByteRange, Digest, RepositoryName};
use zot_ports::blobs::Opened;

use super::Engine;
use crate::{
    content::bytes_in_range,
    tables::{
        BlobTable, LinkTable,
        rows::{BytesLocation, LinkRow},
    },
};

#[boxed]
impl Blobs for Engine {
    async fn stat_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<BlobInfo> {
        if let Some(cached) = self.cached(cx, repository) {
            return cached.stat_blob(cx, repository, digest).await;
        }
        self.layouts.in_rows_or_layout(repository, || self.look_up_blob(repository, digest)).await
    }

    async fn read_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        range: Option<ByteRange>,
    ) -> Result<BlobBody> {
        if let Some(cached) = self.cached(cx, repository) {
            match cached.read_blob(cx, repository, digest, range).await {
                // Lost bytes may have been stored again, at a place that the cached link does not name.
                Err(RegistryError::Internal(_)) => {}
                read => return read,
            }
        }
        self.layouts
            .in_rows_or_layout(repository, || self.open_blob(repository, digest, range))
            .await
    }

    async fn fetch_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        request: &BlobRequest,
    ) -> Result<FetchedBlob> {
        if let Some(cached) = self.cached(cx, repository) {
            match cached.fetch_blob(cx, repository, digest, request).await {
                Err(RegistryError::Internal(_)) => {}
                fetched => return fetched,
            }
        }
        self.fetch(cx, repository, digest, request).await
    }

    async fn mount_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        from: Option<&RepositoryName>,
    ) -> Result<bool> {
        let writer = self.blob_writer();
        let (cx, repository, digest, from) =
            (cx.clone(), repository.clone(), *digest, from.cloned());
        self.change_limit
            .run(async move { writer.mount(&cx, &repository, &digest, from.as_ref()).await })
            .await
    }

    async fn delete_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<()> {
        let writer = self.blob_writer();
        let references = self.reference_check();
        writer
            .operations
            .complete(cx, || writer.try_unlink(cx, repository, digest, &references))
            .await?;
        self.layouts.wake();
        Ok(())
    }
}

impl Engine {
    async fn look_up_blob(&self, repository: &RepositoryName, digest: &Digest) -> Result<BlobInfo> {
        if let Some(link) = self.content.renewed_link(repository, digest).await? {
            return Ok(BlobInfo { size: link.size });
        }
        match self.content.renewed_manifest(repository, digest).await? {
            Some(manifest) => Ok(BlobInfo { size: manifest.size }),
            None => Err(self.content.blob_unknown(repository, digest).await?),
        }
    }

    async fn open_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        range: Option<ByteRange>,
    ) -> Result<BlobBody> {
        if let Some(link) = self.content.link(repository, digest).await? {
            return self.open_linked(repository, digest, &link, range).await;
        }
        match self.content.manifest_row(repository, digest).await? {
            Some(manifest) => {
                let bytes = self.content.manifest_bytes(repository, digest, &manifest).await?;
                Ok(body(manifest.size, bytes_in_range(bytes, range)))
            }
            None => Err(self.content.blob_unknown(repository, digest).await?),
        }
    }

    /// Opens a linked blob for a client. If garbage collection removed it meanwhile, the repository
    /// does not have it.
    pub(super) async fn open_linked(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        link: &LinkRow,
        range: Option<ByteRange>,
    ) -> Result<BlobBody> {
        match self.content.read_linked(repository, digest, link, range).await {
            Err(crate::Error::Damaged { .. })
                if self.was_collected(repository, digest).await.unwrap_or(false) =>
            {
                Err(self.content.blob_unknown(repository, digest).await?)
            }
            opened => Ok(body(link.size, opened?)),
        }
    }

    /// Whether garbage collection removed a blob. The repository may already have a new link to it,
    /// from a push that has yet to store it again.
    async fn was_collected(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> crate::Result<bool> {
        let Some(link) = self.content.metadata.value(LinkTable::key(repository, digest)).await?
        else {
            return Ok(true);
        };
        Ok(link.location() != BytesLocation::Own
            && !self.content.metadata.exists(BlobTable::key(digest)).await?
            && self.content.needs(repository, digest).await?.is_none())
    }
}

pub(super) fn body(size: u64, opened: Opened) -> BlobBody {
    BlobBody::of_pieces(size, opened.map_err(Into::into).boxed())
}
