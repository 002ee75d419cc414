//! The sources, and the *epoch*: a counter that grows whenever one of them begins a listing.

use serde::{Deserialize, Serialize};
use zot_contract::UseSource;
use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_ports::{Result, metadata::retry_for_value};
use zot_storage::tables::{UseEpochTable, UseSourceTable, rows::UseEpochRow};
use zot_timing::milliseconds;

use crate::{LARGE_ROWS, UseTracker, metrics, random_id, record::UseSourceRow, scope};

/// How recent the reports for a repository are at one site.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct ReportProgress {
    /// Identifies the site's counter. Epochs of different counters are never compared.
    pub(crate) id: u64,
    /// The current epoch.
    pub(crate) epoch: u64,
    /// Every source of the repository has reported a listing that began in this epoch or later.
    pub(crate) listed: u64,
}

impl UseTracker {
    /// Returns all sources by name, and updates their metrics.
    #[boxed]
    pub async fn sources(&self) -> Result<Vec<UseSource>> {
        let mut sources = Vec::new();
        for (name, row) in self.source_rows().await? {
            if row.removed_unix_ms.is_none() {
                sources.push(self.describe(&name, row)?);
            }
        }
        metrics::observe(&sources);
        Ok(sources)
    }

    pub(crate) async fn source_rows(&self) -> Result<Vec<(String, UseSourceRow)>> {
        let rows =
            self.rows().rows(UseSourceTable::starting_with("", None), LARGE_ROWS).all().await?;
        rows.into_iter().map(|(name, row)| Ok((name, UseSourceRow::decode(&row)?))).collect()
    }

    fn is_silent(&self, row: &UseSourceRow) -> bool {
        let heard = row.reported_unix_ms.unwrap_or(row.created_unix_ms);
        self.now_unix_ms().saturating_sub(heard) >= milliseconds(self.config.silent_after)
    }

    pub(crate) fn describe(&self, name: &str, row: UseSourceRow) -> Result<UseSource> {
        let is_silent = self.is_silent(&row);
        Ok(UseSource {
            name: name.to_owned(),
            reporter: row.reporter,
            login_groups: row.login_groups,
            rules_digest: row.rules_digest,
            configured_rules: row.configured_rules,
            scope: scope::decode(&row.scope)?,
            reported_unix_ms: row.reported_unix_ms,
            is_silent,
            images: row.images,
            workloads: row.workloads,
            restored: row.restored,
            missing: row.missing,
            missing_images: row.missing_images,
        })
    }

    pub(crate) async fn has_own_sources(&self) -> Result<bool> {
        Ok(self.rows().ids(UseSourceTable::starting_with("", None), 1).next().await?.is_some())
    }

    /// Returns an epoch that is greater than any that was read before the call.
    pub(crate) async fn advance_epoch(&self) -> Result<u64> {
        let before = self.rows().value(UseEpochTable::key()).await?.unwrap_or_default().epoch;
        retry_for_value(|| async {
            let (row, unchanged) = self.rows().read_or_default(UseEpochTable::key()).await?;
            // Sources that begin together share one increment.
            if row.epoch > before {
                return Ok(Some(row.epoch));
            }
            let id = if row.epoch == 0 { random_id() } else { row.id };
            let next = UseEpochRow { id, epoch: row.epoch + 1 };
            let is_written =
                self.rows().apply([UseEpochTable::key().put_if(unchanged, &next)]).await?;
            Ok(is_written.then_some(next.epoch))
        })
        .await
    }

    /// Returns nothing if the repository is in the scope of no source. Read its images afterwards:
    /// a report writes them before it counts.
    pub(crate) async fn progress(&self, name: &RepositoryName) -> Result<Option<ReportProgress>> {
        let mut oldest = None;
        for (_, row) in self.source_rows().await? {
            // It could not report a late deployment. A wrong clock only delays removals here.
            let listed = if self.is_silent(&row) { 0 } else { row.listed_epoch };
            if oldest.is_none_or(|oldest| listed < oldest)
                && self.scopes.compile(&row.scope)?.covers(name)
            {
                oldest = Some(listed);
            }
        }
        let Some(listed) = oldest else { return Ok(None) };
        let UseEpochRow { id, epoch } =
            self.rows().value(UseEpochTable::key()).await?.unwrap_or_default();
        Ok(Some(ReportProgress { id, epoch, listed }))
    }
}
