//! Compares the markers of a store with the rows.
//!
//! A marker is written after its project's row, so one without a project means a deletion or a loss.
//! The audit log tells the two apart.

use std::collections::BTreeSet;

use zot_contract::Result;
use zot_macros::boxed;

use crate::{
    change::AuditQuery, directory::ProjectDirectory, entry::RecordSource, markers::ProjectMarker,
    snapshot::ProjectSnapshot,
};

/// The differences between some markers and the projects.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct MarkerComparison {
    /// The markers to write.
    pub missing: Vec<ProjectMarker>,
    /// The markers to remove once the missing ones are written.
    pub obsolete: Vec<ProjectMarker>,
    /// The markers of projects that the rows lack, although nobody has deleted them.
    pub lost: Vec<ProjectMarker>,
}

impl ProjectDirectory {
    /// Compares markers with a snapshot that was refreshed after they were read.
    ///
    /// # Errors
    /// The audit log cannot be read.
    #[boxed]
    pub async fn compare_markers(
        &self,
        snapshot: &ProjectSnapshot,
        markers: &BTreeSet<ProjectMarker>,
    ) -> Result<MarkerComparison> {
        let wanted: BTreeSet<ProjectMarker> =
            snapshot.projects().filter_map(|entry| ProjectMarker::of(entry)).collect();
        let missing = wanted.difference(markers).cloned().collect();
        let mut comparison = MarkerComparison { missing, ..MarkerComparison::default() };
        for marker in markers.difference(&wanted) {
            let source = snapshot.project(&marker.project).map(|entry| entry.info.source);
            if source == Some(RecordSource::File) {
                // The stored project is only hidden.
                continue;
            }
            if marker.is_absent_from(snapshot) && !self.was_deleted(marker).await? {
                comparison.lost.push(marker.clone());
            } else {
                comparison.obsolete.push(marker.clone());
            }
        }
        let mut nested = earlier_below(snapshot, &comparison.lost);
        comparison.lost.append(&mut nested);
        comparison.lost.sort();
        Ok(comparison)
    }

    /// Every release notes a deletion in the audit log, in the transaction that makes it.
    async fn was_deleted(&self, marker: &ProjectMarker) -> Result<bool> {
        let query = AuditQuery {
            project: Some(marker.project.clone()),
            action: Some("project.delete".to_owned()),
            from_revision: marker.revision.saturating_add(1),
            limit: 1,
            ..AuditQuery::default()
        };
        Ok(!self.audit_log(&query).await?.entries.is_empty())
    }
}

/// Markers that close the earlier projects below a lost one. Such a project was deleted to
/// make room and has come back with old rows. Its longer name would win over the placeholder.
fn earlier_below(snapshot: &ProjectSnapshot, lost: &[ProjectMarker]) -> Vec<ProjectMarker> {
    let mut nested = Vec::new();
    for outer in lost {
        for entry in snapshot.projects_below(&outer.project) {
            let marker = ProjectMarker { project: entry.name().to_owned(), ..*outer };
            if marker.is_absent_from(snapshot) {
                nested.push(marker);
            }
        }
    }
    nested
}
