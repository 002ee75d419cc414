//! The rows of projects, roles and robots, which only `zot-projects` interprets.

use std::{fmt, sync::Arc, time::Duration};

use bytes::Bytes;
use tokio::time::{Instant, sleep};
use zot_contract::{
    CallContext, ListPage, PROJECT_READS_MAX, ProjectRow, ProjectRowCondition, ProjectRowRange,
    ProjectRowWrite, ProjectStorage, Result, UserName, project_rows_that_fit,
};
use zot_macros::boxed;
use zot_ports::metadata::{RawValue, RowCondition, RowKey};
use zot_timing::ExponentialBackoff;

use super::Engine;
use crate::{
    format::{FormatNeed, raise_format},
    tables::ProjectTable,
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

    /// Runs the check, and waits briefly if it cannot decide yet.
    pub async fn pass(&self) -> crate::Result<()> {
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

#[boxed]
impl ProjectStorage for Engine {
    async fn get_project_rows(
        &self,
        _cx: &CallContext,
        _keeper: &UserName,
        keys: &[String],
    ) -> Result<Vec<Option<Bytes>>> {
        let keys: Vec<RowKey> =
            keys.iter().take(PROJECT_READS_MAX).map(|key| ProjectTable::key(key).raw).collect();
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
        let scan = ProjectTable::after(range.prefix.clone(), range.after.clone());
        let rows = self.content.metadata.rows(scan, range.limit() + 1).page().await?;
        let rows = rows.into_iter().map(|(key, row)| ProjectRow { key, value: row.value.0 });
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
        let mut changes = Vec::new();
        for write in writes {
            let key = ProjectTable::key(&write.key);
            let expect = match &write.expect {
                ProjectRowCondition::Anything => RowCondition::Anything,
                ProjectRowCondition::Absent => RowCondition::Absent,
                ProjectRowCondition::Value(value) => {
                    match self.content.metadata.read(key.clone()).await? {
                        Some(row) if row.0 == *value => RowCondition::Version(row.version),
                        _ => return Ok(false),
                    }
                }
            };
            changes.push(match &write.value {
                Some(value) => key.put_if(expect, &RawValue(value.clone())),
                None => key.delete_if(expect),
            });
        }
        Ok(changes.is_empty() || self.content.metadata.apply(changes).await?)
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
