//! Reads and writes the rows through a registry.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use zot_contract::{
    BoxError, CallContext, ListPage, PROJECT_READS_MAX, PROJECT_WRITES_MAX, ProjectRow,
    ProjectRowCondition, ProjectRowRange, ProjectRowWrite, ProjectStorage, RegistryError, Result,
    UserName,
};
use zot_macros::boxed;

use crate::layout::{HEAD, JournalPosition, decode, encode};

/// Makes the context for a call, with a signed claim if the registry is in another process.
pub type ProjectCallContext = Arc<dyn Fn() -> CallContext + Send + Sync>;

/// The rows of one registry.
pub(crate) struct StoredRows {
    registry: Arc<dyn ProjectStorage>,
    context: ProjectCallContext,
    keeper: UserName,
}

impl StoredRows {
    pub(crate) fn new(registry: Arc<dyn ProjectStorage>, context: ProjectCallContext) -> Self {
        Self { registry, context, keeper: UserName::of_projects() }
    }

    #[boxed]
    pub(crate) async fn get(&self, key: String) -> Result<Option<Bytes>> {
        Ok(self.get_many(&[key]).await?.pop().flatten())
    }

    #[boxed]
    pub(crate) async fn get_many(&self, keys: &[String]) -> Result<Vec<Option<Bytes>>> {
        let mut values = Vec::with_capacity(keys.len());
        while values.len() < keys.len() {
            let next = &keys[values.len()..keys.len().min(values.len() + PROJECT_READS_MAX)];
            let cx = (self.context)();
            let found = self.registry.get_project_rows(&cx, &self.keeper, next).await?;
            if found.is_empty() {
                return Err(RegistryError::internal("a node returned no row of the projects"));
            }
            values.extend(found);
        }
        Ok(values)
    }

    #[boxed]
    pub(crate) async fn head(&self) -> Result<JournalPosition> {
        let value = self.get(HEAD.to_owned()).await?;
        Ok(value.map(|value| decode(HEAD, &value)).transpose()?.unwrap_or_default())
    }

    /// Returns the first rows of a range, and moves the range past them.
    #[boxed]
    pub(crate) async fn next_page(
        &self,
        range: &mut ProjectRowRange,
    ) -> Result<ListPage<ProjectRow>> {
        let cx = (self.context)();
        let page = self.registry.list_project_rows(&cx, &self.keeper, range).await?;
        match page.entries.last().and_then(|last| last.key.strip_prefix(&range.prefix)) {
            Some(rest) => rest.clone_into(&mut range.after),
            None if page.more => {
                return Err(RegistryError::internal("a list of the projects does not advance"));
            }
            None => {}
        }
        Ok(page)
    }

    #[boxed]
    pub(crate) async fn write(&self, writes: &[ProjectRowWrite]) -> Result<bool> {
        let cx = (self.context)();
        self.registry.write_project_rows(&cx, &self.keeper, writes).await
    }

    /// Writes small rows without conditions, in as many transactions as they need.
    #[boxed]
    pub(crate) async fn write_all(&self, writes: &[ProjectRowWrite]) -> Result<()> {
        for writes in writes.chunks(PROJECT_WRITES_MAX) {
            self.write(writes).await?;
        }
        Ok(())
    }
}

/// All rows whose keys begin with a text.
pub(crate) fn range_of(prefix: impl Into<String>) -> ProjectRowRange {
    ProjectRowRange { prefix: prefix.into(), after: String::new(), rows_max: PROJECT_READS_MAX }
}

/// The write that moves the head, if nobody else has.
pub(crate) fn move_head(from: &JournalPosition, to: &JournalPosition) -> Result<ProjectRowWrite> {
    let expect = match from.revision {
        0 => ProjectRowCondition::Absent,
        _ => ProjectRowCondition::Value(encode(from)?),
    };
    Ok(ProjectRowWrite { key: HEAD.to_owned(), expect, value: Some(encode(to)?) })
}

/// The error of a process that does not know the current projects.
pub(crate) fn unavailable(reason: impl Into<BoxError>) -> RegistryError {
    let retry_after = Duration::from_secs(1);
    RegistryError::Unavailable { what: "project directory", retry_after, source: reason.into() }
}
