//! Groups backups by the registry that made them. Several registries may write to one directory,
//! often by mistake: a staging copy inherits the cron job of production.

use std::collections::{BTreeMap, BTreeSet};

use super::{BackupName, BackupRecord};

/// Identifies the registry that a backup was made of.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum BackupOwner {
    /// The origin that its backups record.
    Origin(String),
    /// The source of backups that record no origin, if no single origin matches it.
    Source(String),
}

/// Groups backups by registry, and keeps their order within each group.
///
/// Earlier releases recorded no origin. Their backups belong to the registry with the same source,
/// if there is exactly one.
#[must_use]
pub fn group_by_owner(
    backups: Vec<(BackupName, BackupRecord)>,
) -> BTreeMap<BackupOwner, Vec<(BackupName, BackupRecord)>> {
    let mut origins: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (_, backup) in &backups {
        origins.entry(backup.source.clone()).or_default().extend(backup.origin.clone());
    }
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (name, backup) in backups {
        let only = origins.get(&backup.source).filter(|origins| origins.len() == 1);
        let origin = backup.origin.as_ref().or(only.and_then(BTreeSet::first)).cloned();
        let owner =
            origin.map_or_else(|| BackupOwner::Source(backup.source.clone()), BackupOwner::Origin);
        groups.entry(owner).or_default().push((name, backup));
    }
    groups
}
