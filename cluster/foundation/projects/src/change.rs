//! Changes to projects, roles and robots, and their entries in the audit log.

use serde::{Deserialize, Serialize};
use zot_config::projects::{Project, ProjectRole};

use crate::{robot::RobotAccount, time::UtcTime};

/// A change to one record.
#[derive(Clone, Debug, PartialEq)]
pub enum ProjectChange {
    /// Creates or replaces a project.
    PutProject(Box<Project>),
    /// Deletes the project of this name, and its robots. Its images stay.
    DeleteProject(String),
    /// Creates or replaces a role.
    PutRole(ProjectRole),
    /// Deletes the role of this name, which no member may have.
    DeleteRole(String),
    /// Creates or replaces a robot, with its secrets.
    PutRobot {
        /// The name of its project.
        project: String,
        /// The robot.
        robot: RobotAccount,
    },
    /// Deletes a robot.
    DeleteRobot {
        /// The name of its project.
        project: String,
        /// Its name.
        name: String,
    },
}

/// An entry of the audit log. The writer sets `revision`, `time`, `actor` and `request`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct AuditEntry {
    /// The revision of the transaction.
    pub revision: u64,
    /// The time of the change.
    pub time: UtcTime,
    /// The user or robot who made it; empty for the registry itself.
    pub actor: String,
    /// The ID of the request.
    pub request: String,
    /// The project; empty for a change to the whole registry, such as a role.
    pub project: String,
    /// The kind of the change, such as `member.add`.
    pub action: String,
    /// The name of what was changed, such as a member's.
    pub target: String,
    /// The change in words, without secrets. It is cut after 2,000 bytes.
    pub detail: String,
}

impl AuditEntry {
    /// Describes a change.
    pub fn new(project: &str, action: &str, target: &str, detail: impl Into<String>) -> Self {
        Self {
            project: project.to_owned(),
            action: action.to_owned(),
            target: target.to_owned(),
            detail: detail.into(),
            ..Self::default()
        }
    }
}

/// The origin of a transaction, for the audit log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChangeAuthor {
    /// The user or robot; empty for the registry itself.
    pub actor: String,
    /// The ID of the request.
    pub request: String,
}

/// Changes and their audit entries, which are stored together or not at all.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ProjectTransaction {
    /// The changes. Of several to one record, the last counts.
    pub changes: Vec<ProjectChange>,
    /// The entries for the audit log.
    pub audit: Vec<AuditEntry>,
}

impl ProjectTransaction {
    /// A transaction with one change.
    pub fn of(change: ProjectChange, audit: AuditEntry) -> Self {
        Self { changes: vec![change], audit: vec![audit] }
    }
}

/// A filter for the audit log. Absent fields match every entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditQuery {
    /// The project.
    pub project: Option<String>,
    /// The user or robot who made the change.
    pub actor: Option<String>,
    /// The action, or its part before a dot: `member` matches `member.add`.
    pub action: Option<String>,
    /// The name of what was changed.
    pub target: Option<String>,
    /// The earliest time.
    pub since: Option<UtcTime>,
    /// The latest time.
    pub until: Option<UtcTime>,
    /// The earliest revision. A project's `created_revision` hides earlier projects of its name.
    pub from_revision: u64,
    /// The `next` of the result page before.
    pub cursor: Option<u64>,
    /// The most entries, up to 1,000; 100 if zero.
    pub limit: usize,
}

/// A result page of the audit log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditPage {
    /// The entries, the newest first. Only `next` says whether there are more.
    pub entries: Vec<AuditEntry>,
    /// The cursor of the next result page; absent at the end.
    pub next: Option<u64>,
}
