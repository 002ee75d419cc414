//! Adds and deletes the links of repositories to blobs. `content/links.rs` says how that goes with garbage
//! collection at the same time.

use std::sync::Arc;

use futures::StreamExt;
use zot_contract::{CallContext, RegistryError, Result, UploadId};
use zot_oci::{Digest, RepositoryName};
use zot_ports::{
    blobs::{StagedBytes, in_memory},
    metadata::{CommitOutcome, RowChange, RowCondition, RowWrite, Transaction, retry_for_value},
};

use super::{referenced::ReferenceCheck, upload_bytes::UploadBytes};
use crate::{
    changes::ChangeOrigin,
    content::{ContentStore, unlink},
    image_layouts::ImageLayouts,
    operations::{OperationRecords, unended},
    quota::{CacheSize, Quotas},
    tables::{
        BlobTable, HolderTable, LinkTable,
        rows::{BlobRow, BytesLocation, LinkRow},
    },
};

/// Links repositories to blobs, and counts that against their quotas.
#[derive(Debug, Clone)]
pub(crate) struct BlobWriter {
    pub(crate) content: ContentStore,
    pub(crate) layouts: Arc<ImageLayouts>,
    pub(crate) quotas: Arc<Quotas>,
    pub(crate) cache_size: Arc<CacheSize>,
    pub(crate) operations: OperationRecords,
}

impl BlobWriter {
    pub(super) async fn try_unlink(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        references: &ReferenceCheck,
    ) -> Result<CommitOutcome> {
        let Some(row) = self.content.metadata.read(LinkTable::key(repository, digest)).await?
        else {
            return Err(self.content.blob_unknown(repository, digest).await?);
        };
        if let Some(manifest) =
            references.blocking_manifest(ChangeOrigin::of_deletion(cx), repository, digest).await?
        {
            return Err(RegistryError::BlobReferenced {
                repository: repository.clone(),
                digest: *digest,
                manifest,
            });
        }
        // A concurrent push of a manifest that needs the blob writes the link, so this version no
        // longer exists.
        let mut transaction = Transaction::of(unlink(repository, digest, row.version));
        transaction.changes.extend(self.content.candidate(repository, digest));
        transaction.changes.extend(self.operations.ending(cx));
        let outcome = self.content.metadata.commit(transaction).await?;
        if outcome == CommitOutcome::Committed {
            self.quotas.count_removed(repository, digest, &row).await;
        }
        Ok(outcome)
    }

    /// Mounts a blob. Returns whether it could.
    pub(super) async fn mount(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        from: Option<&RepositoryName>,
    ) -> Result<bool> {
        retry_for_value(|| async {
            let tried = match self.try_mount(cx, repository, digest, from).await {
                Ok(Some(outcome)) => Ok(outcome),
                Ok(None) => return Ok(Some(!self.operations.withdraw(cx).await?)),
                Err(error) => Err(error),
            };
            Ok(self.operations.is_made(cx, tried).await?.then_some(true))
        })
        .await
    }

    /// Tries to mount a blob. Returns nothing if it cannot be mounted.
    async fn try_mount(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        from: Option<&RepositoryName>,
    ) -> Result<Option<CommitOutcome>> {
        if self.content.renewed_link(repository, digest).await?.is_some() {
            // An earlier attempt may still be about to write the link.
            return Ok(Some(self.operations.end_if_again(cx).await?));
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
        let Some(source) = self.content.link(from, digest).await?.filter(|source| !source.damaged)
        else {
            return Ok(None);
        };
        self.quotas.admit_blob(repository, Some(digest), source.size).await?;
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
        self.quotas.admit_blob(repository, Some(digest), size).await?;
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
        self.layouts.find_layout(repository).await?;
        let link = LinkRow { touched_unix_ms: self.content.wall.unix_ms(), ..link };
        let expected = self.quotas.expected_link(repository, digest).await?;
        let mut transaction = Transaction::new();
        self.add_link(&mut transaction, repository, digest, &link, expected);
        transaction.changes.extend(self.operations.ending(cx).as_ref().map(unended));
        if self.content.metadata.commit(transaction).await? == CommitOutcome::Conflict {
            return Ok(Some(CommitOutcome::Conflict));
        }
        self.quotas.count_added(repository, digest, &link, expected).await;
        if !self.content.stays(digest).await? {
            self.drop_lost_link(repository, digest).await?;
            return Ok(None);
        }
        self.operations.end_if_again(cx).await.map(Some)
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
        let mut pieces = in_memory(self.content.read_linked(from, digest, source, None).await?);
        while let Some(piece) = pieces.next().await {
            staged.write(vec![piece?]).await?;
        }
        Ok(())
    }

    /// Adds the rows of a link to a transaction.
    pub(super) fn add_link(
        &self,
        transaction: &mut Transaction,
        repository: &RepositoryName,
        digest: &Digest,
        link: &LinkRow,
        expected: RowCondition,
    ) {
        transaction.adds_content = true;
        transaction.push(LinkTable::key(repository, digest).put_if(expected, link));
        if link.location() != BytesLocation::Own {
            transaction.push(HolderTable::key(digest, repository).put(&()));
        }
        // No manifest needs it yet.
        transaction.changes.extend(self.content.candidate_since(
            link.touched_unix_ms,
            repository,
            digest,
        ));
    }

    /// Deletes the note that [`Self::add_link`] wrote, in the transaction of a manifest that needs
    /// the blob: garbage collection need not examine what is pushed. In a remote store, whose
    /// transactions have a limit and a price, it does so later.
    pub(super) fn no_candidate(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        link: &LinkRow,
    ) -> Option<RowChange> {
        let noted = self
            .content
            .candidate_since(link.touched_unix_ms, repository, digest)
            .filter(|_| self.content.has_local_metadata());
        noted.map(|change| RowChange { write: RowWrite::Delete, ..change })
    }

    /// Deletes the link to a shared blob that is gone, unless the blob was stored again. Marks the
    /// link if the blob is damaged.
    pub(super) async fn drop_lost_link(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> crate::Result<()> {
        let Some(row) = self.content.metadata.read(LinkTable::key(repository, digest)).await?
        else {
            return Ok(());
        };
        let mut transaction = Transaction::of(unlink(repository, digest, row.version));
        transaction.push(BlobTable::key(digest).expect_absent());
        match self.content.metadata.commit(transaction).await? {
            CommitOutcome::Committed => self.quotas.count_removed(repository, digest, &row).await,
            CommitOutcome::Conflict => {
                self.content.corrected_link(repository, digest).await?;
            }
        }
        Ok(())
    }
}
