//! The rows that link repositories to blobs, as far as garbage collection and repairs change them
//! too. [`crate::engine::links`] says how a push at the same time keeps a blob.

use bytes::Bytes;
use prost::Message;
use tokio::sync::RwLockReadGuard;
use zot_oci::{Digest, RepositoryName};

use super::ContentStore;
use crate::{
    Result,
    error::chain,
    metadata::{
        RowChange, RowCondition, RowKey, RowWrite, Transaction,
        rows::{BlobRow, BytesLocation, LinkRow},
    },
};

impl ContentStore {
    /// Reconciles a link with the row of its shared blob, and returns it. The blob may have been
    /// found damaged, or stored again since.
    pub(crate) async fn corrected_link(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<LinkRow>> {
        let (key, shared) = (RowKey::Link(repository.clone(), *digest), RowKey::Blob(*digest));
        let Some(row) = self.metadata.get(&key).await? else { return Ok(None) };
        let link: LinkRow = row.read(&key)?;
        if link.location() == BytesLocation::Own {
            return Ok(Some(link));
        }
        let Some(blob) = self.metadata.get(&shared).await? else { return Ok(Some(link)) };
        let BlobRow { size, location, place, damaged, .. } = blob.read(&shared)?;
        let corrected =
            LinkRow { size, location, place, damaged, touched_unix_ms: link.touched_unix_ms };
        if corrected != link {
            let mut correction = Transaction::new();
            correction.put(key, RowCondition::Version(row.version), corrected.encode_to_vec());
            // A store that takes no writes can still be read. The next request tries again.
            if let Err(error) = self.metadata.commit(correction).await {
                tracing::debug!(%repository, %digest, error = %chain(&error), "could not correct the link to a blob");
            }
        }
        Ok(Some(corrected))
    }

    /// Whether content that was last needed at this time stays for at least half of the time for
    /// which unneeded content is kept.
    pub(crate) fn is_fresh(&self, touched_unix_ms: u64) -> bool {
        let age_ms = self.wall.unix_ms().saturating_sub(touched_unix_ms);
        self.kept_for.is_none_or(|kept_for| u128::from(age_ms) < kept_for.as_millis() / 2)
    }

    /// Adds the deletion of a link to a transaction. Otherwise a rebuild would restore it from the
    /// image layout.
    pub(crate) fn delete_link(
        transaction: &mut Transaction,
        repository: &RepositoryName,
        digest: &Digest,
        version: u64,
    ) {
        transaction
            .delete(RowKey::Link(repository.clone(), *digest), RowCondition::Version(version));
        transaction.delete(RowKey::Holder(*digest, repository.clone()), RowCondition::Anything);
        transaction.put(
            RowKey::Unprojected(repository.clone(), *digest),
            RowCondition::Anything,
            Bytes::new(),
        );
    }

    /// A note that a repository may not need content any more from now on. Garbage collection
    /// examines it later.
    pub(crate) fn candidate(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Option<RowChange> {
        self.candidate_since(self.wall.unix_ms(), repository, digest)
    }

    pub(crate) fn candidate_since(
        &self,
        since_unix_ms: u64,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Option<RowChange> {
        self.kept_for?;
        let key = RowKey::Candidate(since_unix_ms, repository.clone(), *digest);
        Some(RowChange { key, expect: RowCondition::Anything, write: RowWrite::Put(Bytes::new()) })
    }

    /// Keeps the name of a blob from being removed while a push stores it, if the store uses names
    /// again.
    pub(crate) async fn storing(&self, digest: &Digest) -> Option<RwLockReadGuard<'_, ()>> {
        if self.blobs.staging().reuses_names { Some(self.names.store(digest).await) } else { None }
    }
}
