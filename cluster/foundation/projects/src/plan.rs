//! Checks a transaction against a snapshot, and turns it into rows.

use std::collections::BTreeMap;

use zot_config::{ConfigProblem, join_problems, projects::Project};
use zot_contract::{PROJECT_ROW_BYTES_MAX, PROJECT_WRITES_MAX, ProjectRowWrite};

use crate::{
    audit::{TRANSACTION_AUDIT_ENTRIES_MAX, audit_rows},
    change::{ChangeAuthor, ProjectChange, ProjectTransaction},
    entry::{RecordInfo, RecordSource},
    error::ProjectWriteError,
    kept_quotas::keep_quota,
    layout::{JournalPosition, JournalRow, RecordKey, RecordRow, encode, journal_key},
    load::JOURNAL_ROWS,
    rows::move_head,
    snapshot::ProjectSnapshot,
    time::UtcTime,
};

/// The most records that one transaction changes. With the rows of the audit log, they fit into a
/// transaction of DynamoDB. A deleted project counts twice, because its quota stays in a row.
pub const TRANSACTION_RECORDS_MAX: usize = 40;

/// The most bytes of all rows of one transaction.
const TRANSACTION_BYTES_MAX: usize = 2 << 20;

/// The rows of a transaction.
pub(crate) struct PlannedCommit {
    pub(crate) position: JournalPosition,
    /// The snapshot after the transaction.
    pub(crate) snapshot: ProjectSnapshot,
    pub(crate) writes: Vec<ProjectRowWrite>,
}

type Checked<T> = Result<T, ProjectWriteError>;

pub(crate) fn plan(
    base: &ProjectSnapshot,
    author: &ChangeAuthor,
    transaction: ProjectTransaction,
) -> Checked<PlannedCommit> {
    let ProjectTransaction { changes, audit } = transaction;
    let position = JournalPosition::after(base.revision());
    let (mut next, now) = (base.successor(position.clone()), UtcTime::now());
    let created = RecordInfo {
        created_revision: position.revision,
        created_at: now,
        created_by: author.actor.clone(),
        ..RecordInfo::default()
    };
    let mut records = BTreeMap::new();
    for change in changes {
        // A project that replaces a placeholder is a new one.
        let before = next.info_before(&change).filter(|info| !info.is_placeholder);
        let before = before.unwrap_or(&created).clone();
        check_alone(&change, &before)?;
        let info = RecordInfo { revision: position.revision, updated_at: now, ..before };
        next.apply(change.clone(), info.clone());
        records.insert(RecordKey::of(&change), (change, info));
    }
    if records.len() > TRANSACTION_RECORDS_MAX || audit.len() > TRANSACTION_AUDIT_ENTRIES_MAX {
        return Err(too_many());
    }
    let (mut writes, mut keys) = (vec![move_head(base.position(), &position)?], Vec::new());
    for (key, (change, info)) in records {
        check_references(&change, base, &next)?;
        keys.push(key.row());
        if let ProjectChange::DeleteProject(name) = &change {
            writes.push(keep_quota(base, name)?);
        }
        writes.push(record_write(key, &change, info)?);
    }
    let journal = JournalRow { id: position.id.clone(), parent: base.position().id.clone(), keys };
    writes.push(ProjectRowWrite::put(journal_key(position.revision), encode(&journal)?));
    if position.revision > JOURNAL_ROWS {
        writes.push(ProjectRowWrite::delete(journal_key(position.revision - JOURNAL_ROWS)));
    }
    writes.extend(audit_rows(audit, position.revision, author)?);
    let sizes = || writes.iter().filter_map(|write| write.value.as_ref()).map(|value| value.len());
    if writes.len() > PROJECT_WRITES_MAX
        || sizes().any(|size| size > PROJECT_ROW_BYTES_MAX)
        || sizes().sum::<usize>() > TRANSACTION_BYTES_MAX
    {
        return Err(too_many());
    }
    Ok(PlannedCommit { position, snapshot: next, writes })
}

fn too_many() -> ProjectWriteError {
    ProjectWriteError::TooLarge("these changes are too many to be made at once: split them".into())
}

fn record_write(
    key: RecordKey,
    change: &ProjectChange,
    info: RecordInfo,
) -> Checked<ProjectRowWrite> {
    let row = key.row();
    let Some(record) = RecordRow::of(change, info)? else {
        return Ok(ProjectRowWrite::delete(row));
    };
    let value = record.encode()?;
    if value.len() > PROJECT_ROW_BYTES_MAX {
        return Err(ProjectWriteError::TooLarge(format!(
            "{} would have {} bytes, the limit is {PROJECT_ROW_BYTES_MAX}: remove some of its entries",
            subject(&key),
            value.len()
        )));
    }
    // A row that cannot be read would stop every process.
    key.change(Some(&value))?;
    Ok(ProjectRowWrite::put(row, value))
}

fn subject(key: &RecordKey) -> String {
    match key {
        RecordKey::Project(name) => format!("project `{}`", name.escape_debug()),
        RecordKey::Role(name) => format!("role `{}`", name.escape_debug()),
        RecordKey::Robot(_, name) => format!("robot `{}`", name.escape_debug()),
    }
}

fn invalid(change: &ProjectChange, reason: &str) -> Checked<()> {
    Err(ProjectWriteError::Invalid(format!("{} {reason}", subject(&RecordKey::of(change)))))
}

/// Checks the syntax of a change, and that its record is not read-only.
fn check_alone(change: &ProjectChange, before: &RecordInfo) -> Checked<()> {
    match before.source {
        RecordSource::BuiltIn => return invalid(change, "is built in, and cannot be changed"),
        RecordSource::File => {
            return invalid(change, "is defined in the configuration file: change it there");
        }
        RecordSource::Api => {}
    }
    let problems: Vec<ConfigProblem> = match change {
        ProjectChange::PutProject(project) => project.problems(),
        ProjectChange::PutRole(role) => role.problems(),
        ProjectChange::PutRobot { robot, .. } => robot.problems(),
        ProjectChange::DeleteProject(_)
        | ProjectChange::DeleteRole(_)
        | ProjectChange::DeleteRobot { .. } => Vec::new(),
    };
    if problems.is_empty() {
        return Ok(());
    }
    invalid(change, &format!("is invalid: {}", join_problems(&problems)))
}

/// Checks that the records agree with each other after the whole transaction.
fn check_references(
    change: &ProjectChange,
    base: &ProjectSnapshot,
    next: &ProjectSnapshot,
) -> Checked<()> {
    let has_role = |project: &Project, role: &str| project.members.iter().any(|it| it.role == role);
    match change {
        ProjectChange::PutProject(project) => {
            let before = base.project(&project.name);
            if let Some(other) = next.overlapping(&project.name).filter(|_| before.is_none()) {
                return invalid(change, &format!("overlaps the project `{}`", other.name()));
            }
            // A role that has left the file does not block other changes.
            let is_new = |role: &str| !before.is_some_and(|it| has_role(&it.project, role));
            let mut roles = project.members.iter().map(|member| member.role.as_str());
            match roles.find(|role| next.role(role).is_none() && is_new(role)) {
                Some(role) => invalid(change, &format!("names the unknown role `{role}`")),
                None => Ok(()),
            }
        }
        ProjectChange::DeleteRole(role) => {
            match next.projects().find(|entry| has_role(&entry.project, role)) {
                Some(entry) => invalid(
                    change,
                    &format!("is in use: give the members of `{}` another first", entry.name()),
                ),
                None => Ok(()),
            }
        }
        ProjectChange::PutRobot { project, .. } if next.project(project).is_none() => {
            invalid(change, &format!("is of the unknown project `{}`", project.escape_debug()))
        }
        ProjectChange::PutRobot { project, .. }
            if next.project(project).is_some_and(|entry| entry.info.is_placeholder) =>
        {
            invalid(change, &format!("is of the lost project `{project}`: create that again first"))
        }
        ProjectChange::PutRobot { .. }
        | ProjectChange::PutRole(_)
        | ProjectChange::DeleteProject(_)
        | ProjectChange::DeleteRobot { .. } => Ok(()),
    }
}
