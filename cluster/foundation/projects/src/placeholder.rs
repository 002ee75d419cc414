//! Placeholders for projects that were lost with the metadata.
//!
//! A placeholder is a stored project that grants nothing and protects every tag. So each decision
//! that respects projects keeps its repositories closed, also in a release that knows no placeholders.

use std::sync::Arc;

use zot_config::projects::{ImmutableTagRule, Project};
use zot_contract::{ProjectRowWrite, Result};
use zot_macros::boxed;

use crate::{
    audit::audit_rows,
    change::{AuditEntry, ChangeAuthor, ProjectChange},
    directory::ProjectDirectory,
    entry::RecordInfo,
    layout::{JournalPosition, RecordKey, RecordRow, encode},
    markers::ProjectMarker,
    plan::TRANSACTION_RECORDS_MAX,
    rows::move_head,
    snapshot::ProjectSnapshot,
    time::UtcTime,
};

/// The commands that end a placeholder, for a message about it.
pub fn placeholder_advice(project: &str) -> String {
    format!(
        "restore a backup that has it, create it again with `zot project create {project} --owner USER --adopt`, \
         or leave its images to `http.accessControl` with `zot project delete {project} --keep-images`"
    )
}

/// The record of a placeholder. It has the origin of the lost project, so its marker stays, and a
/// restore recognizes it.
fn placeholder(marker: &ProjectMarker, revision: u64) -> (ProjectChange, RecordInfo) {
    let name = &marker.project;
    let project = Project {
        description: format!("Lost with the metadata, and closed: {}", placeholder_advice(name)),
        immutable_tags: vec![ImmutableTagRule::default()],
        ..Project::named(name)
    };
    let info = RecordInfo {
        revision,
        created_revision: marker.revision,
        created_at: marker.created_at,
        updated_at: UtcTime::now(),
        is_placeholder: true,
        ..RecordInfo::default()
    };
    (ProjectChange::PutProject(Box::new(project)), info)
}

impl ProjectDirectory {
    /// Stores placeholders for the markers that are [lost](crate::MarkerComparison::lost) in `base`.
    /// Returns `false` if another writer came first. The caller then compares again.
    ///
    /// # Errors
    /// The rows cannot be written.
    #[boxed]
    pub async fn store_placeholders(
        &self,
        base: &ProjectSnapshot,
        lost: &[ProjectMarker],
    ) -> Result<bool> {
        // Of several markers of a name, the last one is that of the newest project.
        let of_names = lost.chunk_by(|one, other| one.project == other.project);
        let lost: Vec<&ProjectMarker> = of_names.filter_map(<[ProjectMarker]>::last).collect();
        // The head moves past the markers, so that a later deletion counts for them. The journal gets
        // no row, so every process reads all records.
        let newest = lost.iter().map(|marker| marker.revision).max().unwrap_or_default();
        let mut head = base.position().clone();
        for markers in lost.chunks(TRANSACTION_RECORDS_MAX) {
            let next = JournalPosition::after(head.revision.max(newest));
            let (mut writes, mut audit) = (vec![move_head(&head, &next)?], Vec::new());
            for marker in markers {
                let (change, info) = placeholder(marker, next.revision);
                let value = encode(&RecordRow::of(&change, info)?)?;
                writes.push(ProjectRowWrite::put(RecordKey::of(&change).row(), value));
                let name = &marker.project;
                audit.push(AuditEntry::new(name, "project.close", name, "lost with the metadata"));
            }
            writes.extend(audit_rows(audit, next.revision, &ChangeAuthor::default())?);
            if !self.rows()?.write(&writes).await? {
                return Ok(false);
            }
            head = next;
        }
        Ok(true)
    }

    /// The newest snapshot, for decisions that delete. It also has placeholders for the
    /// [unconfirmed](Self::unconfirmed) projects that it lacks, which may not be stored yet.
    ///
    /// # Errors
    /// The rows cannot be read.
    #[boxed]
    pub async fn refresh_with_placeholders(&self) -> Result<Arc<ProjectSnapshot>> {
        let mut snapshot = self.refresh().await?;
        for marker in self.unconfirmed().iter() {
            if marker.is_absent_from(&snapshot) {
                let (change, info) = placeholder(marker, snapshot.revision());
                Arc::make_mut(&mut snapshot).apply(change, info);
            }
        }
        Ok(snapshot)
    }
}
