//! Reads and removes the marks of changes that an image layout lacks.

use zot_oci::{Digest, RepositoryName};
use zot_ports::metadata::{MetadataStore, RowChange, RowCondition, RowKey, RowRange, TableKey};

use crate::{Result, tables::ProjectionMarkTable};

/// The marks of one repository that are read at a time.
pub(crate) const READ_AT_A_TIME: usize = 1000;

/// The most marks that one transaction removes.
const REMOVED_AT_A_TIME: usize = 200;

/// A mark, in the version in which it was read.
#[derive(Debug, Clone)]
pub(crate) struct ProjectionMark {
    pub(crate) name: RepositoryName,
    pub(crate) digest: Digest,
    pub(crate) version: u64,
}

impl ProjectionMark {
    pub(crate) fn key(&self) -> TableKey<ProjectionMarkTable> {
        ProjectionMarkTable::key(&self.name, &self.digest)
    }

    /// Returns the range of the marks after this one, in any repository.
    pub(crate) fn following(&self) -> RowRange {
        RowRange::Unprojected(Some((self.name.clone(), self.digest)))
    }

    /// Reads the first `limit` marks of a range.
    pub(crate) async fn scan(
        metadata: &dyn MetadataStore,
        range: &RowRange,
        limit: usize,
    ) -> Result<Vec<Self>> {
        let rows = metadata.scan(range, limit).await?;
        let marks = rows.into_iter().filter_map(|(key, row)| match key {
            RowKey::Unprojected(name, digest) => Some(Self { name, digest, version: row.version }),
            _ => None,
        });
        Ok(marks.collect())
    }

    /// Reads all marks of a repository. After an adoption, each of its manifests has one.
    pub(crate) async fn all_of(
        metadata: &dyn MetadataStore,
        name: &RepositoryName,
    ) -> Result<Vec<Self>> {
        let (mut all, mut range) = (Vec::new(), RowRange::UnprojectedOf(name.clone()));
        loop {
            let mut marks = Self::scan(metadata, &range, READ_AT_A_TIME).await?;
            marks.retain(|mark| mark.name == *name);
            let next = marks.get(READ_AT_A_TIME - 1).map(Self::following);
            all.extend(marks);
            let Some(next) = next else { return Ok(all) };
            range = next;
        }
    }

    /// Removes marks, except those that were written again meanwhile.
    pub(crate) async fn remove(metadata: &dyn MetadataStore, marks: &[Self]) -> Result<()> {
        for marks in marks.chunks(REMOVED_AT_A_TIME.min(metadata.changes_max())) {
            if !metadata.apply(removal(marks)).await? {
                let each = marks.chunks(1).map(|mark| metadata.apply(removal(mark)));
                futures::future::try_join_all(each).await?;
            }
        }
        Ok(())
    }
}

fn removal(marks: &[ProjectionMark]) -> Vec<RowChange> {
    marks.iter().map(|mark| mark.key().delete_if(RowCondition::Version(mark.version))).collect()
}
