//! Executes requests on the stores of this process.

use std::{fmt, sync::Arc};

use tokio::sync::mpsc;
pub(super) use zot_contract::BoxError;
use zot_oci::RepositoryName;

use super::{ControlRequest, ControlResponse, response::ControlResponseSender};
use crate::StorageNode;

/// Executes requests on the stores of this process. Clones share them.
#[derive(Clone)]
pub(crate) struct ControlExecutor {
    pub(super) node: Arc<StorageNode>,
    /// The newest format of the stores that all processes which use them read and write.
    pub(super) format: Arc<dyn Fn() -> u32 + Send + Sync>,
    /// Whether this process has a repository.
    pub(super) owns: Arc<dyn Fn(&RepositoryName) -> bool + Send + Sync>,
    /// Whether the process serves clients and runs jobs, and does not only execute one command.
    pub(super) is_running: bool,
}

impl ControlExecutor {
    /// For a process that runs.
    pub(crate) fn new(
        node: Arc<StorageNode>,
        format: impl Fn() -> u32 + Send + Sync + 'static,
        owns: impl Fn(&RepositoryName) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self { node, format: Arc::new(format), owns: Arc::new(owns), is_running: true }
    }

    /// For a process that has opened the stores for one command.
    pub(super) fn of_command(node: Arc<StorageNode>, format: u32) -> Self {
        Self { node, format: Arc::new(move || format), owns: Arc::new(|_| true), is_running: false }
    }

    /// Executes a request. Returns its responses, and the work, which has to be polled until it
    /// ends. Dropping the work stops it.
    pub(super) fn execute(
        &self,
        request: ControlRequest,
    ) -> (mpsc::Receiver<ControlResponse>, impl Future<Output = Result<(), BoxError>> + Send + use<>)
    {
        let (responses, receiver) = ControlResponseSender::new();
        let executor = self.clone();
        let work = async move {
            match request {
                ControlRequest::PlanCollection => executor.plan_collection(&responses).await,
                ControlRequest::CollectGarbage => executor.collect_garbage(&responses).await,
                ControlRequest::PlanRetention { repository } => {
                    executor.plan_retention(repository.map(|name| name.0), &responses).await
                }
                ControlRequest::ConfirmRetention { repository } => {
                    executor.confirm_retention(repository.map(|name| name.0), &responses).await
                }
                ControlRequest::Scrub => executor.scrub(&responses).await,
                ControlRequest::ListEarlierTags { repository, tag } => {
                    executor
                        .list_earlier_tags(&repository.0, tag.map(|tag| tag.0), &responses)
                        .await
                }
                ControlRequest::RestoreTag { repository, tag, digest } => {
                    executor
                        .restore_tag(
                            &repository.0,
                            &tag.0,
                            digest.map(|digest| digest.0),
                            &responses,
                        )
                        .await
                }
                ControlRequest::RestoreTags { repository, removed_since_unix_ms } => {
                    executor
                        .restore_tags(
                            repository.map(|name| name.0),
                            removed_since_unix_ms,
                            &responses,
                        )
                        .await
                }
                ControlRequest::ScanImage { image } => {
                    executor.scan_image(&image, &responses).await
                }
                ControlRequest::ListCopies => executor.list_copies(&responses).await,
                ControlRequest::CopyImages { images } => {
                    executor.copy_images(&images, &responses).await
                }
                ControlRequest::ShowReplication => executor.show_replication(&responses).await,
                // The listener takes the connection before. Without a process, there is none.
                ControlRequest::OpenRegistry => Err("no registry runs".into()),
                ControlRequest::AcceptImages { images } => {
                    executor.accept_images(&images, &responses).await
                }
                ControlRequest::Migrate => executor.migrate(&responses).await,
                ControlRequest::ReleaseAdopted(it) => {
                    executor.release_adopted(it, &responses).await
                }
                ControlRequest::ListContent => executor.list_content(&responses).await,
                ControlRequest::Restore(restore) => executor.restore(&restore, &responses).await,
            }
        };
        (receiver, work)
    }
}

impl fmt::Debug for ControlExecutor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ControlExecutor").field("node", &self.node).finish_non_exhaustive()
    }
}
