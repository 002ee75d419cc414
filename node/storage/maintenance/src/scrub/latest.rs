//! Checks the content that was stored last, after a power cut may have damaged it.

use std::collections::HashMap;

use futures::{StreamExt, stream};
use zot_macros::boxed;
use zot_ports::{
    Result,
    metadata::{Row, RowKey, RowKind, WALKED_ROWS},
};
use zot_runtime::telemetry::chain;
use zot_storage::{
    LocalEngine,
    tables::{
        BlobTable,
        rows::{BytesLocation, LinkRow, ManifestRow},
    },
};

use super::{
    BLOBS_AT_A_TIME, ScrubResult, ScrubRound, Scrubber,
    reading::ScrubPace,
    stored_content::{StoredContent, StoredContentLocation},
};

impl Scrubber {
    /// Checks what the last process stored in a local directory, if it crashed. Call it before the engine
    /// serves clients.
    #[boxed]
    pub async fn check_after_crash(local: &LocalEngine) -> Result<()> {
        let Some(since) = local.unchecked_since else { return Ok(()) };
        tracing::info!(
            "the registry was not shut down cleanly: checking the content that was pushed last"
        );
        Self::new(&local.engine).check_stored_since(since).await.map(drop)
    }

    /// Checks the files of all content that a repository received since a time. Marks what is
    /// damaged, so that the next push stores it again.
    pub(crate) async fn check_stored_since(&self, since_unix_ms: u64) -> Result<ScrubResult> {
        let latest = self.stored_since(since_unix_ms).await?;
        let mut round = ScrubRound::new(self, ScrubPace::full(0, &|_, _| {}), None);
        let pace = round.pace.clone();
        let checked = stream::iter(latest).map(|stored| async {
            let flaw = self.flaw(&stored, &pace).await;
            (stored, flaw)
        });
        let mut checked = std::pin::pin!(checked.buffer_unordered(BLOBS_AT_A_TIME));
        while let Some((stored, flaw)) = checked.next().await {
            round.scrubbed.read += 1;
            match flaw {
                Ok(None) => {}
                Ok(Some(flaw)) => round.treat(&stored, flaw).await?,
                Err(error) => {
                    tracing::warn!(digest = %stored.digest, error = %chain(&error), "could not check content after a crash")
                }
            }
        }
        Ok(round.scrubbed)
    }

    async fn stored_since(&self, since_unix_ms: u64) -> Result<Vec<StoredContent>> {
        let mut found = HashMap::new();
        for kind in [RowKind::Links, RowKind::Manifests] {
            let mut rows = self.content.metadata.scan_all(kind, WALKED_ROWS);
            while let Some((key, row)) = rows.next().await? {
                let Some((key, row)) = self.received_since(since_unix_ms, key, row).await? else {
                    continue;
                };
                let stored = StoredContent::from_row(key.clone(), row)?
                    .filter(|stored| matches!(stored.location, StoredContentLocation::Store(_)));
                found.extend(stored.map(|stored| (key, stored)));
            }
        }
        Ok(found.into_values().collect())
    }

    /// Returns the row with the place of the bytes, if a repository received them since a time.
    async fn received_since(
        &self,
        since_unix_ms: u64,
        key: RowKey,
        row: Row,
    ) -> Result<Option<(RowKey, Row)>> {
        match &key {
            RowKey::Link(_, digest) => {
                let link: LinkRow = row.read(&key)?;
                if link.touched_unix_ms < since_unix_ms {
                    return Ok(None);
                }
                if link.location() == BytesLocation::Own {
                    return Ok(Some((key, row)));
                }
                let shared = BlobTable::key(digest).raw;
                Ok(self.content.metadata.get(&shared).await?.map(|row| (shared, row)))
            }
            _ => {
                let manifest: ManifestRow = row.read(&key)?;
                Ok((manifest.pushed_unix_ms.max(manifest.touched_unix_ms) >= since_unix_ms)
                    .then_some((key, row)))
            }
        }
    }
}
