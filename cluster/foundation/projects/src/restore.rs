//! Restores projects, roles and robots from the rows of a backup.
//!
//! Like the restore of images, it adds what is missing and changes nothing else. A project that
//! exists keeps its members and robots, so a restore undoes no revocation in it.

use std::{collections::BTreeSet, sync::Arc};

use zot_contract::{
    CallContext, PROJECT_WRITES_MAX, ProjectRow, ProjectRowWrite, Projects, Result,
    project_rows_that_fit,
};
use zot_macros::boxed;

use crate::{
    audit::audit_rows,
    change::{AuditEntry, ChangeAuthor},
    layout::{HEAD, JOURNAL, JournalPosition, RECORDS, RecordKey, RecordRow, decode},
    rows::{StoredRows, move_head, unavailable},
};

/// How often a restore begins again, if other writers come first.
const ATTEMPTS_MAX: usize = 20;

/// The numbers of restored records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RestoredProjects {
    /// Projects.
    pub projects: usize,
    /// Roles.
    pub roles: usize,
    /// Robots.
    pub robots: usize,
}

impl RestoredProjects {
    fn count(&mut self, key: &RecordKey) {
        match key {
            RecordKey::Project(_) => self.projects += 1,
            RecordKey::Role(_) => self.roles += 1,
            RecordKey::Robot(..) => self.robots += 1,
        }
    }
}

impl std::fmt::Display for RestoredProjects {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let count = |number: usize, noun: &str| {
            format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
        };
        let (projects, roles) = (count(self.projects, "project"), count(self.roles, "role"));
        write!(f, "{projects}, {roles} and {}", count(self.robots, "robot"))
    }
}

/// Whether a registry in this process has ever stored a project or a role.
///
/// # Errors
/// The rows cannot be read.
#[boxed]
pub async fn has_stored_projects(registry: Arc<dyn Projects>) -> Result<bool> {
    let rows = StoredRows::new(registry, Arc::new(CallContext::internal));
    Ok(rows.head().await?.revision > 0)
}

/// Restores the rows of a backup into a registry in this process. It is safe to repeat.
///
/// # Errors
/// The rows cannot be read or written.
#[boxed]
pub async fn restore_projects(
    registry: Arc<dyn Projects>,
    backup: &[ProjectRow],
    is_dry_run: bool,
) -> Result<RestoredProjects> {
    let rows = StoredRows::new(registry, Arc::new(CallContext::internal));
    let (mut revision, mut records, mut others) = (0_u64, Vec::new(), Vec::new());
    for row in backup.iter().filter(|row| !row.key.starts_with(JOURNAL)) {
        if row.key == HEAD {
            revision = revision.max(decode::<JournalPosition>(HEAD, &row.value)?.revision);
        } else if row.key.starts_with(RECORDS) {
            // A backup of a database may have records that are newer than its head.
            revision = revision.max(decode::<RecordRow>(&row.key, &row.value)?.info.revision);
            let key = RecordKey::parse(&row.key)?;
            key.clone().change(Some(&row.value))?;
            records.push((key, row));
        } else {
            others.push(row);
        }
    }
    // Projects come last: an interrupted restore finds them missing again, and adds their robots.
    records.sort_by(|(one, _), (other, _)| one.cmp(other));
    let mut restored = RestoredProjects::default();
    for _ in 0..ATTEMPTS_MAX {
        let mut head = rows.head().await?;
        let is_behind = head.revision < revision;
        let missing = missing_records(&rows, &records, is_behind).await?;
        if is_dry_run {
            missing.iter().for_each(|(key, _)| restored.count(key));
            return Ok(restored);
        }
        if is_behind {
            add_absent(&rows, &others).await?;
        }
        if add_records(&rows, &mut head, revision, &missing, &mut restored).await? {
            return Ok(restored);
        }
    }
    Err(unavailable("the projects change all the time"))
}

/// A record of the backup.
type BackedUp<'a> = (RecordKey, &'a ProjectRow);

/// The records to restore. The robots of a project that no row defines, which is one of the file,
/// are restored only into a registry that `is_behind` the backup.
async fn missing_records<'a>(
    rows: &StoredRows,
    records: &[BackedUp<'a>],
    is_behind: bool,
) -> Result<Vec<BackedUp<'a>>> {
    let owner = |key: &RecordKey| match key {
        RecordKey::Robot(project, _) => RecordKey::Project(project.clone()).row(),
        RecordKey::Project(_) | RecordKey::Role(_) => key.row(),
    };
    let in_backup: BTreeSet<String> = records.iter().map(|(key, _)| key.row()).collect();
    let mut keys = in_backup.clone();
    keys.extend(records.iter().map(|(key, _)| owner(key)));
    let absent = absent_keys(rows, keys.into_iter().collect()).await?;
    let is_missing = |key: &RecordKey| {
        let owner = owner(key);
        absent.contains(&key.row())
            && absent.contains(&owner)
            && (is_behind || in_backup.contains(&owner))
    };
    Ok(records.iter().filter(|(key, _)| is_missing(key)).cloned().collect())
}

async fn absent_keys(rows: &StoredRows, keys: Vec<String>) -> Result<BTreeSet<String>> {
    let values = rows.get_many(&keys).await?;
    Ok(keys.into_iter().zip(values).filter(|(_, it)| it.is_none()).map(|(key, _)| key).collect())
}

/// The writes for as many of the first rows as fit into a transaction, beside the head and an audit
/// entry.
fn first_writes(rows: &[&ProjectRow]) -> Vec<ProjectRowWrite> {
    let sizes = rows.iter().take(PROJECT_WRITES_MAX - 2).map(|row| row.value.len());
    let first = rows.iter().take(project_rows_that_fit(sizes));
    first.map(|row| ProjectRowWrite::put(row.key.clone(), row.value.clone())).collect()
}

/// Adds the rows of the audit log and of the last uses.
async fn add_absent(rows: &StoredRows, others: &[&ProjectRow]) -> Result<()> {
    let keys: Vec<String> = others.iter().map(|row| row.key.clone()).collect();
    let absent = absent_keys(rows, keys).await?;
    let missing: Vec<&ProjectRow> =
        others.iter().copied().filter(|row| absent.contains(&row.key)).collect();
    let mut done = 0;
    while done < missing.len() {
        let writes = first_writes(&missing[done..]);
        done += writes.len();
        rows.write(&writes).await?;
    }
    Ok(())
}

/// Adds records, and moves the head past the backup's `revision`. These transactions have no row in
/// the journal, so every process reads all records. Returns `false` if another writer came between.
async fn add_records(
    rows: &StoredRows,
    head: &mut JournalPosition,
    revision: u64,
    missing: &[BackedUp<'_>],
    restored: &mut RestoredProjects,
) -> Result<bool> {
    let author = ChangeAuthor { actor: "zot restore".to_owned(), request: String::new() };
    let values: Vec<&ProjectRow> = missing.iter().map(|(_, row)| *row).collect();
    let mut done = 0;
    while done < missing.len() || head.revision < revision {
        let (mut writes, mut counted) = (first_writes(&values[done..]), *restored);
        missing[done..done + writes.len()].iter().for_each(|(key, _)| counted.count(key));
        done += writes.len();
        let next = JournalPosition::after(head.revision.max(revision));
        writes.push(move_head(head, &next)?);
        if done == missing.len() {
            let entry = AuditEntry::new("", "backup.restore", "", format!("restored {counted}"));
            writes.extend(audit_rows(vec![entry], next.revision, &author)?);
        }
        if !rows.write(&writes).await? {
            return Ok(false);
        }
        (*head, *restored) = (next, counted);
    }
    Ok(true)
}
