//! The keys and values of the rows. All values are JSON. `docs/design/projects.md` lists the rows.

use bytes::Bytes;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;
use zot_contract::{OperationId, RegistryError, Result};

use crate::{
    change::ProjectChange,
    entry::RecordInfo,
    later_actions,
    robot::{RobotAccount, RobotSecret},
    time::UtcTime,
};

/// The row with the [`JournalPosition`]. Every transaction is conditional on it.
pub(crate) const HEAD: &str = "head";

/// The beginnings of the keys of each kind of rows.
pub(crate) const RECORDS: &str = "record/";
pub(crate) const JOURNAL: &str = "journal/";
pub(crate) const AUDIT: &str = "audit/";

/// A state of the records. The ID tells it from a state with the same revision that a restored
/// database has reached on another way.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JournalPosition {
    pub(crate) revision: u64,
    /// Random; empty before the first transaction.
    pub(crate) id: String,
}

impl JournalPosition {
    /// A new position that follows a revision.
    pub(crate) fn after(revision: u64) -> Self {
        Self { revision: revision + 1, id: OperationId::new().to_string() }
    }
}

/// The row that says which records a transaction has changed.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct JournalRow {
    pub(crate) id: String,
    /// The ID of the position before.
    pub(crate) parent: String,
    pub(crate) keys: Vec<String>,
}

/// The row with the last use of a robot.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RobotUseRow {
    /// Tells the robot from an earlier one of the same name.
    pub(crate) created_revision: u64,
    pub(crate) time: UtcTime,
}

/// The row of a project, a role or a robot. One with actions needs [`Self::encode`] and [`Self::decode`].
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct RecordRow {
    pub(crate) info: RecordInfo,
    pub(crate) spec: Value,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) secrets: Vec<RobotSecret>,
}

/// The name of a record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RecordKey {
    Role(String),
    /// The project and the name.
    Robot(String, String),
    Project(String),
}

impl RecordKey {
    /// The record that a change concerns.
    pub(crate) fn of(change: &ProjectChange) -> Self {
        match change {
            ProjectChange::PutProject(project) => Self::Project(project.name.clone()),
            ProjectChange::DeleteProject(name) => Self::Project(name.clone()),
            ProjectChange::PutRole(role) => Self::Role(role.name.clone()),
            ProjectChange::DeleteRole(name) => Self::Role(name.clone()),
            ProjectChange::PutRobot { project, robot } => {
                Self::Robot(project.clone(), robot.name.clone())
            }
            ProjectChange::DeleteRobot { project, name } => {
                Self::Robot(project.clone(), name.clone())
            }
        }
    }

    /// The key of the record's row.
    pub(crate) fn row(&self) -> String {
        match self {
            Self::Project(name) => format!("{RECORDS}project/{name}"),
            Self::Role(name) => format!("{RECORDS}role/{name}"),
            Self::Robot(project, name) => format!("{RECORDS}robot/{project}+{name}"),
        }
    }

    pub(crate) fn parse(row: &str) -> Result<Self> {
        let parsed = row.strip_prefix(RECORDS).and_then(|rest| match rest.split_once('/')? {
            ("project", name) => Some(Self::Project(name.to_owned())),
            ("role", name) => Some(Self::Role(name.to_owned())),
            ("robot", name) => {
                let (project, name) = name.split_once('+')?;
                Some(Self::Robot(project.to_owned(), name.to_owned()))
            }
            _ => None,
        });
        parsed.ok_or_else(|| unreadable(row, &"its kind is unknown"))
    }

    /// The change that makes a snapshot agree with the record's row.
    pub(crate) fn change(self, value: Option<&Bytes>) -> Result<(ProjectChange, RecordInfo)> {
        let key = self.row();
        let Some(value) = value else {
            let deletion = match self {
                Self::Project(name) => ProjectChange::DeleteProject(name),
                Self::Role(name) => ProjectChange::DeleteRole(name),
                Self::Robot(project, name) => ProjectChange::DeleteRobot { project, name },
            };
            return Ok((deletion, RecordInfo::default()));
        };
        let RecordRow { info, spec, secrets } = RecordRow::decode(&key, value)?;
        let change = match self {
            Self::Project(_) => serde_json::from_value(spec).map(ProjectChange::PutProject),
            Self::Role(_) => serde_json::from_value(spec).map(ProjectChange::PutRole),
            Self::Robot(project, _) => serde_json::from_value(spec).map(|robot: RobotAccount| {
                let robot = RobotAccount { secrets, ..robot };
                ProjectChange::PutRobot { project, robot }
            }),
        };
        Ok((change.map_err(|error| unreadable(&key, &error))?, info))
    }
}

impl RecordRow {
    pub(crate) fn decode(key: &str, value: &[u8]) -> Result<Self> {
        let mut row = decode(key, value)?;
        later_actions::reveal(&mut row);
        serde_json::from_value(row).map_err(|error| unreadable(key, &error))
    }

    pub(crate) fn encode(&self) -> Result<Bytes> {
        let mut row = serde_json::to_value(self).map_err(RegistryError::internal)?;
        later_actions::hide(&mut row);
        encode(&row)
    }

    /// The row that a change writes; nothing for a deletion.
    pub(crate) fn of(change: &ProjectChange, info: RecordInfo) -> Result<Option<Self>> {
        let row = |spec| Self { info, spec, secrets: Vec::new() };
        Ok(match change {
            ProjectChange::PutProject(project) => Some(row(project.to_json_with_secrets())),
            ProjectChange::PutRole(role) => {
                Some(row(serde_json::to_value(role).map_err(RegistryError::internal)?))
            }
            ProjectChange::PutRobot { robot, .. } => Some(Self {
                secrets: robot.secrets.clone(),
                ..row(serde_json::to_value(robot).map_err(RegistryError::internal)?)
            }),
            ProjectChange::DeleteProject(_)
            | ProjectChange::DeleteRole(_)
            | ProjectChange::DeleteRobot { .. } => None,
        })
    }
}

pub(crate) fn journal_key(revision: u64) -> String {
    format!("{JOURNAL}{revision:020}")
}

/// The beginning of the keys of the whole audit log, or of its copy for one project.
pub(crate) fn audit_prefix(project: Option<&str>) -> String {
    project.map_or_else(|| AUDIT.to_owned(), |project| format!("audit-of/{project}+"))
}

/// The end of the key of a revision's audit entries. The newest sort first.
pub(crate) fn audit_suffix(revision: u64) -> String {
    format!("{:020}", u64::MAX - revision)
}

/// The beginning of the keys with the last uses of a project's robots.
pub(crate) fn use_prefix(project: &str) -> String {
    format!("use/{project}+")
}

/// The key of the quota that a project had when it was deleted. It is neither a record nor in the
/// journal, so a release that does not know it never reads it.
pub(crate) fn kept_quota_key(project: &str) -> String {
    format!("quota/{project}")
}

pub(crate) fn encode(value: &impl Serialize) -> Result<Bytes> {
    serde_json::to_vec(value).map(Bytes::from).map_err(RegistryError::internal)
}

pub(crate) fn decode<T: DeserializeOwned>(key: &str, value: &[u8]) -> Result<T> {
    serde_json::from_slice(value).map_err(|error| unreadable(key, &error))
}

fn unreadable(key: &str, reason: &dyn std::fmt::Display) -> RegistryError {
    RegistryError::internal(format!(
        "cannot read the row `{key}` of the projects, which is damaged or of a newer release: {reason}"
    ))
}
