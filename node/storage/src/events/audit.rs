//! The pushes and deletions in the audit log of a project.
//!
//! The transaction of a change writes its entry, in the store of the repository. These rows are apart
//! from the changes of the project's settings, which they therefore never evict.

use std::{mem::take, time::Duration};

use zot_contract::{ImageAuditEntry, ListPage, PageRequest};
use zot_macros::boxed;
use zot_oci::Digest;
use zot_timing::milliseconds;

use super::EventOutbox;
use crate::{Result, tables::ImageAuditTable};

/// The entries that a log keeps in one store.
const ENTRIES_MAX: usize = 10_000;

/// A process trims a log after its first entry, and then after each this many.
const TRIM_EVERY: u64 = 1000;

/// How long the log of a project that does not exist stays after its last entry.
const ORPHAN_KEPT_FOR: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// Keys read at a time.
const PAGE: usize = 1000;

/// The text of a position in keys, which sorts as the number does.
pub(super) fn position_text(position: u64) -> String {
    format!("{position:020}")
}

impl EventOutbox {
    /// Returns a result page of a log, the newest entry first.
    #[boxed]
    pub async fn audit_entries(
        &self,
        log: &str,
        page: &PageRequest,
    ) -> Result<ListPage<ImageAuditEntry>> {
        let after = page.after.as_deref().and_then(|after| after.parse().ok()).map(position_text);
        let range = ImageAuditTable::starting_with(&format!("{log}#"), after.as_deref());
        let mut rows = self.content.metadata.rows(range, page.entries_max.min(PAGE) + 1);
        let mut entries = Vec::new();
        while let Some(((_, position), row)) = rows.next().await? {
            if entries.len() == page.entries_max {
                return Ok(ListPage { entries, more: true });
            }
            let (Ok(position), row) = (position.parse(), row.value) else { continue };
            entries.push(ImageAuditEntry {
                position,
                unix_ms: row.unix_ms,
                actor: row.actor,
                request: row.request,
                is_deletion: row.is_deletion,
                repository: row.repository,
                reference: row.reference,
                digest: Digest::try_from(&row.digest)?.to_string(),
            });
        }
        Ok(ListPage { entries, more: false })
    }

    /// Notes that a log is to get an entry.
    pub(super) fn note_audit_entry(&self, log: &str) {
        *self.untrimmed.lock().entry(log.to_owned()).or_insert(TRIM_EVERY) += 1;
    }

    /// Removes the oldest entries of the logs that this process has made longer.
    #[boxed]
    pub async fn trim_audit_logs(&self) -> Result<()> {
        let mut due = Vec::new();
        for (log, written) in self.untrimmed.lock().iter_mut().filter(|it| *it.1 >= TRIM_EVERY) {
            due.push(log.clone());
            *written = 0;
        }
        for log in due {
            self.trim_audit_log(&log, ENTRIES_MAX).await?;
        }
        Ok(())
    }

    /// Removes all but the `kept` newest entries of a log.
    async fn trim_audit_log(&self, log: &str, kept: usize) -> Result<()> {
        let range = ImageAuditTable::starting_with(&format!("{log}#"), None);
        let (mut ids, mut seen, mut removals) =
            (self.content.metadata.ids(range, PAGE), 0, Vec::new());
        while let Some((_, position)) = ids.next().await? {
            seen += 1;
            if seen > kept {
                removals.push(ImageAuditTable::key(log, &position).delete());
            }
            if removals.len() == PAGE {
                self.content.metadata.apply_each(take(&mut removals)).await?;
            }
        }
        self.content.metadata.apply_each(removals).await
    }

    /// Removes the old logs for which `exists` is false, such as those of deleted projects.
    #[boxed]
    pub async fn prune_audit_logs(&self, exists: &(dyn Fn(&str) -> bool + Sync)) -> Result<()> {
        let oldest = self.content.wall.unix_ms().saturating_sub(milliseconds(ORPHAN_KEPT_FOR));
        let mut after: Option<String> = None;
        loop {
            let range = ImageAuditTable::starting_with("", after.as_deref());
            let Some(((log, _), newest)) = self.content.metadata.rows(range, 1).next().await?
            else {
                return Ok(());
            };
            if newest.unix_ms < oldest && !exists(&log) {
                self.trim_audit_log(&log, 0).await?;
            }
            // It sorts after all digits.
            after = Some(format!("{log}#z"));
        }
    }
}

#[cfg(test)]
mod tests {
    use zot_contract::PageRequest;

    use super::{ENTRIES_MAX, position_text};
    use crate::{
        Engine,
        tables::{ImageAuditTable, rows::ImageAuditRow},
    };

    #[tokio::test]
    async fn each_log_keeps_its_newest_entries_until_its_project_is_gone() {
        let events = Engine::in_memory().events;
        let digest = (&zot_oci::Digest::sha256(b"")).into();
        let row = ImageAuditRow { digest, ..ImageAuditRow::default() };
        let last = ENTRIES_MAX as u64 - 1;
        for (log, length) in [("a+1", last + 5), ("a+12", 3)] {
            let put = |position| ImageAuditTable::key(log, &position_text(position)).put(&row);
            events.content.metadata.apply_each((0..length).map(put).collect()).await.unwrap();
            events.note_audit_entry(log);
        }
        let positions = async |log: &str, after: u64| {
            let page = events.audit_entries(log, &PageRequest::after(&after.to_string(), 9)).await;
            page.unwrap().entries.iter().map(|entry| entry.position).collect::<Vec<_>>()
        };
        events.trim_audit_logs().await.unwrap();
        assert_eq!(positions("a+1", last - 1).await, [last]);
        events.prune_audit_logs(&|log| log == "a+12").await.unwrap();
        assert!(positions("a+1", 0).await.is_empty());
        assert_eq!(positions("a+12", 0).await, [1, 2]);
    }
}
