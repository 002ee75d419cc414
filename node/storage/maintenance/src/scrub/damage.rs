//! Marks damaged content, and removes the marks once it is repaired.

use std::time::Duration;

use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName};
use zot_ports::{
    Result,
    layouts::LayoutChange,
    metadata::{RowKey, TableRow},
};
use zot_storage::tables::{
    BlobTable, DamagedBlobTable, HolderTable, LinkTable, projection_mark, rows::DamagedRow,
};

use super::{Scrubber, mend::RepairSources, stored_content::StoredContent};

/// Rows read at a time.
const PAGE: usize = 1000;

/// How long after a mark to check the links again. A push that had read one before has written it
/// by then.
const SETTLED_AFTER: Duration = Duration::from_secs(60);

impl Scrubber {
    /// Marks damaged content, so that it is not served and the next push stores it again. Returns
    /// `false` if it has changed since it was read.
    pub(super) async fn mark(&self, stored: &StoredContent) -> Result<bool> {
        let mut mark = vec![stored.marked(true)?];
        if let RowKey::Blob(digest) = &stored.key {
            let damaged =
                DamagedRow { found_unix_ms: self.content.wall.unix_ms(), is_settled: false };
            mark.push(DamagedBlobTable::key(digest).put(&damaged));
        }
        if !self.content.metadata.apply(mark).await? {
            return Ok(false);
        }
        self.correct_links(stored).await.map(|()| true)
    }

    /// Removes the mark of content that is good, for example because the disk can read it again.
    pub(super) async fn clear(&self, stored: &StoredContent) -> Result<()> {
        if stored.is_marked && self.content.metadata.apply([stored.marked(false)?]).await? {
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
        let mut rows = self.content.metadata.rows(DamagedBlobTable::all(), PAGE);
        while let Some((digest, row)) = rows.next().await? {
            settled += usize::from(self.follow_up(&digest, &row).await?);
        }
        Ok(settled)
    }

    async fn follow_up(&self, digest: &Digest, row: &TableRow<DamagedBlobTable>) -> Result<bool> {
        let found = self.stored_content(BlobTable::key(digest).raw).await?;
        match &found {
            Some(stored) if !stored.is_marked => self.settle_links(stored).await?,
            Some(stored) if !self.mend(stored, RepairSources::Cached).await? => {
                return self.mark_again(stored, row).await.map(|()| false);
            }
            // It is whole again, or no repository has it any more.
            _ => {}
        }
        self.content.metadata.apply([row.delete()]).await
    }

    /// Marks the links to a damaged blob a second time, once. A push may have written one back
    /// without its mark.
    async fn mark_again(
        &self,
        stored: &StoredContent,
        damaged: &TableRow<DamagedBlobTable>,
    ) -> Result<()> {
        let age_ms = self.content.wall.unix_ms().saturating_sub(damaged.found_unix_ms);
        if damaged.is_settled || u128::from(age_ms) < SETTLED_AFTER.as_millis() {
            return Ok(());
        }
        self.correct_links(stored).await?;
        self.content
            .metadata
            .apply([damaged.replace(&DamagedRow { is_settled: true, ..damaged.value })])
            .await
            .map(drop)
    }

    /// Reconciles all links to a shared blob with its row.
    async fn correct_links(&self, stored: &StoredContent) -> Result<()> {
        if let RowKey::Blob(digest) = &stored.key {
            for repository in self.repositories_with(stored).await? {
                self.content.corrected_link(&repository, digest).await?;
            }
        }
        Ok(())
    }

    /// Corrects links and image layouts after damaged content was stored again: both may still
    /// refer to the damaged bytes.
    pub(super) async fn settle_links(&self, stored: &StoredContent) -> Result<()> {
        self.correct_links(stored).await?;
        let Some(layouts) = self.layouts.store() else { return Ok(()) };
        for repository in self.repositories_with(stored).await? {
            layouts.apply(&repository, vec![LayoutChange::Remove(stored.digest)]).await?;
            self.content.metadata.apply([projection_mark(&repository, &stored.digest)]).await?;
        }
        self.layouts.wake();
        Ok(())
    }

    /// The repositories that have some content.
    pub(super) async fn repositories_with(
        &self,
        stored: &StoredContent,
    ) -> Result<Vec<RepositoryName>> {
        match &stored.key {
            RowKey::Link(name, _) | RowKey::Manifest(name, _) => Ok(vec![name.clone()]),
            RowKey::Blob(digest) if self.layouts.is_indexed().await? => self.holders(digest).await,
            RowKey::Blob(digest) => self.linked(digest).await,
            _ => Ok(Vec::new()),
        }
    }

    async fn holders(&self, digest: &Digest) -> Result<Vec<RepositoryName>> {
        let holders = self.content.metadata.ids(HolderTable::of_blob(digest), PAGE).all().await?;
        Ok(holders.into_iter().map(|(_, name)| name).collect())
    }

    /// Examines the links of all repositories, for a store of an older release, which lacks
    /// holders.
    async fn linked(&self, digest: &Digest) -> Result<Vec<RepositoryName>> {
        let mut found = Vec::new();
        let mut links = self.content.metadata.ids(LinkTable::all(), PAGE);
        while let Some((name, linked)) = links.next().await? {
            found.extend((linked == *digest).then_some(name));
        }
        Ok(found)
    }
}
