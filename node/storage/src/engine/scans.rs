//! The known vulnerabilities of manifests. A scan is good for all repositories that have the
//! manifest, and for all processes that use the store.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use tokio::time::sleep;
use zot_contract::{CallContext, RegistryChanges};
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName};
use zot_ports::metadata::{RowCondition, retry_conflicts};
use zot_runtime::telemetry::chain;
use zot_timing::milliseconds;

use crate::{
    Result,
    content::ContentStore,
    events::{EventOutbox, ScanSummary},
    tables::{
        FindingsTable, ScanTable,
        rows::{FindingsRow, ScanRow},
    },
    watched::ChangeWatchers,
};

/// The user who attaches lists of images' content for the registry. Garbage collection removes
/// these with their images.
pub const SCANNER: &str = "extensions.search.cve";

/// The findings of an index, which nobody reads.
const OF_INDEX: &[u8] = b"-";

/// The result of a scan.
#[derive(Debug, Clone, Default)]
pub struct ScannedImage {
    /// The version of the scanner's database.
    pub database: String,
    /// The findings without their texts, for an index.
    pub brief: Bytes,
    /// The findings.
    pub full: Bytes,
    /// If the scan failed, the pause before it is due again. Otherwise it is due with the next
    /// version of the database.
    pub again_after: Option<Duration>,
    /// Their numbers for the event about the scan. A failed scan causes no event.
    pub summary: Option<ScanSummary>,
    /// The tag or digest by which other systems know the image.
    pub reference: String,
    /// The media type of its manifest.
    pub media_type: String,
}

/// Findings read at a time. Each may take several hundred KiB.
const FINDINGS_AT_A_TIME: usize = 32;

impl FindingsRow {
    /// Whether there is nothing to scan: the findings are of this version of the database or a
    /// later one, or the scan failed a short time ago. Versions are times. Processes get new
    /// databases at different times, and must not undo the scans of each other.
    fn holds(&self, database: &str, now_unix_ms: u64) -> bool {
        self.database.as_str() >= database
            && !self.full.is_empty()
            && (self.again_unix_ms == 0 || now_unix_ms < self.again_unix_ms)
    }
}

/// The vulnerability scans of a store.
#[derive(Debug, Clone)]
pub struct ScanResults {
    pub(crate) content: ContentStore,
    pub(crate) events: Arc<EventOutbox>,
    pub(crate) watchers: ChangeWatchers,
}

impl ScanResults {
    /// Returns those manifests that have to be scanned with this version of the database.
    #[boxed]
    pub async fn unscanned(&self, digests: &[Digest], database: &str) -> Result<Vec<Digest>> {
        let (mut unscanned, now) = (Vec::new(), self.content.wall.unix_ms());
        for digests in digests.chunks(FINDINGS_AT_A_TIME) {
            let rows = self.findings(digests).await?;
            unscanned.extend(
                digests
                    .iter()
                    .zip(rows)
                    .filter(|(_, row)| !row.holds(database, now))
                    .map(|(digest, _)| *digest),
            );
        }
        Ok(unscanned)
    }

    async fn findings(&self, digests: &[Digest]) -> Result<Vec<FindingsRow>> {
        let rows = self.content.metadata.read_many(digests.iter().map(FindingsTable::key)).await?;
        Ok(rows.into_iter().map(|row| row.map(|row| row.value).unwrap_or_default()).collect())
    }

    /// Whether this process has to scan a manifest: no other one has done it with this version of
    /// the database, or has begun to. If this process neither ends the scan within a time nor
    /// [keeps](Self::keep_scan) it, another one may begin.
    #[boxed]
    pub async fn begin_scan(
        &self,
        digest: &Digest,
        database: &str,
        within: Duration,
    ) -> Result<bool> {
        // The findings last: a process saves them before it releases its lock.
        let now = self.content.wall.unix_ms();
        let (claimed, unchanged) =
            self.content.metadata.read_or_default(ScanTable::key(digest)).await?;
        let found = self.findings(&[*digest]).await?.pop().unwrap_or_default();
        if claimed.claimed_until_unix_ms.max(found.claimed_until_unix_ms) > now
            || found.holds(database, now)
        {
            return Ok(false);
        }
        let claim = ScanRow { claimed_until_unix_ms: self.after(within) };
        self.content.metadata.apply([ScanTable::key(digest).put_if(unchanged, &claim)]).await
    }

    /// Releases the lock of [`Self::begin_scan`], so that the scan may begin again.
    #[boxed]
    pub async fn release_scan(&self, digest: &Digest) -> Result<()> {
        self.content.metadata.apply([ScanTable::key(digest).delete()]).await.map(drop)
    }

    /// Keeps other processes from beginning the same scan until the future is dropped.
    #[boxed]
    pub async fn keep_scan(&self, digest: &Digest, within: Duration) {
        loop {
            sleep(within / 3).await;
            if let Err(error) = self.renew_scan(digest, within).await {
                tracing::debug!(%digest, error = %chain(&error), "another process may begin the same scan");
            }
        }
    }

    async fn renew_scan(&self, digest: &Digest, within: Duration) -> Result<()> {
        // Without a row, the scan has ended.
        let renew =
            |claim: Option<_>| claim.map(|_| ScanRow { claimed_until_unix_ms: self.after(within) });
        self.content.metadata.update(ScanTable::key(digest), renew).await
    }

    /// Ends a scan that has no result. Earlier findings stay, and the manifest is due again after a
    /// pause.
    #[boxed]
    pub async fn postpone_scan(
        &self,
        digest: &Digest,
        database: &str,
        pause: Duration,
    ) -> Result<()> {
        let postpone = |found: Option<FindingsRow>| {
            Some(FindingsRow {
                database: database.to_owned(),
                claimed_until_unix_ms: 0,
                again_unix_ms: self.after(pause),
                ..found?
            })
        };
        self.content.metadata.update(FindingsTable::key(digest), postpone).await?;
        self.release_scan(digest).await
    }

    /// The time of day after a pause, in milliseconds since the Unix epoch.
    fn after(&self, pause: Duration) -> u64 {
        self.content.wall.unix_ms().saturating_add(milliseconds(pause))
    }

    /// Notes that an index needs no check before one of its images has to be scanned again, unless
    /// one has to be now. An index has no vulnerabilities of its own.
    #[boxed]
    pub async fn note_scanned(
        &self,
        index: &Digest,
        images: &[Digest],
        database: &str,
    ) -> Result<()> {
        let (rows, now) = (self.findings(images).await?, self.content.wall.unix_ms());
        if rows.iter().any(|row| !row.holds(database, now)) {
            return Ok(());
        }
        let row = FindingsRow {
            database: database.to_owned(),
            full: Bytes::from_static(OF_INDEX),
            again_unix_ms: rows
                .iter()
                .map(|row| row.again_unix_ms)
                .filter(|again| *again > 0)
                .min()
                .unwrap_or_default(),
            ..FindingsRow::default()
        };
        self.content.metadata.apply([FindingsTable::key(index).put(&row)]).await.map(drop)
    }

    /// Saves the result of a scan, and writes an event if it has a summary.
    #[boxed]
    pub async fn end_scan(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        scanned: ScannedImage,
    ) -> Result<()> {
        let ScannedImage { database, brief, full, again_after, summary, reference, media_type } =
            scanned;
        let again_unix_ms = again_after.map_or(0, |pause| self.after(pause));
        let row = FindingsRow { database, brief, full, claimed_until_unix_ms: 0, again_unix_ms };
        retry_conflicts(|| async {
            let key = FindingsTable::key(digest);
            // DynamoDB bills half as much for a row whose version is known, and even less for
            // reading it.
            let former = self.content.metadata.get(&key.raw).await?;
            let mut save =
                vec![key.put_if(RowCondition::unchanged(former.map(|row| row.version)), &row)];
            if let Some(summary) = summary {
                let events = self.events.new_events(&CallContext::internal(), repository).await?;
                save.extend(events.image_scanned(&reference, digest, &media_type, summary));
            }
            self.content.metadata.apply(save).await
        })
        .await?;
        if let Err(error) = self.release_scan(digest).await {
            tracing::debug!(%digest, error = %chain(&error), "the lock of a finished scan stays until it expires");
        }
        self.events.wake();
        self.watchers.note(RegistryChanges {
            repositories: [(repository.clone(), [*digest].into())].into(),
            ..RegistryChanges::default()
        });
        Ok(())
    }
}
