//! The rows of projects, in memory.

use std::ops::Bound;

use bytes::Bytes;

use zot_macros::boxed;

use super::MemoryRegistry;
use crate::{
    CallContext, ListPage, ProjectRow, ProjectRowRange, ProjectRowWrite, ProjectStorage, Result,
    UserName, project_rows_that_fit,
};

#[boxed]
impl ProjectStorage for MemoryRegistry {
    async fn get_project_rows(
        &self,
        _: &CallContext,
        _: &UserName,
        keys: &[String],
    ) -> Result<Vec<Option<Bytes>>> {
        let state = self.state.lock();
        let mut values: Vec<_> = keys.iter().map(|key| state.projects.get(key).cloned()).collect();
        let sizes = values.iter().map(|value| value.as_ref().map_or(0, Bytes::len));
        values.truncate(project_rows_that_fit(sizes));
        Ok(values)
    }

    async fn list_project_rows(
        &self,
        _: &CallContext,
        _: &UserName,
        range: &ProjectRowRange,
    ) -> Result<ListPage<ProjectRow>> {
        let state = self.state.lock();
        let start = Bound::Excluded(format!("{}{}", range.prefix, range.after));
        let rows = state
            .projects
            .range::<String, _>((start, Bound::Unbounded))
            .take_while(|(key, _)| key.starts_with(&range.prefix))
            .take(range.limit() + 1)
            .map(|(key, value)| ProjectRow { key: key.clone(), value: value.clone() });
        Ok(range.page(rows.collect()))
    }

    async fn write_project_rows(
        &self,
        _: &CallContext,
        _: &UserName,
        writes: &[ProjectRowWrite],
    ) -> Result<bool> {
        let rows = &mut self.state.lock().projects;
        if !writes.iter().all(|write| write.expect.holds(rows.get(&write.key))) {
            return Ok(false);
        }
        for write in writes {
            match &write.value {
                Some(value) => rows.insert(write.key.clone(), value.clone()),
                None => rows.remove(&write.key),
            };
        }
        Ok(true)
    }
}
