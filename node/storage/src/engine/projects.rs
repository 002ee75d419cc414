//! The rows of projects, roles and robots, which only `zot-projects` interprets.

use bytes::Bytes;
use zot_contract::{
    CallContext, ListPage, PROJECT_READS_MAX, ProjectRow, ProjectRowCondition, ProjectRowRange,
    ProjectRowWrite, Projects, Result, UserName, project_rows_that_fit,
};
use zot_macros::boxed;

use super::Engine;
use crate::metadata::{
    CommitOutcome, RowCondition, RowKey, RowRange, Transaction,
    format::{FormatNeed, raise_format},
};

impl Engine {
    /// Keeps the processes of earlier releases, which would enforce no project's rules, away from a
    /// database that several processes share.
    #[boxed]
    pub async fn raise_format_for_projects(&self) -> crate::Result<()> {
        if self.is_shared() {
            raise_format(self.content.metadata.as_ref(), None, FormatNeed::Projects).await?;
        }
        Ok(())
    }
}

#[async_trait::async_trait]
impl Projects for Engine {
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
