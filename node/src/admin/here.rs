//! Opens the stores for one command, if no process listens on the control socket.

use std::{
    fs,
    future::pending,
    io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use futures::{FutureExt as _, future::FusedFuture as _};
use tempfile::TempDir;
use tokio::sync::mpsc;
use zot_admin::{AdminEvent, AdminOperation, AdminProgress, AdminResponses};
use zot_config::Config;
use zot_contract::Registry;
use zot_runtime::tasks::BackgroundTasks;

use super::{ControlError, NodeAdministration};
use crate::{
    RepositoryOwnership, StorageNode,
    jobs::adoption,
    stores::{self, StoreUser},
};

/// The longest time for saving what the command changed.
const CLOSE_WITHIN: Duration = Duration::from_secs(60);

/// Opens the stores and executes a request.
pub(super) async fn execute(
    config: &Config,
    request: &AdminOperation,
    take: &mut (dyn FnMut(AdminEvent) + Send),
) -> Result<(), ControlError> {
    execute_during(config, request, take, pending::<()>(), |_| None).await.map(drop)
}

/// Opens the stores, and lets `work` use them.
pub(super) async fn with_registry<T>(
    config: &Config,
    take: &mut (dyn FnMut(AdminEvent) + Send),
    work: impl AsyncFnOnce(Arc<dyn Registry>) -> T,
) -> Result<T, ControlError> {
    check_metadata(config, false).await?;
    let (config, _temporary) = for_command(config, false)?;
    let node = open(&config, take).await?;
    let done = match node.private_copies().expect_guarded().await {
        Ok(()) => Ok(work(node.registry_for_others()).await),
        Err(exposed) => Err(ControlError::Failed(exposed)),
    };
    node.close(CLOSE_WITHIN).await.map_err(|error| ControlError::Failed(error.into()))?;
    done
}

/// Returns a configuration as a command uses it, and the temporary directory that it may need. That
/// has to stay until the stores are closed.
fn for_command(
    config: &Config,
    needs_upstreams: bool,
) -> Result<(Config, Option<TempDir>), ControlError> {
    let mut config = config.clone();
    // They have directories of their own, and few commands need them.
    config.storage.all.blob_cache = None;
    // The entries stay, because they say which repositories are private.
    config.extensions.sync.iter_mut().for_each(|sync| sync.enable &= needs_upstreams);
    // Changes of a command are queued for other sites. It shows only what is here.
    for site in config.extensions.replication.iter_mut().flat_map(|it| &mut it.sites) {
        site.pull_at_once = zot_config::extensions::PullAtOnce::Never;
    }
    let temporary = zot_process::provide_temporary_directory(&mut config)
        .map_err(|error| ControlError::Failed(error.into()))?;
    Ok((config, temporary))
}

/// Opens the stores and executes a request, until it or `work` has ended. Returns the result of the
/// work if that ended first, once the operation for `afterwards` has been tried.
pub(super) async fn execute_during<T>(
    config: &Config,
    request: &AdminOperation,
    take: &mut (dyn FnMut(AdminEvent) + Send),
    work: impl Future<Output = T>,
    afterwards: fn(&T) -> Option<AdminOperation>,
) -> Result<Option<T>, ControlError> {
    let is_migration = *request == AdminOperation::Migrate;
    check_metadata(config, is_migration).await?;
    let (config, _temporary) = for_command(config, needs_upstreams(request))?;
    let node = Arc::new(open(&config, take).await?);
    for (_, tree) in node.adoptions() {
        if is_migration {
            adoption::expect_adoptable(&config).map_err(ControlError::Failed)?;
        } else if tree.has_adopted().await.is_ok_and(|has_adopted| !has_adopted) {
            take(AdminEvent::Remark(format!(
                "the images in `{}` are left out: `zot migrate` or a start adopts them",
                tree.location()
            )));
        }
    }
    // Other processes that use a shared store may be of an older release, so that its format has to
    // stay.
    let format = if stores::are_shared(&config) { 0 } else { zot_storage::format::FORMAT };
    let (sender, mut responses) = AdminResponses::channel();
    let executing = NodeAdministration::for_command(Arc::clone(&node), format)
        .run(request.clone().into(), sender);
    let mut executing = Box::pin(executing.fuse());
    let taking = async move {
        while let Some(response) = responses.recv().await {
            take(response);
        }
    };
    let outcome = tokio::select! {
        (outcome, ()) = async { tokio::join!(&mut executing, taking) } => outcome.map(|()| None),
        done = work => Ok(Some(done)),
    };
    if !executing.is_terminated() {
        // The request sees that its receiver is gone, and releases what it holds in the stores. Its
        // result no longer matters.
        tokio::time::timeout(CLOSE_WITHIN, executing).await.ok();
    }
    let next = outcome.as_ref().ok().and_then(Option::as_ref).and_then(afterwards);
    if let Some(operation) = next {
        let (sender, _responses) = AdminResponses::channel();
        let administration = NodeAdministration::for_command(Arc::clone(&node), format);
        administration.run(operation.into(), sender).await.ok();
    }
    let closed = node.close(CLOSE_WITHIN).await;
    outcome.and_then(|done| closed.map(|()| done).map_err(Into::into)).map_err(ControlError::Failed)
}

fn needs_upstreams(operation: &AdminOperation) -> bool {
    use AdminOperation::{AcceptImages, CopyImages, ListCopies};
    matches!(operation, ListCopies | CopyImages { .. } | AcceptImages { .. })
}

/// Opens the stores. If they have no metadata yet, that takes long and shows its progress.
async fn open(
    config: &Config,
    take: &mut (dyn FnMut(AdminEvent) + Send),
) -> Result<StorageNode, ControlError> {
    let (sender, mut read) = mpsc::unbounded_channel();
    let progress = move |done: usize, all: usize| {
        sender
            .send(AdminProgress {
                doing: "reading image layouts".to_owned(),
                done: done as u64,
                all: all as u64,
            })
            .ok();
    };
    // With this ownership, shared stores leave image layouts to the registries that own the
    // repositories.
    let (ownership, tasks) = (RepositoryOwnership::default(), BackgroundTasks::new());
    let mut opening = std::pin::pin!(StorageNode::open_as(
        StoreUser::Command,
        config,
        Some(&ownership),
        &progress,
        &tasks
    ));
    loop {
        tokio::select! {
            opened = &mut opening => return Ok(opened?),
            Some(progress) = read.recv() => take(AdminEvent::Progress(progress)),
        }
    }
}

/// Refuses to open stores that do not exist, or that belong to another user.
///
/// # Errors
/// The error names the directory.
pub fn check_owners(config: &Config) -> Result<(), ControlError> {
    for (_, store) in config.storage.stores() {
        if let Some(directory) = stores::own_directory(config, store) {
            check_owner(&directory, store.storage_driver.is_none())?;
        }
    }
    Ok(())
}

/// Creates the directories of local stores that do not exist yet, and returns them.
///
/// # Errors
/// A directory cannot be created, or root would create it among the files of another user.
pub fn create_stores(config: &Config) -> Result<Vec<PathBuf>, ControlError> {
    let mut created = Vec::new();
    for (_, store) in config.storage.stores().filter(|(_, store)| store.storage_driver.is_none()) {
        let Some(root) = stores::own_directory(config, store).filter(|root| !root.exists()) else {
            continue;
        };
        let failed = |error| {
            ControlError::Failed(format!("cannot create `{}`: {error}", root.display()).into())
        };
        let root = std::path::absolute(&root).map_err(failed)?;
        root.ancestors()
            .find(|parent| parent.exists())
            .map_or(Ok(()), |parent| check_owner(parent, true))?;
        fs::create_dir_all(&root).map_err(failed)?;
        created.push(root);
    }
    Ok(created)
}

/// Refuses remote stores whose metadata is on the disk of another host or container. Opening such a
/// store would make new metadata from the bucket. They would lack what the registry stores later,
/// which the next command would remove as garbage. With `may_create`, accepts a bucket that no
/// registry has used.
async fn check_metadata(config: &Config, may_create: bool) -> Result<(), ControlError> {
    check_owners(config)?;
    let sections: Vec<_> = config.storage.stores().map(|(_, store)| store).collect();
    for store in sections {
        let Some(file) = stores::metadata_file(config, store) else { continue };
        let is_there = file.try_exists().map_err(|source| {
            ControlError::Failed(format!("{}: {source}", file.display()).into())
        })?;
        if !(is_there
            || may_create && stores::is_new_bucket(store).await.map_err(ControlError::Failed)?)
        {
            return Err(ControlError::NoMetadata { file });
        }
    }
    Ok(())
}

/// Refuses to open the directory of a local store that does not exist, which would create an empty
/// store, and one that belongs to another user, who could not read what root writes.
fn check_owner(root: &Path, is_local: bool) -> Result<(), ControlError> {
    let found = match fs::metadata(root) {
        Ok(found) => found,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return if is_local {
                Err(ControlError::NoStore { root: root.to_owned() })
            } else {
                Ok(())
            };
        }
        Err(source) => {
            return Err(ControlError::Failed(format!("{}: {source}", root.display()).into()));
        }
    };
    let user = rustix::process::geteuid().as_raw();
    if user == 0 && found.uid() != 0 {
        return Err(ControlError::OtherUser { root: root.to_owned(), user: found.uid() });
    }
    Ok(())
}
