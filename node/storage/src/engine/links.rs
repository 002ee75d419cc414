//! Links: rows that say that a repository has a blob, and where its bytes are.
//!
//! A link to a shared blob has a *holder* beside it, a row by which garbage collection finds the
//! repositories that have a blob. The two change together.
//!
//! # Garbage collection at the same time
//!
//! - *A client learns that a blob exists*, and does not send it. So a link that could be removed
//!   soon is renewed before that response: the client has at least half of the time for which
//!   unneeded content is kept.
//! - *A repository is linked to a blob that another one had*, and that is being removed. Collection
//!   marks the blob's row as leaving, looks for holders, and then deletes the row in the version
//!   that it marked. A request commits the link and its holder, and then reads the blob's row. So
//!   one of them sees the other: either collection finds the holder, or the request finds the mark
//!   and removes it, or it finds no row. Then it stores the blob again, or has the client upload
//!   it.
//! - *The process dies before that read.* The link may then name a blob that is gone. No client has
//!   seen it, and a manifest push reads the blobs' rows again before it relies on links.

use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use tokio::time::timeout;
use zot_oci::{Digest, RepositoryName};

use super::Engine;
use crate::{
    ContentStore, Error, Result,
    attempts::ConflictRetries,
    error::chain,
    metadata::{
        CommitOutcome, Row, RowChange, RowCondition, RowKey, RowWrite, Transaction,
        rows::{BlobRow, BytesLocation, LinkRow, ManifestRow},
    },
};

/// How long a request waits at most until content is renewed. A disk that hangs must not keep
/// clients from reading.
const RENEWED_WITHIN: Duration = Duration::from_secs(2);

impl Engine {
    /// Returns the link to a blob. It is marked as damaged only if the blob still is.
    pub(super) async fn link(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<LinkRow>> {
        let key = RowKey::Link(repository.clone(), *digest);
        let link: Option<LinkRow> =
            self.content.metadata.get(&key).await?.map(|row| row.read(&key)).transpose()?;
        if link.as_ref().is_some_and(|link| link.damaged) {
            self.content.corrected_link(repository, digest).await
        } else {
            Ok(link)
        }
    }

    /// Returns a link on which a client may rely, which excludes those to damaged blobs. If it
    /// could be removed soon, renews it first.
    pub(super) async fn renewed_link(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<LinkRow>> {
        let key = RowKey::Link(repository.clone(), *digest);
        let renewed =
            |link: &LinkRow, now| LinkRow { touched_unix_ms: now, ..link.clone() }.encode_to_vec();
        match self.renewed(&key, |link: &LinkRow| link.touched_unix_ms, renewed).await? {
            Some(link) if link.damaged => Ok(self
                .content
                .corrected_link(repository, digest)
                .await?
                .filter(|link| !link.damaged)),
            link => Ok(link),
        }
    }

    /// Returns the row of a manifest on which a client may rely. If it could be removed soon,
    /// renews it first.
    pub(super) async fn renewed_manifest(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<ManifestRow>> {
        let key = RowKey::Manifest(repository.clone(), *digest);
        let renewed = |row: &ManifestRow, now| {
            ManifestRow { touched_unix_ms: now, ..row.clone() }.encode_to_vec()
        };
        self.renewed(&key, |row: &ManifestRow| row.touched_unix_ms.max(row.pushed_unix_ms), renewed)
            .await
    }

    async fn renewed<M: Message + Default>(
        &self,
        key: &RowKey,
        touched: impl Fn(&M) -> u64 + Send + Sync,
        renew: impl Fn(&M, u64) -> Vec<u8> + Send + Sync,
    ) -> Result<Option<M>> {
        let mut attempts = ConflictRetries::default();
        loop {
            let Some(Row { value, version }) = self.content.metadata.get(key).await? else {
                return Ok(None);
            };
            let row: M = Row { value, version }.read(key)?;
            if self.content.is_fresh(touched(&row)) {
                return Ok(Some(row));
            }
            let mut transaction = Transaction::new();
            transaction.put(
                key.clone(),
                RowCondition::Version(version),
                renew(&row, self.content.wall.unix_ms()),
            );
            let committed =
                timeout(RENEWED_WITHIN, self.content.metadata.commit(transaction)).await;
            match committed.unwrap_or_else(|late| Err(Error::Interrupted(late.into()))) {
                Ok(CommitOutcome::Committed) => return Ok(Some(row)),
                Ok(CommitOutcome::Conflict) => attempts.again().await?,
                // A store that takes no writes takes no pushes either, and can still be read.
                Err(error) => {
                    tracing::debug!(?key, error = %chain(&error), "could not renew content; garbage collection may remove it soon");
                    return Ok(Some(row));
                }
            }
        }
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
        transaction.put(RowKey::Link(repository.clone(), *digest), expected, link.encode_to_vec());
        if link.location() != BytesLocation::Own {
            transaction.put(
                RowKey::Holder(*digest, repository.clone()),
                RowCondition::Anything,
                Bytes::new(),
            );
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

    /// Whether a shared blob stays and is whole, now that a link to it is committed. If garbage
    /// collection is about to remove the blob, stops that.
    pub(super) async fn stays(&self, digest: &Digest) -> Result<bool> {
        let (key, mut attempts) = (RowKey::Blob(*digest), ConflictRetries::default());
        loop {
            let Some(row) = self.content.metadata.get(&key).await? else { return Ok(false) };
            let blob: BlobRow = row.read(&key)?;
            if blob.damaged {
                return Ok(false);
            }
            if !blob.leaving {
                return Ok(true);
            }
            let mut transaction = Transaction::new();
            transaction.put(
                key.clone(),
                RowCondition::Version(row.version),
                BlobRow { leaving: false, ..blob }.encode_to_vec(),
            );
            if self.content.metadata.commit(transaction).await? == CommitOutcome::Committed {
                return Ok(true);
            }
            attempts.again().await?;
        }
    }

    /// Deletes the link to a shared blob that is gone, unless the blob was stored again. Marks the
    /// link if the blob is damaged.
    pub(super) async fn drop_lost_link(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<()> {
        let key = RowKey::Link(repository.clone(), *digest);
        let Some(row) = self.content.metadata.get(&key).await? else { return Ok(()) };
        let mut transaction = Transaction::new();
        ContentStore::delete_link(&mut transaction, repository, digest, row.version);
        transaction.delete(RowKey::Blob(*digest), RowCondition::Absent);
        match self.content.metadata.commit(transaction).await? {
            CommitOutcome::Committed => {
                self.content.count_removed(repository, digest, &row.read(&key)?).await
            }
            CommitOutcome::Conflict => {
                self.content.corrected_link(repository, digest).await?;
            }
        }
        Ok(())
    }
}
