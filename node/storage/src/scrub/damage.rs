//! Marks damaged content, and removes the marks once it is repaired.

use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName};

use super::{mend::RepairSources, stored_content::StoredContent};
use crate::{
    ContentStore, Result,
    layouts::LayoutChange,
    metadata::{
        CommitOutcome, Row, RowCondition, RowKey, RowKind, RowRange, Transaction, rows::DamagedRow,
    },
};

/// Rows read at a time.
const PAGE: usize = 1000;

/// How long after a mark to check the links again. A push that had read one before has written it
/// by then.
const SETTLED_AFTER: Duration = Duration::from_secs(60);

impl ContentStore {
    /// Marks damaged content, so that it is not served and the next push stores it again. Returns
    /// `false` if it has changed since it was read.
    pub(super) async fn mark(&self, stored: &StoredContent) -> Result<bool> {
        let mut mark = stored.marked(true)?;
        if let RowKey::Blob(digest) = &stored.key {
            let damaged = DamagedRow { found_unix_ms: self.wall.unix_ms(), is_settled: false };
            mark.put(RowKey::Damaged(*digest), RowCondition::Anything, damaged.encode_to_vec());
        }
        if self.metadata.commit(mark).await? == CommitOutcome::Conflict {
            return Ok(false);
        }
        self.correct_links(stored).await.map(|()| true)
    }

    /// Removes the mark of content that is good, for example because the disk can read it again.
    pub(super) async fn clear(&self, stored: &StoredContent) -> Result<()> {
        if stored.is_marked
            && self.metadata.commit(stored.marked(false)?).await? == CommitOutcome::Committed
        {
            tracing::info!(component = "scrub", digest = %stored.digest, "damaged content is intact again");
            self.settle_links(stored).await?;
        }
        Ok(())
    }

    /// Follows up on damaged blobs: stores them again if the cache of this process has them, and
    /// removes what is left of the damage once a client or another process has. Returns how many
    /// blobs are settled.
    #[boxed]
    pub async fn settle_damaged(&self) -> Result<usize> {
        let mut settled = 0;
        let mut rows = self.metadata.scan_all(RowRange::Damaged(None), PAGE);
        while let Some((key, row)) = rows.next().await? {
            let RowKey::Damaged(digest) = key else { continue };
            settled += usize::from(self.follow_up(&digest, &row).await?);
        }
        Ok(settled)
    }

    async fn follow_up(&self, digest: &Digest, row: &Row) -> Result<bool> {
        let (key, shared) = (RowKey::Damaged(*digest), RowKey::Blob(*digest));
        let found = match self.metadata.get(&shared).await? {
            Some(blob) => StoredContent::of(shared, blob)?,
            None => None,
        };
        match &found {
            Some(stored) if !stored.is_marked => self.settle_links(stored).await?,
            Some(stored) if !self.mend(stored, RepairSources::Cached).await? => {
                return self.mark_again(stored, key, row).await.map(|()| false);
            }
            // It is whole again, or no repository has it any more.
            _ => {}
        }
        let mut over = Transaction::new();
        over.delete(key, RowCondition::Version(row.version));
        Ok(self.metadata.commit(over).await? == CommitOutcome::Committed)
    }

    /// Marks the links to a damaged blob a second time, once. A push may have written one back
    /// without its mark.
    async fn mark_again(&self, stored: &StoredContent, key: RowKey, row: &Row) -> Result<()> {
        let damaged: DamagedRow = row.read(&key)?;
        let age_ms = self.wall.unix_ms().saturating_sub(damaged.found_unix_ms);
        if damaged.is_settled || u128::from(age_ms) < SETTLED_AFTER.as_millis() {
            return Ok(());
        }
        self.correct_links(stored).await?;
        let mut settled = Transaction::new();
        settled.put(
            key,
            RowCondition::Version(row.version),
            DamagedRow { is_settled: true, ..damaged }.encode_to_vec(),
        );
        self.metadata.commit(settled).await.map(drop)
    }

    /// Reconciles all links to a shared blob with its row.
    async fn correct_links(&self, stored: &StoredContent) -> Result<()> {
        if let RowKey::Blob(digest) = &stored.key {
            for repository in self.repositories_with(stored).await? {
                self.corrected_link(&repository, digest).await?;
            }
        }
        Ok(())
    }

    /// Corrects links and image layouts after damaged content was stored again: both may still
    /// refer to the damaged bytes.
    pub(super) async fn settle_links(&self, stored: &StoredContent) -> Result<()> {
        self.correct_links(stored).await?;
        let Some(projector) = &self.projector else { return Ok(()) };
        for repository in self.repositories_with(stored).await? {
            projector.layouts.apply(&repository, vec![LayoutChange::Remove(stored.digest)]).await?;
            let mut mark = Transaction::new();
            mark.put(
                RowKey::Unprojected(repository, stored.digest),
                RowCondition::Anything,
                Bytes::new(),
            );
            self.metadata.commit(mark).await?;
        }
        projector.wake();
        Ok(())
    }

    /// The repositories that have some content.
    pub(super) async fn repositories_with(
        &self,
        stored: &StoredContent,
    ) -> Result<Vec<RepositoryName>> {
        match &stored.key {
            RowKey::Link(name, _) | RowKey::Manifest(name, _) => Ok(vec![name.clone()]),
            RowKey::Blob(digest) if self.is_indexed().await? => self.holders(digest).await,
            RowKey::Blob(digest) => self.linked(digest).await,
            _ => Ok(Vec::new()),
        }
    }

    async fn holders(&self, digest: &Digest) -> Result<Vec<RepositoryName>> {
        let mut found = Vec::new();
        let mut keys = self.metadata.all_keys(RowRange::Holders(*digest, None), PAGE);
        while let Some(key) = keys.next().await? {
            let RowKey::Holder(_, name) = key else { continue };
            found.push(name);
        }
        Ok(found)
    }

    /// Examines the links of all repositories, for a store of an older release, which lacks
    /// holders.
    async fn linked(&self, digest: &Digest) -> Result<Vec<RepositoryName>> {
        let (mut found, mut after) = (Vec::new(), None);
        loop {
            let (rows, next) = self.metadata.walk(RowKind::Links, after.as_ref()).await?;
            found.extend(rows.into_iter().filter_map(|(key, _)| match key {
                RowKey::Link(name, linked) if linked == *digest => Some(name),
                _ => None,
            }));
            after = next;
            if after.is_none() {
                return Ok(found);
            }
        }
    }
}
