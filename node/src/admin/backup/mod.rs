//! `zot backup`: copies everything that the stores have, while the registry runs or while it is
//! stopped.
//!
//! The process that has the metadata only lists the content (`list.rs`), and pauses garbage
//! collection for as long as the command is connected. The command reads and writes the content
//! itself. So it can write where the registry may not, with credentials that the registry does not
//! have, and it ends alone.

mod choice;
mod inspect;
mod list;
mod lost_projects;
mod origin;
mod place;
mod restore;
mod spool;

use std::{
    collections::{BTreeMap, btree_map::Entry},
    num::NonZeroUsize,
    sync::Arc,
};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use zot_admin::{AdminEvent, AdminOperation, AdminProgress, RegistryOrigin};
use zot_backup::{BackupWriter, ExpiredBackups, IncompleteImage};
use zot_config::{Config, storage::StoreConfig};
use zot_contract::BoxError;
use zot_oci::RepositoryName;
use zot_ports::{backups::BackupFiles, blobs::BlobStore};

use super::{ControlError, client::send_request_during};
use crate::{gates::route_of, stores};
use spool::ContentSpool;

pub use inspect::{DamagedBackup, ListedBackup, list_backups, verify_backups};
pub use origin::registry_origin;
pub use place::BackupLocation;
pub use restore::RestoredRepository;

/// The result of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinishedBackup {
    /// Its name.
    pub backup: String,
    /// The repositories in it.
    pub repositories: usize,
    /// The tags in it.
    pub tags: usize,
    /// The bytes of all its content.
    pub bytes: u64,
    /// The files that had to be copied, because no earlier backup had them.
    pub copied_files: usize,
    /// Their bytes.
    pub copied_bytes: u64,
    /// Images that are not whole, because the registry could not read a part of them.
    pub incomplete: Vec<IncompleteImage>,
    /// Old backups that were removed.
    pub removed: Vec<String>,
}

/// Copies everything to `place`, and removes this registry's backups there but the last `keep`.
pub async fn back_up(
    config: &Config,
    place: &BackupLocation,
    keep: Option<NonZeroUsize>,
    take: &mut (dyn FnMut(AdminEvent) + Send),
) -> Result<FinishedBackup, ControlError> {
    let RegistryOrigin { source, origin } = registry_origin(config).await.map_err(failed)?;
    let files = place.open_to_write(config).await.map_err(ControlError::Failed)?;
    let writer =
        BackupWriter::begin(Arc::clone(&files), source, origin.clone()).await.map_err(failed)?;
    let (spool, listed) = ContentSpool::new(&files.scratch()).map_err(failed)?;
    let output = Mutex::new(take);
    let on_progress = |response| output.lock()(response);
    let copying = async {
        listed.await?;
        copy(config, writer, &spool, &|progress| on_progress(AdminEvent::Progress(progress))).await
    };
    let mut gather = |response| match response {
        AdminEvent::Item(part) => {
            spool.take(&part, &|progress| on_progress(AdminEvent::Progress(progress)))
        }
        other => on_progress(other),
    };
    let mut finished =
        send_request_during(config, &AdminOperation::ListContent, &mut gather, copying, completion)
            .await
            .and_then(|copied| copied.map_err(failed));
    if let (Some(keep), Ok(finished)) = (keep, &mut finished) {
        let remark = |text: String| on_progress(AdminEvent::Remark(text));
        finished.removed =
            expire(files.as_ref(), &origin, keep, finished, &remark).await.map_err(failed)?;
    }
    // If this fails, a bucket refuses other backups for a minute.
    files.close().await.ok();
    finished
}

/// Returns the operation that records a backup, if it has all tagged images.
fn completion(copied: &Result<FinishedBackup, BoxError>) -> Option<AdminOperation> {
    let is_complete = copied.as_ref().ok()?.incomplete.iter().all(|image| image.untagged);
    is_complete.then_some(AdminOperation::RecordBackup)
}

fn failed(error: impl Into<BoxError>) -> ControlError {
    ControlError::Failed(error.into())
}

/// Copies the listed content.
async fn copy(
    config: &Config,
    writer: BackupWriter,
    spool: &ContentSpool,
    on_progress: &(dyn Fn(AdminProgress) + Send + Sync),
) -> Result<FinishedBackup, BoxError> {
    let mut blobs: BTreeMap<String, Arc<dyn BlobStore>> = BTreeMap::new();
    for (_, store) in config.storage.stores() {
        if let Entry::Vacant(entry) = blobs.entry(store.location()) {
            entry.insert(stores::open_bytes(store).await?);
        }
    }
    let default = stores::open_bytes(&config.storage.default).await?;
    let blobs_of = |name: &RepositoryName| {
        Arc::clone(blobs.get(&store_of(config, name).location()).unwrap_or(&default))
    };
    let missing = writer.check_room(spool.parts()?).await?;
    let progress = |done: usize, all: usize| {
        on_progress(AdminProgress {
            doing: "copying content".to_owned(),
            done: done as u64,
            all: all as u64,
        })
    };
    let (name, record, copied) = writer.copy(spool.parts()?, &blobs_of, missing, &progress).await?;
    Ok(FinishedBackup {
        backup: name.to_string(),
        repositories: record.repositories.len(),
        tags: record.repositories.iter().map(|repository| repository.tags).sum(),
        bytes: record.bytes,
        copied_files: copied.files,
        copied_bytes: copied.bytes,
        incomplete: record.incomplete,
        removed: Vec::new(),
    })
}

/// The section of the store that has a repository.
fn store_of<'a>(config: &'a Config, repository: &RepositoryName) -> &'a StoreConfig {
    route_of(repository)
        .and_then(|route| config.storage.sub_paths.get(&route))
        .unwrap_or(&config.storage.default)
}

/// Removes old backups, unless the new one cannot replace them.
async fn expire(
    files: &dyn BackupFiles,
    origin: &str,
    keep: NonZeroUsize,
    finished: &FinishedBackup,
    remark: &(dyn Fn(String) + Send + Sync),
) -> Result<Vec<String>, BoxError> {
    if finished.incomplete.iter().any(|image| !image.untagged) {
        remark("all older backups stay, because this one is incomplete".to_owned());
        return Ok(Vec::new());
    }
    let ExpiredBackups { removed, kept, foreign, .. } =
        ExpiredBackups::remove(files, origin, keep).await?;
    if let Some((name, backup)) = foreign.last() {
        let others = foreign.len();
        let last = origin::describe(name, backup);
        remark(format!(
            "{others} backups of another registry stay, up to {last}: give each registry a directory of its own. \
             If they are from before this registry was moved, remove their files in `backups` when you no longer need them"
        ));
    }
    if let Some(name) = kept.last() {
        let others = kept.len();
        let tags = finished.tags;
        remark(format!(
            "{others} older backups stay, up to {name}, because they have more than twice as many tags as this one, which has {tags}; \
             if that is right, remove their files in `backups`"
        ));
    }
    Ok(removed.iter().map(ToString::to_string).collect())
}
