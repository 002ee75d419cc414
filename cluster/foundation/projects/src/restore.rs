//! Restores projects, roles and robots from the rows of a backup.
//!
//! Like the restore of images, it adds what is missing and changes nothing else. It undoes no
//! revocation: a project that exists keeps its members and robots, and the robots of one that was
//! deleted come back disabled. The placeholder of a lost project counts as missing.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde_json::Value;
use zot_config::projects::below_project;
use zot_contract::{
    CallContext, ProjectRow, ProjectRowRange, ProjectRowWrite, ProjectStorage, Result,
    project_rows_that_fit,
};
use zot_macros::boxed;

use crate::{
    audit::audit_rows,
    change::{AuditEntry, ChangeAuthor},
    layout::{HEAD, JOURNAL, JournalPosition, RECORDS, RecordKey, RecordRow, audit_prefix, decode},
    plan::TRANSACTION_RECORDS_MAX,
    robot::split_robot_login,
    rows::{StoredRows, move_head, range_of, unavailable},
};

/// How often a restore begins again, if other writers come first.
const ATTEMPTS_MAX: usize = 20;

/// The result of a restore.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoredProjects {
    /// An audit entry for each restored record. A `detail` says how it differs from the backup.
    pub entries: Vec<AuditEntry>,
    /// The projects of the backup whose names now belong to other projects.
    pub replaced: Vec<String>,
}

impl RestoredProjects {
    /// The name of the replaced project to which a repository of the backup belonged.
    pub fn replaced_project_of(&self, repository: &str) -> Option<&str> {
        self.replaced.iter().map(String::as_str).find(|it| below_project(it, repository).is_some())
    }
}

impl std::fmt::Display for RestoredProjects {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let count = |noun: &str| {
            let number = self.entries.iter().filter(|it| it.action.starts_with(noun)).count();
            format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
        };
        write!(f, "{}, {} and {}", count("project"), count("role"), count("robot"))
    }
}

/// The records of a backup. Projects come last: an interrupted restore finds them missing again,
/// and adds their robots.
type BackedUpRecords = BTreeMap<RecordKey, RecordRow>;

/// Restores the rows of a backup into a registry in this process: all projects, or those of some
/// `repositories`. It is safe to repeat.
///
/// # Errors
/// The rows cannot be read or written.
#[boxed]
pub async fn restore_projects(
    registry: Arc<dyn ProjectStorage>,
    backup: &[ProjectRow],
    repositories: Option<&[String]>,
    is_dry_run: bool,
) -> Result<RestoredProjects> {
    let rows = StoredRows::new(registry, Arc::new(CallContext::internal));
    let (mut revision, mut records, mut others) = (0_u64, BackedUpRecords::new(), Vec::new());
    for row in backup.iter().filter(|row| !row.key.starts_with(JOURNAL)) {
        if row.key == HEAD {
            revision = revision.max(decode::<JournalPosition>(HEAD, &row.value)?.revision);
        } else if row.key.starts_with(RECORDS) {
            let (key, record) =
                (RecordKey::parse(&row.key)?, RecordRow::decode(&row.key, &row.value)?);
            key.clone().change(Some(&row.value))?;
            // A backup of a database may have records that are newer than its head.
            revision = revision.max(record.info.revision);
            records.insert(key, record);
        } else {
            others.push(row);
        }
    }
    let mut restored = RestoredProjects::default();
    for _ in 0..ATTEMPTS_MAX {
        let mut head = rows.head().await?;
        let is_behind = head.revision < revision;
        let comparison = RecordComparison::read(&rows, &records, repositories, is_behind).await?;
        restored.replaced = comparison.replaced();
        let missing = comparison.missing(&rows, head.revision).await?;
        if is_dry_run {
            restored.entries = missing.into_iter().map(|(_, entry)| entry).collect();
            return Ok(restored);
        }
        if comparison.is_behind {
            add_absent(&rows, &others).await?;
        }
        if add_records(&rows, &mut head, revision, &missing, &mut restored).await? {
            return Ok(restored);
        }
    }
    Err(unavailable("the projects change all the time"))
}

/// The records of a backup beside those of the registry.
struct RecordComparison<'a> {
    backup: &'a BackedUpRecords,
    /// The registry's records for the keys of the backup, for the projects of its robots, and for
    /// the names above its projects.
    stored: BackedUpRecords,
    repositories: Option<&'a [String]>,
    /// Whether the registry's revision is lower than the backup's, as in a new database, or it has
    /// lost a project of the backup.
    is_behind: bool,
}

impl<'a> RecordComparison<'a> {
    async fn read(
        rows: &StoredRows,
        backup: &'a BackedUpRecords,
        repositories: Option<&'a [String]>,
        mut is_behind: bool,
    ) -> Result<Self> {
        let mut keys: BTreeSet<RecordKey> = backup.keys().cloned().collect();
        keys.extend(backup.keys().map(owner));
        keys.extend(backup.keys().flat_map(parents));
        let names: Vec<String> = keys.iter().map(RecordKey::row).collect();
        let values = rows.get_many(&names).await?;
        let mut stored = BackedUpRecords::new();
        for (key, value) in keys.into_iter().zip(values) {
            let Some(value) = value else { continue };
            let record = RecordRow::decode(&key.row(), &value)?;
            let is_original = |it: &RecordRow| {
                !it.info.is_placeholder && it.info.created_at == record.info.created_at
            };
            if record.info.is_placeholder && backup.get(&key).is_some_and(is_original) {
                is_behind = true;
            } else {
                stored.insert(key, record);
            }
        }
        Ok(Self { backup, stored, repositories, is_behind })
    }

    /// Whether the registry has the record of the backup, and not another of its name.
    fn is_kept(&self, key: &RecordKey) -> bool {
        let origin = |it: &RecordRow| (it.info.created_revision, it.info.created_at);
        self.stored.get(key).is_some_and(|it| Some(origin(it)) == self.backup.get(key).map(origin))
    }

    /// Whether another project has a name above this one. The longer name would win, and give some
    /// of its repositories to the members and the visibility of the backup.
    fn is_nested(&self, key: &RecordKey) -> bool {
        parents(key).iter().any(|parent| self.stored.contains_key(parent) && !self.is_kept(parent))
    }

    fn replaced(&self) -> Vec<String> {
        let mut replaced = Vec::new();
        for key in self.backup.keys() {
            if let RecordKey::Project(name) = key
                && (self.stored.contains_key(key) || self.is_nested(key))
                && !self.is_kept(key)
            {
                replaced.push(name.clone());
            }
        }
        replaced
    }

    /// Whether a record is restored. The robots of a project that no row defines, which is one of
    /// the file, are restored only into a registry that is behind.
    fn is_missing(&self, key: &RecordKey) -> bool {
        let owner = owner(key);
        let is_wanted = match (&owner, self.repositories) {
            _ if !self.backup.contains_key(&owner) => self.is_behind,
            _ if self.is_nested(&owner) => false,
            (RecordKey::Project(name), Some(repositories)) => {
                repositories.iter().any(|repository| below_project(name, repository).is_some())
            }
            _ => true,
        };
        is_wanted && !self.stored.contains_key(key) && !self.stored.contains_key(&owner)
    }

    /// The rows to write after the registry's `revision`, each with its audit entry.
    async fn missing(
        &self,
        rows: &StoredRows,
        revision: u64,
    ) -> Result<Vec<(ProjectRow, AuditEntry)>> {
        let (mut missing, mut deleted) = (Vec::new(), BTreeMap::<&str, bool>::new());
        for (key, record) in self.backup {
            if !self.is_missing(key) {
                continue;
            }
            let mut record = record.clone();
            let mut is_revoked = false;
            if let RecordKey::Project(project) | RecordKey::Robot(project, _) = key {
                is_revoked = match deleted.get(project.as_str()) {
                    Some(known) => *known,
                    None => was_deleted(rows, project, self.is_behind).await?,
                };
                deleted.insert(project, is_revoked);
            }
            let entry = match key {
                RecordKey::Role(name) => AuditEntry::new("", "role.restore", name, ""),
                RecordKey::Project(name) => {
                    if is_revoked {
                        // Otherwise the deletion would count for its new marker.
                        record.info.restored_revision = Some(revision + 1);
                    }
                    let detail = self.remove_lost_robots(&mut record);
                    AuditEntry::new(name, "project.restore", name, detail)
                }
                RecordKey::Robot(project, name) => {
                    let mut detail = "";
                    if is_revoked {
                        record.spec["disabled"] = Value::Bool(true);
                        detail = "disabled, because deleting its project revoked it";
                    }
                    AuditEntry::new(project, "robot.restore", name, detail)
                }
            };
            missing.push((ProjectRow { key: key.row(), value: record.encode()? }, entry));
        }
        Ok(missing)
    }

    /// Removes the members of a project that are robots which do not come back: somebody else could
    /// create a robot of that name. Returns a text that names them.
    fn remove_lost_robots(&self, project: &mut RecordRow) -> String {
        let mut lost = Vec::new();
        if let Some(members) = project.spec.get_mut("members").and_then(Value::as_array_mut) {
            members.retain(|member| {
                let login = member["user"].as_str().unwrap_or_default();
                let Some((project, name)) = split_robot_login(login) else { return true };
                let key = RecordKey::Robot(project.to_owned(), name.to_owned());
                let stays =
                    self.is_kept(&key) || (self.backup.contains_key(&key) && self.is_missing(&key));
                if !stays {
                    lost.push(login.to_owned());
                }
                stays
            });
        }
        if lost.is_empty() {
            return String::new();
        }
        format!("without the members {}, which were not restored", lost.join(", "))
    }
}

/// The project of a robot, or the record itself.
fn owner(key: &RecordKey) -> RecordKey {
    match key {
        RecordKey::Robot(project, _) => RecordKey::Project(project.clone()),
        RecordKey::Project(_) | RecordKey::Role(_) => key.clone(),
    }
}

/// The projects in which a project would be nested.
fn parents(key: &RecordKey) -> Vec<RecordKey> {
    let RecordKey::Project(name) = key else { return Vec::new() };
    name.match_indices('/').map(|(end, _)| RecordKey::Project(name[..end].to_owned())).collect()
}

/// Whether somebody has deleted a missing project. If the audit log no longer says, only a registry
/// that is behind can have lost it.
async fn was_deleted(rows: &StoredRows, project: &str, is_behind: bool) -> Result<bool> {
    let mut range = ProjectRowRange { rows_max: 1, ..range_of(audit_prefix(Some(project))) };
    let Some(last) = rows.next_page(&mut range).await?.entries.pop() else { return Ok(!is_behind) };
    let entries: Vec<AuditEntry> = decode(&last.key, &last.value)?;
    // The second is an entry of an interrupted restore that has found the deletion.
    Ok(entries.iter().any(|entry| {
        entry.action == "project.delete"
            || (entry.action == "robot.restore" && !entry.detail.is_empty())
    }))
}

async fn absent_keys(rows: &StoredRows, keys: Vec<String>) -> Result<BTreeSet<String>> {
    let values = rows.get_many(&keys).await?;
    Ok(keys.into_iter().zip(values).filter(|(_, it)| it.is_none()).map(|(key, _)| key).collect())
}

/// The writes for as many of the first rows as fit into a transaction.
fn first_writes(rows: &[&ProjectRow]) -> Vec<ProjectRowWrite> {
    let sizes = rows.iter().take(TRANSACTION_RECORDS_MAX).map(|row| row.value.len());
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
    missing: &[(ProjectRow, AuditEntry)],
    restored: &mut RestoredProjects,
) -> Result<bool> {
    let author = ChangeAuthor { actor: "zot restore".to_owned(), request: String::new() };
    let values: Vec<&ProjectRow> = missing.iter().map(|(row, _)| row).collect();
    let mut done = 0;
    while done < missing.len() || head.revision < revision {
        let mut writes = first_writes(&values[done..]);
        let entries: Vec<AuditEntry> =
            missing[done..done + writes.len()].iter().map(|(_, entry)| entry.clone()).collect();
        done += writes.len();
        let next = JournalPosition::after(head.revision.max(revision));
        writes.push(move_head(head, &next)?);
        writes.extend(audit_rows(entries.clone(), next.revision, &author)?);
        if !rows.write(&writes).await? {
            return Ok(false);
        }
        restored.entries.extend(entries);
        *head = next;
    }
    Ok(true)
}
