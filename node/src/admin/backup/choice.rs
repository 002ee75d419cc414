//! Chooses the backup that `zot restore` uses, and tells the operator of the alternatives.

use zot_admin::RestoreRequest;
use zot_backup::{BackupName, BackupRecord, FoundBackups};
use zot_oci::RepositoryName;

use super::origin::{default_backups, describe};

/// The backup to restore.
pub(super) struct ChosenBackup {
    pub(super) name: BackupName,
    /// Only with the requested repositories.
    pub(super) record: BackupRecord,
    pub(super) remarks: Vec<String>,
}

/// Returns the backup that a request names, or else the last one of its registry.
pub(super) fn choose(
    request: &RestoreRequest,
    found: &FoundBackups,
) -> Result<ChosenBackup, String> {
    let (name, mut record) = match &request.backup {
        Some(wanted) => named(request, found, wanted)?,
        None => last_own(request, found)?,
    };
    let wanted = || request.repositories.iter();
    // A registry that lost its disk has a new origin, but the same source.
    let alike = found.readable.iter().filter(|(_, other)| other.source == record.source);
    if let Some(missing) = wanted().find(|repository| !has(&record, repository)) {
        let with_all = alike.rev().find(|(_, other)| wanted().all(|name| has(other, name)));
        let hint = with_all.map(|(other, _)| {
            format!("; the last one that has it is {other}: add `--from {other}`")
        });
        let hint = hint.unwrap_or_default();
        return Err(format!("the backup {name} has no repository {missing}{hint}"));
    }
    let mut remarks: Vec<String> = found.unreadable.iter().map(|(_, why)| why.clone()).collect();
    let is_fuller = |(other, backup): &&(BackupName, BackupRecord)| {
        *other < name && tags(backup) > tags(&record).saturating_mul(2)
    };
    if let Some((fuller, backup)) = alike.rev().find(is_fuller).filter(|_| request.backup.is_none())
    {
        let (few, many) = (tags(&record), tags(backup));
        let remark = format!(
            "the last backup, {name}, has {few} tags, but the earlier {fuller} has {many}: to restore that one, add `--from {fuller}`"
        );
        if record.repositories.is_empty() {
            return Err(remark);
        }
        remarks.push(remark);
    }
    remarks.extend(remark_on_origin(request, found, &name, &record));
    if !request.repositories.is_empty() {
        record.repositories.retain(|repository| wanted().any(|name| *name == repository.name));
    }
    Ok(ChosenBackup { name, record, remarks })
}

fn named(
    request: &RestoreRequest,
    found: &FoundBackups,
    wanted: &str,
) -> Result<(BackupName, BackupRecord), String> {
    let is_wanted = |name: &BackupName| name.to_string() == wanted;
    if let Some((_, reason)) = found.unreadable.iter().find(|(name, _)| is_wanted(name)) {
        return Err(reason.clone());
    }
    let place = request.directory.display();
    let backup = found.readable.iter().find(|(name, _)| is_wanted(name)).cloned();
    backup.ok_or_else(|| {
        format!("`{place}` has no backup {wanted}; `zot backup list {place}` shows all")
    })
}

fn last_own(
    request: &RestoreRequest,
    found: &FoundBackups,
) -> Result<(BackupName, BackupRecord), String> {
    let place = request.directory.display();
    let own = default_backups(request.registry.as_ref(), found.readable.clone()).map_err(|last| {
        format!("`{place}` has backups of several registries, and none of this one: choose one with `--from`. The last ones are {last}")
    });
    // A newer backup that cannot be read may be this registry's.
    match (own?.pop(), found.unreadable.last()) {
        (Some((name, _)), Some((unreadable, reason))) if *unreadable > name => {
            Err(format!("{reason}. To restore the last readable backup, add `--from {name}`"))
        }
        (Some(last), _) => Ok(last),
        (None, Some((_, reason))) => Err(reason.clone()),
        (None, None) => Err(format!("`{place}` has no complete backup")),
    }
}

fn remark_on_origin(
    request: &RestoreRequest,
    found: &FoundBackups,
    name: &BackupName,
    record: &BackupRecord,
) -> Option<String> {
    let chosen = describe(name, record);
    let (newest, backup) = found.readable.last()?;
    if request.backup.is_none() && newest != name {
        let newest = describe(newest, backup);
        return Some(format!(
            "using the backup {chosen}; the newer {newest} is of another registry, and needs `--from`"
        ));
    }
    let (own, origin) = request.registry.as_ref().zip(record.origin.as_ref())?;
    (own.origin != *origin)
        .then(|| format!("using the backup {chosen}, which another registry made"))
}

fn has(backup: &BackupRecord, name: &RepositoryName) -> bool {
    backup.repositories.iter().any(|repository| repository.name == *name)
}

fn tags(backup: &BackupRecord) -> usize {
    backup.repositories.iter().map(|repository| repository.tags).sum()
}
