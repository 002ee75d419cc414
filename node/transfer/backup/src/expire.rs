//! Removes old backups, and the content that only they had.

use std::{collections::HashSet, num::NonZeroUsize};

use zot_macros::boxed;
use zot_oci::{Digest, DigestAlgorithm};
use zot_ports::{Error, Result, backups::BackupFiles};
use zot_runtime::telemetry::chain;

use super::{
    BackupName, BackupOwner, BackupRecord, group_by_owner,
    record::{content_file, read_backups, read_repository},
};

/// The outcome of removing old backups.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ExpiredBackups {
    /// The removed backups.
    pub removed: Vec<BackupName>,
    /// Old backups that stay, because they have more than twice as many tags as the last one.
    pub kept: Vec<BackupName>,
    /// The backups of other registries, which all stay.
    pub foreign: Vec<(BackupName, BackupRecord)>,
    /// The bytes that became free.
    pub bytes: u64,
}

impl ExpiredBackups {
    /// Removes all backups of the registry with this `origin` but the last `keep`.
    ///
    /// One that has more than twice as many tags as the last one stays: the registry may have been
    /// emptied by mistake.
    ///
    /// # Errors
    /// Fails, and removes no content, if the description of a backup that stays cannot be read.
    #[boxed]
    pub async fn remove(files: &dyn BackupFiles, origin: &str, keep: NonZeroUsize) -> Result<Self> {
        let mut groups = group_by_owner(read_backups(files).await?);
        let mut backups =
            groups.remove(&BackupOwner::Origin(origin.to_owned())).unwrap_or_default();
        let mut foreign: Vec<_> = groups.into_values().flatten().collect();
        foreign.sort_by(|(one, _), (other, _)| one.cmp(other));
        let tags = |(_, backup): &(BackupName, BackupRecord)| {
            backup.repositories.iter().map(|repository| repository.tags).sum::<usize>()
        };
        let last = backups.last().map(tags).unwrap_or_default();
        let old = backups.len().saturating_sub(keep.get());
        let (kept, removed): (Vec<_>, Vec<_>) =
            backups.drain(..old).partition(|backup| tags(backup) > last.saturating_mul(2));
        let name = |(name, _): (BackupName, BackupRecord)| name;
        let mut expired =
            Self { kept: kept.iter().cloned().map(name).collect(), foreign, ..Self::default() };
        if removed.is_empty() {
            return Ok(expired);
        }
        let staying: Vec<_> =
            kept.iter().chain(&backups).chain(&expired.foreign).map(|(_, backup)| backup).collect();
        let needed = needed(files, &staying).await?;
        for (name, _) in removed {
            files.remove(&name.file()).await?;
            expired.removed.push(name);
        }
        // An interrupted removal leaves content that no backup needs, but never a backup that lacks
        // content.
        files.sync().await?;
        for algorithm in DigestAlgorithm::ALL {
            for (name, size) in files.list(&format!("blobs/{algorithm}")).await? {
                if let Ok(digest) = format!("{algorithm}:{name}").parse::<Digest>()
                    && !needed.contains(&digest)
                {
                    files.remove(&content_file(&digest)).await?;
                    expired.bytes += size;
                }
            }
        }
        Ok(expired)
    }
}

/// All content that some backups refer to.
async fn needed(files: &dyn BackupFiles, backups: &[&BackupRecord]) -> Result<HashSet<Digest>> {
    let mut needed = HashSet::new();
    for backup in backups {
        needed.insert(backup.users.digest);
        needed.extend(backup.projects.as_ref().map(|projects| projects.digest));
        needed.extend(backup.image_use.as_ref().map(|content| content.digest));
        for repository in &backup.repositories {
            // Backups share the records of repositories that did not change.
            if needed.insert(repository.record.digest) {
                let record = read_repository(files, repository).await.map_err(|error| {
                    Error::backups(
                        files.location(),
                        format!("old backups stay, because {}", chain(&error)),
                    )
                })?;
                needed.extend(record.contents().map(|content| content.digest));
            }
        }
    }
    Ok(needed)
}
