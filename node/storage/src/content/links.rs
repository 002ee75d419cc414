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

use tokio::{sync::RwLockReadGuard, time::timeout};
use zot_oci::{Digest, RepositoryName};
use zot_ports::metadata::{RowChange, RowCondition, TableKey, Writable, retry_for_value};
use zot_runtime::telemetry::chain;

use super::ContentStore;
use crate::{
    Error, Result,
    tables::{
        BlobTable, CandidateTable, HolderTable, LinkTable, ManifestTable, projection_mark,
        rows::{BlobRow, BytesLocation, LinkRow, ManifestRow},
    },
};

/// How long a request waits at most until content is renewed. A disk that hangs must not keep
/// clients from reading.
const RENEWED_WITHIN: Duration = Duration::from_secs(2);

impl ContentStore {
    /// Returns the link to a blob. It is marked as damaged only if the blob still is.
    pub(crate) async fn link(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<LinkRow>> {
        match self.metadata.value(LinkTable::key(repository, digest)).await? {
            Some(link) if link.damaged => self.corrected_link(repository, digest).await,
            link => Ok(link),
        }
    }

    /// Returns a link on which a client may rely, which excludes those to damaged blobs. If it
    /// could be removed soon, renews it first.
    pub async fn renewed_link(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<LinkRow>> {
        let renew = |link: &LinkRow, now| LinkRow { touched_unix_ms: now, ..link.clone() };
        match self
            .renewed(LinkTable::key(repository, digest), |link| link.touched_unix_ms, renew)
            .await?
        {
            Some(link) if link.damaged => {
                Ok(self.corrected_link(repository, digest).await?.filter(|link| !link.damaged))
            }
            link => Ok(link),
        }
    }

    /// Returns the row of a manifest on which a client may rely. If it could be removed soon,
    /// renews it first.
    pub(crate) async fn renewed_manifest(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<ManifestRow>> {
        let renew = |row: &ManifestRow, now| ManifestRow { touched_unix_ms: now, ..row.clone() };
        self.renewed(
            ManifestTable::key(repository, digest),
            |row| row.touched_unix_ms.max(row.pushed_unix_ms),
            renew,
        )
        .await
    }

    async fn renewed<T: Writable>(
        &self,
        key: TableKey<T>,
        touched: fn(&T::Value) -> u64,
        renew: fn(&T::Value, u64) -> T::Value,
    ) -> Result<Option<T::Value>> {
        retry_for_value(|| async {
            let row = self.metadata.read(key.clone()).await?;
            if let Some(row) = &row
                && !self.is_fresh(touched(&row.value))
            {
                let change = row.replace(&renew(&row.value, self.wall.unix_ms()));
                let is_renewed = timeout(RENEWED_WITHIN, self.metadata.apply([change])).await;
                match is_renewed.unwrap_or_else(|late| Err(Error::Interrupted(late.into()))) {
                    Ok(true) => {}
                    Ok(false) => return Ok(None),
                    // A store that takes no writes takes no pushes either, and can still be read.
                    Err(error) => {
                        tracing::debug!(?key, error = %chain(&error), "could not renew content; garbage collection may remove it soon");
                    }
                }
            }
            Ok(Some(row.map(|row| row.value)))
        })
        .await
    }

    /// Whether a shared blob stays and is whole, now that a link to it is committed. If garbage
    /// collection is about to remove the blob, stops that.
    pub(crate) async fn stays(&self, digest: &Digest) -> Result<bool> {
        retry_for_value(|| async {
            let blob = self.metadata.read(BlobTable::key(digest)).await?;
            let Some(blob) = blob.filter(|blob| !blob.damaged) else { return Ok(Some(false)) };
            if !blob.leaving {
                return Ok(Some(true));
            }
            let staying = blob.replace(&BlobRow { leaving: false, ..blob.value.clone() });
            Ok(self.metadata.apply([staying]).await?.then_some(true))
        })
        .await
    }

    /// Reconciles a link with the row of its shared blob, and returns it. The blob may have been
    /// found damaged, or stored again since.
    pub async fn corrected_link(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<LinkRow>> {
        let Some(link) = self.metadata.read(LinkTable::key(repository, digest)).await? else {
            return Ok(None);
        };
        if link.location() == BytesLocation::Own {
            return Ok(Some(link.value));
        }
        let Some(BlobRow { size, location, place, damaged, .. }) =
            self.metadata.value(BlobTable::key(digest)).await?
        else {
            return Ok(Some(link.value));
        };
        let corrected =
            LinkRow { size, location, place, damaged, touched_unix_ms: link.touched_unix_ms };
        if corrected != link.value {
            // A store that takes no writes can still be read. The next request tries again.
            if let Err(error) = self.metadata.apply([link.replace(&corrected)]).await {
                tracing::debug!(%repository, %digest, error = %chain(&error), "could not correct the link to a blob");
            }
        }
        Ok(Some(corrected))
    }

    /// Whether content that was last needed at this time stays for at least half of the time for
    /// which unneeded content is kept.
    pub fn is_fresh(&self, touched_unix_ms: u64) -> bool {
        let age_ms = self.wall.unix_ms().saturating_sub(touched_unix_ms);
        self.kept_for.is_none_or(|kept_for| u128::from(age_ms) < kept_for.as_millis() / 2)
    }

    /// A note that a repository may not need content any more from now on. Garbage collection
    /// examines it later.
    pub fn candidate(&self, repository: &RepositoryName, digest: &Digest) -> Option<RowChange> {
        self.candidate_since(self.wall.unix_ms(), repository, digest)
    }

    /// The same since another time.
    pub fn candidate_since(
        &self,
        since_unix_ms: u64,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Option<RowChange> {
        self.kept_for?;
        Some(CandidateTable::key(&since_unix_ms, repository, digest).put(&()))
    }

    /// Keeps the name of a blob from being removed while a push stores it, if the store uses names
    /// again.
    pub async fn storing(&self, digest: &Digest) -> Option<RwLockReadGuard<'_, ()>> {
        if self.blobs.staging().reuses_names { Some(self.names.store(digest).await) } else { None }
    }
}

/// Returns the changes that delete a link in a version. Without the mark, a rebuild would restore it
/// from the image layout.
pub fn unlink(repository: &RepositoryName, digest: &Digest, version: u64) -> Vec<RowChange> {
    vec![
        LinkTable::key(repository, digest).delete_if(RowCondition::Version(version)),
        HolderTable::key(digest, repository).delete(),
        projection_mark(repository, digest),
    ]
}
