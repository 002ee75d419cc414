//! Lists and verifies backups. Needs no registry.

use serde::{Deserialize, Serialize};
use zot_admin::{AdminEvent, AdminProgress};
use zot_backup::{
    BackupName, BackupRecord, CheckedBackups, DamagedCopy, FoundBackups, find_backups, read_backup,
};
use zot_contract::BoxError;
use zot_macros::boxed;

use super::BackupLocation;

/// A backup in a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedBackup {
    /// Its name.
    pub backup: String,
    /// The stores that were copied.
    pub source: String,
    /// Identifies the registry. Earlier releases recorded none.
    pub origin: Option<String>,
    /// The repositories in it.
    pub repositories: usize,
    /// The tags in it.
    pub tags: usize,
    /// The bytes of all its content, which it may share with others.
    pub bytes: u64,
    /// How many images are not whole.
    pub incomplete: usize,
}

/// A file of a backup that is damaged or missing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DamagedBackup {
    /// A backup that needs it.
    pub backup: String,
    /// The image or repository that has it there.
    pub of: String,
    /// The content; empty for the description of a backup.
    pub digest: String,
    /// The damage.
    pub reason: String,
}

/// Lists the backups at a place, the oldest first, and remarks on those that cannot be read.
#[boxed]
pub async fn list_backups(
    place: &BackupLocation,
    take: &mut (dyn FnMut(AdminEvent) + Send),
) -> Result<Vec<ListedBackup>, BoxError> {
    let found = find_backups(place.open().await?.as_ref()).await?;
    found.unreadable.into_iter().for_each(|(_, reason)| take(AdminEvent::Remark(reason)));
    Ok(found.readable.into_iter().map(listed).collect())
}

fn listed((name, record): (BackupName, BackupRecord)) -> ListedBackup {
    ListedBackup {
        backup: name.to_string(),
        source: record.source,
        origin: record.origin,
        repositories: record.repositories.len(),
        tags: record.repositories.iter().map(|repository| repository.tags).sum(),
        bytes: record.bytes,
        incomplete: record.incomplete.len(),
    }
}

/// Reads and hashes one backup, or all of them. If `removes` is set, removes damaged files, so that
/// the next backup copies them again.
#[boxed]
pub async fn verify_backups(
    place: &BackupLocation,
    backup: Option<&str>,
    removes: bool,
    take: &mut (dyn FnMut(AdminEvent) + Send),
) -> Result<Vec<DamagedBackup>, BoxError> {
    let files = place.open().await?;
    let FoundBackups { readable: backups, unreadable } = match backup {
        Some(name) => {
            let name: BackupName = name.parse()?;
            let readable = vec![(name.clone(), read_backup(files.as_ref(), &name).await?)];
            FoundBackups { readable, unreadable: Vec::new() }
        }
        None => find_backups(files.as_ref()).await?,
    };
    if backups.is_empty() && unreadable.is_empty() {
        return Err(format!("`{}` has no complete backup", place.path().display()).into());
    }
    let output = parking_lot::Mutex::new(take);
    let on_progress = |response| output.lock()(response);
    let progress = |done: usize, all: usize| {
        on_progress(AdminEvent::Progress(AdminProgress {
            doing: "reading backups".to_owned(),
            done: done as u64,
            all: all as u64,
        }));
    };
    let checked = CheckedBackups::read(files.as_ref(), &backups, &progress).await?;
    on_progress(AdminEvent::Remark(format!(
        "read {} files with {} MB",
        checked.files,
        checked.bytes / 1_000_000
    )));
    if removes {
        checked.remove_damaged(files.as_ref()).await?;
    }
    let damaged = |DamagedCopy { digest, reason, backup, of }| DamagedBackup {
        backup: backup.to_string(),
        of,
        digest: digest.to_string(),
        reason,
    };
    let unreadable = unreadable.into_iter().map(|(backup, reason)| DamagedBackup {
        backup: backup.to_string(),
        of: "its description".to_owned(),
        digest: String::new(),
        reason,
    });
    Ok(unreadable.chain(checked.damaged.into_iter().map(damaged)).collect())
}
