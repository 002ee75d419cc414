//! The markers with which a store remembers its projects. A marker is only a name, so one listing
//! reads them all.

use std::fmt;

use zot_config::projects::is_project_name;
use zot_contract::ProjectRowWrite;

use crate::{
    entry::{ProjectEntry, RecordSource},
    layout::RecordKey,
    snapshot::ProjectSnapshot,
    time::UtcTime,
};

/// The record that a project existed. A later project of the same name has another marker, so the
/// removal of one never hits the other.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProjectMarker {
    /// The name of the project.
    pub project: String,
    /// The revision since which it exists.
    pub(crate) revision: u64,
    pub(crate) created_at: UtcTime,
}

impl ProjectMarker {
    /// The marker of a project. One that the file defines needs none.
    pub fn of(entry: &ProjectEntry) -> Option<Self> {
        let info = &entry.info;
        (info.source == RecordSource::Api).then(|| Self {
            project: entry.name().to_owned(),
            revision: info.created_revision.max(info.restored_revision.unwrap_or_default()),
            created_at: info.created_at,
        })
    }

    /// Parses the name of a file or an object. Other tools may leave names of their own.
    pub fn parse(name: &str) -> Option<Self> {
        let mut parts = name.rsplitn(3, '.');
        let marker = Self {
            created_at: UtcTime::of_unix_seconds(parts.next()?.parse().ok()?),
            revision: parts.next()?.parse().ok()?,
            project: parts.next()?.replace("..", "/"),
        };
        (is_project_name(&marker.project) && marker.to_string() == name).then_some(marker)
    }

    /// Whether a transaction creates, changes or deletes a project.
    pub fn may_change_with(writes: &[ProjectRowWrite]) -> bool {
        let prefix = RecordKey::Project(String::new()).row();
        writes.iter().any(|write| write.key.starts_with(&prefix))
    }

    /// Whether a snapshot lacks the project. It may have an earlier one of the same name, whose
    /// members never had these images. Clocks differ, and revisions go back, so both have to agree.
    pub fn is_absent_from(&self, snapshot: &ProjectSnapshot) -> bool {
        snapshot.project(&self.project).is_none_or(|entry| {
            entry.info.source == RecordSource::Api
                && entry.info.created_revision < self.revision
                && entry.info.created_at < self.created_at
        })
    }
}

/// The name of its file or object. No name of a project has two dots in a row.
impl fmt::Display for ProjectMarker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (project, seconds) = (self.project.replace('/', ".."), self.created_at.unix_seconds());
        write!(f, "{project}.{}.{seconds}", self.revision)
    }
}
