//! The rows of projects, roles and robots, which only `zot-projects` interprets.

use std::{fmt, sync::Arc, time::Duration};

use bytes::Bytes;
use tokio::time::{Instant, sleep};
use zot_contract::{
    CallContext, ListPage, PROJECT_READS_MAX, ProjectRow, ProjectRowCondition, ProjectRowRange,
    ProjectRowWrite, ProjectStorage, Result, UserName, project_rows_that_fit,
};
use zot_macros::boxed;
use zot_timing::ExponentialBackoff;

use super::Engine;
use crate::metadata::{
    CommitOutcome, RowCondition, RowKey, RowRange, Transaction,
    format::{FormatNeed, raise_format},
};

/// How long a write waits for a check that cannot decide yet. A new cluster needs a moment to learn
/// the releases of its members.
const DECIDED_WITHIN: Duration = Duration::from_secs(3);
const PAUSES: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_millis(20), Duration::from_millis(250));

/// Fails while a process that serves the registry would not enforce the rules of projects.
#[derive(Clone)]
pub struct ProjectWriteCheck(Arc<dyn Fn() -> crate::Result<()> + Send + Sync>);

impl ProjectWriteCheck {
    /// Wraps the function that checks.
    pub fn new(check: impl Fn() -> crate::Result<()> + Send + Sync + 'static) -> Self {
        Self(Arc::new(check))
    }

    async fn pass(&self) -> crate::Result<()> {
        let (give_up, mut pauses) = (Instant::now() + DECIDED_WITHIN, PAUSES);
        loop {
            match self.0() {
                Err(crate::Error::Unavailable { .. }) if Instant::now() < give_up => {}
                decided => return decided,
            }
            sleep(pauses.next_pause()).await;
        }
    }
}

impl fmt::Debug for ProjectWriteCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProjectWriteCheck").finish_non_exhaustive()
    }
}

impl Engine {
    /// Writes the rows of projects only if `check` allows it.
    #[must_use]
    pub fn with_project_check(self, check: ProjectWriteCheck) -> Self {
        Self { project_check: Some(check), ..self }
    }
}

#[boxed]
impl ProjectStorage for Engine {
    async fn get_project_rows(
        &self,
        _cx: &CallContext,
        _keeper: &UserName,
        keys: &[String],
    ) -> Result<Vec<Option<Bytes>>> {
        let keys: Vec<RowKey> =
            keys.iter().take(PROJECT_READS_MAX).cloned().map(RowKey::Project).collect();
        let rows = match keys.as_slice() {
            [] => Vec::new(),
            [key] => vec![self.content.metadata.get(key).await?],
            keys => self.content.metadata.get_many(keys).await?,
        };
        let sizes = rows.iter().map(|row| row.as_ref().map_or(0, |row| row.value.len()));
        let fitting = project_rows_that_fit(sizes);
        Ok(rows.into_iter().take(fitting).map(|row| row.map(|row| row.value)).collect())
    }

    async fn list_project_rows(
        &self,
        _cx: &CallContext,
        _keeper: &UserName,
        range: &ProjectRowRange,
    ) -> Result<ListPage<ProjectRow>> {
        let scan = RowRange::Projects(range.prefix.clone(), range.after.clone());
        let rows = self.content.metadata.scan(&scan, range.limit() + 1).await?;
        let rows = rows.into_iter().filter_map(|(key, row)| match key {
            RowKey::Project(key) => Some(ProjectRow { key, value: row.value }),
            _ => None,
        });
        Ok(range.page(rows.collect()))
    }

    async fn write_project_rows(
        &self,
        _cx: &CallContext,
        _keeper: &UserName,
        writes: &[ProjectRowWrite],
    ) -> Result<bool> {
        if let Some(check) = &self.project_check {
            check.pass().await?;
        }
        if self.is_shared() {
            // An earlier release must not start on this database: it would enforce no rule.
            raise_format(self.content.metadata.as_ref(), None, FormatNeed::Projects).await?;
        }
        let mut transaction = Transaction::new();
        for write in writes {
            let key = RowKey::Project(write.key.clone());
            let expect = match &write.expect {
                ProjectRowCondition::Anything => RowCondition::Anything,
                ProjectRowCondition::Absent => RowCondition::Absent,
                ProjectRowCondition::Value(value) => match self.content.metadata.get(&key).await? {
                    Some(row) if row.value == *value => RowCondition::Version(row.version),
                    _ => return Ok(false),
                },
            };
            match &write.value {
                Some(value) => transaction.put(key, expect, value.clone()),
                None => transaction.delete(key, expect),
            }
        }
        Ok(transaction.is_empty()
            || self.content.metadata.commit(transaction).await? == CommitOutcome::Committed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_write_waits_briefly_for_a_check_that_cannot_decide() {
        for (known_after, passes) in [(DECIDED_WITHIN / 2, true), (DECIDED_WITHIN * 2, false)] {
            let known = Instant::now() + known_after;
            let check = ProjectWriteCheck::new(move || {
                let unknown = crate::Error::unavailable("members", Duration::ZERO, "not known");
                if Instant::now() < known { Err(unknown) } else { Ok(()) }
            });
            assert_eq!(check.pass().await.is_ok(), passes);
        }
    }
}
