//! Blobs of a repository. Each has a *link*, a row that also says where the bytes are.

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use zot_contract::{
    BlobBody, BlobInfo, BlobRequest, Blobs, CallContext, FetchedBlob, RegistryError, Result,
    UploadId,
};
use zot_macros::boxed;
use zot_oci::{ByteRange, Digest, RepositoryName};

use super::{
    Engine,
    operations::unended,
    uploads::{UploadBytes, detached},
};
use crate::{
    BlobAddress, BlobKey, ContentStore,
    attempts::ConflictRetries,
    blobs::{Opened, StagedBytes, in_memory},
    metadata::{
        CommitOutcome, RowKey, RowRange, Transaction,
        rows::{BlobRow, BytesLocation, LinkRow},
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
        self.content.in_rows_or_layout(repository, || self.look_up_blob(repository, digest)).await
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
        self.content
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
        let (engine, cx, repository, digest, from) =
            (self.clone(), cx.clone(), repository.clone(), *digest, from.cloned());
        detached(async move { engine.mount(&cx, &repository, &digest, from.as_ref()).await }).await
    }

    async fn delete_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<()> {
        let mut attempts = ConflictRetries::default();
        loop {
            let tried = self.try_unlink(cx, repository, digest).await;
            if self.is_made(cx, &mut attempts, tried).await? {
                break;
            }
        }
        self.content.wake();
        Ok(())
    }
}

impl Engine {
    async fn look_up_blob(&self, repository: &RepositoryName, digest: &Digest) -> Result<BlobInfo> {
        if let Some(link) = self.renewed_link(repository, digest).await? {
            return Ok(BlobInfo { size: link.size });
        }
        match self.renewed_manifest(repository, digest).await? {
            Some(manifest) => Ok(BlobInfo { size: manifest.size }),
            None => Err(self.blob_unknown(repository, digest).await?),
        }
    }

    async fn open_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        range: Option<ByteRange>,
    ) -> Result<BlobBody> {
        if let Some(link) = self.link(repository, digest).await? {
            return self.open_linked(repository, digest, &link, range).await;
        }
        match self.content.manifest_row(repository, digest).await? {
            Some((manifest, _)) => {
                let bytes = self.content.manifest_bytes(repository, digest, &manifest).await?;
                Ok(body(manifest.size, part(bytes, range)))
            }
            None => Err(self.blob_unknown(repository, digest).await?),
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
        match self.read_linked(repository, digest, link, range).await {
            Err(crate::Error::Damaged { .. })
                if self.was_collected(repository, digest).await.unwrap_or(false) =>
            {
                Err(self.blob_unknown(repository, digest).await?)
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
        let key = RowKey::Link(repository.clone(), *digest);
        let Some(link) = self.content.metadata.get(&key).await? else { return Ok(true) };
        Ok(link.read::<LinkRow>(&key)?.location() != BytesLocation::Own
            && self.content.metadata.get(&RowKey::Blob(*digest)).await?.is_none()
            && self.content.needs(repository, digest).await?.is_none())
    }

    async fn try_unlink(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<CommitOutcome> {
        let key = RowKey::Link(repository.clone(), *digest);
        let Some(row) = self.content.metadata.get(&key).await? else {
            return Err(self.blob_unknown(repository, digest).await?);
        };
        if let Some(manifest) = self.blocking_manifest(cx, repository, digest).await? {
            return Err(RegistryError::BlobReferenced {
                repository: repository.clone(),
                digest: *digest,
                manifest,
            });
        }
        // A concurrent push of a manifest that needs the blob writes the link, so this version no
        // longer exists.
        let mut transaction = Transaction::new();
        ContentStore::delete_link(&mut transaction, repository, digest, row.version);
        transaction.changes.extend(self.content.candidate(repository, digest));
        transaction.changes.extend(self.ending(cx));
        let outcome = self.content.metadata.commit(transaction).await?;
        if outcome == CommitOutcome::Committed {
            self.content.count_removed(repository, digest, &row.read(&key)?).await;
        }
        Ok(outcome)
    }

    /// Mounts a blob. Returns whether it could.
    async fn mount(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        from: Option<&RepositoryName>,
    ) -> Result<bool> {
        let mut attempts = ConflictRetries::default();
        loop {
            let tried = match self.try_mount(cx, repository, digest, from).await {
                Ok(Some(outcome)) => Ok(outcome),
                Ok(None) => return Ok(!self.withdraw(cx).await?),
                Err(error) => Err(error),
            };
            if self.is_made(cx, &mut attempts, tried).await? {
                return Ok(true);
            }
        }
    }

    /// Tries to mount a blob. Returns nothing if it cannot be mounted.
    async fn try_mount(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        from: Option<&RepositoryName>,
    ) -> Result<Option<CommitOutcome>> {
        if self.renewed_link(repository, digest).await?.is_some() {
            // An earlier attempt may still be about to write the link.
            return Ok(Some(self.end_if_again(cx).await?));
        }
        match from {
            Some(from) => self.mount_from(cx, repository, digest, from).await,
            None => self.mount_shared(cx, repository, digest).await,
        }
    }

    async fn mount_from(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        from: &RepositoryName,
    ) -> Result<Option<CommitOutcome>> {
        let Some(source) = self.link(from, digest).await?.filter(|source| !source.damaged) else {
            return Ok(None);
        };
        self.content.admit_blob(repository, Some(digest), source.size).await?;
        if !self.content.dedupe || source.location() == BytesLocation::Own {
            self.copy_blob(cx, repository, digest, from, &source).await?;
            return Ok(Some(CommitOutcome::Committed));
        }
        Ok(self.link_to(cx, repository, digest, source).await?)
    }

    async fn mount_shared(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<CommitOutcome>> {
        // Without dedupe, bytes can only be found through the repository that has them.
        let shared = if self.content.dedupe { self.shared_blob(digest).await?.0 } else { None };
        let Some(BlobRow { size, location, place, .. }) = shared else {
            return Ok(None);
        };
        self.content.admit_blob(repository, Some(digest), size).await?;
        Ok(self
            .link_to(
                cx,
                repository,
                digest,
                LinkRow { size, location, place, ..Default::default() },
            )
            .await?)
    }

    /// Links a repository to a shared blob. Returns nothing if the blob was removed meanwhile.
    async fn link_to(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        link: LinkRow,
    ) -> crate::Result<Option<CommitOutcome>> {
        self.content.find_layout(repository).await?;
        let link = LinkRow { touched_unix_ms: self.content.wall.unix_ms(), ..link };
        let expected = self.content.expected_link(repository, digest).await?;
        let mut transaction = Transaction::new();
        self.add_link(&mut transaction, repository, digest, &link, expected);
        transaction.changes.extend(self.ending(cx).as_ref().map(unended));
        if self.content.metadata.commit(transaction).await? == CommitOutcome::Conflict {
            return Ok(Some(CommitOutcome::Conflict));
        }
        self.content.count_added(repository, digest, &link, expected).await;
        if !self.stays(digest).await? {
            self.drop_lost_link(repository, digest).await?;
            return Ok(None);
        }
        self.end_if_again(cx).await.map(Some)
    }

    pub(super) async fn read_linked(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        link: &LinkRow,
        range: Option<ByteRange>,
    ) -> crate::Result<Opened> {
        if link.damaged {
            return Err(crate::Error::damaged(
                format!("blob {digest}"),
                "scrub found that the stored content is corrupt; push the blob again",
            ));
        }
        let Some(at) = link.address(repository, digest) else {
            return Ok(part(self.inline_blob(digest).await?, range));
        };
        let Some(range) = range.or_else(|| ByteRange::full(link.size)) else {
            return Ok(stream::empty().boxed());
        };
        match self.content.blobs.read(&at, link.size, range).await {
            Err(error @ crate::Error::Damaged { .. }) => match self.repaired(digest, &at).await? {
                Some(at) => self.content.blobs.read(&at, link.size, range).await,
                None => Err(error),
            },
            read => read,
        }
    }

    /// Returns the new address of a shared blob that was pushed again, if it differs from the
    /// address in a link.
    async fn repaired(
        &self,
        digest: &Digest,
        lost: &BlobAddress,
    ) -> crate::Result<Option<BlobAddress>> {
        let key = RowKey::Blob(*digest);
        if lost.key != BlobKey::shared(digest) {
            return Ok(None);
        }
        let Some(row) = self.content.metadata.get(&key).await? else { return Ok(None) };
        let blob: BlobRow = row.read(&key)?;
        Ok(blob.address(digest).filter(|at| at != lost && !blob.damaged))
    }

    pub(crate) async fn inline_blob(&self, digest: &Digest) -> crate::Result<Bytes> {
        let key = RowKey::Blob(*digest);
        let row = self.content.metadata.get(&key).await?;
        let row = row.ok_or_else(|| {
            crate::Error::damaged(
                format!("blob {digest}"),
                "a repository links to it but it is not there",
            )
        })?;
        Ok(row.read::<BlobRow>(&key)?.inline)
    }

    /// Copies a blob's bytes for the repository, if repositories do not share them.
    async fn copy_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        from: &RepositoryName,
        source: &LinkRow,
    ) -> crate::Result<()> {
        let mut staged = self.content.blobs.stage(UploadId::random()).await?;
        if let Err(error) = self.stage_copy(staged.as_mut(), digest, from, source).await {
            staged.discard().await?;
            return Err(error);
        }
        let mut bytes = UploadBytes::Staged(staged);
        let published = self.publish_blob(cx, repository, digest, source.size, &mut bytes).await;
        if let UploadBytes::Staged(mut superfluous) = bytes {
            superfluous.discard().await?;
        }
        published
    }

    async fn stage_copy(
        &self,
        staged: &mut dyn StagedBytes,
        digest: &Digest,
        from: &RepositoryName,
        source: &LinkRow,
    ) -> crate::Result<()> {
        let mut pieces = in_memory(self.read_linked(from, digest, source, None).await?);
        while let Some(piece) = pieces.next().await {
            staged.write(vec![piece?]).await?;
        }
        Ok(())
    }

    /// The error for a missing blob: the repository may be missing too.
    async fn blob_unknown(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> crate::Result<RegistryError> {
        let repository = repository.clone();
        Ok(if self.repository_exists(&repository).await? {
            RegistryError::BlobUnknown { repository, digest: *digest }
        } else {
            RegistryError::NameUnknown { repository }
        })
    }

    /// Whether the repository has any content.
    pub(super) async fn repository_exists(
        &self,
        repository: &RepositoryName,
    ) -> crate::Result<bool> {
        if self.content.metadata.get(&RowKey::Repository(repository.clone())).await?.is_some() {
            return Ok(true);
        }
        let links =
            self.content.metadata.scan(&RowRange::Links(repository.clone(), None), 1).await?;
        Ok(!links.is_empty())
    }
}

pub(super) fn body(size: u64, opened: Opened) -> BlobBody {
    BlobBody { size, stream: opened.map_err(Into::into).boxed() }
}

/// A range of bytes that are in memory.
fn part(bytes: Bytes, range: Option<ByteRange>) -> Opened {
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
