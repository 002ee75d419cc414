//! Executes operations on the stores of this process.

use std::{fmt, sync::Arc};

use futures::FutureExt as _;
use zot_admin::{
    AdminCall, AdminExecutor, AdminOperation, AdminResponses, AdminStream, start_operation,
};
use zot_contract::BoxError;
use zot_oci::RepositoryName;
use zot_runtime::{fairness::RequestFlow, schedule::ProcessRoles};

use super::health::{self, PeerNotes};
use crate::StorageNode;

/// Executes operations on the stores of this process. Clones share them.
#[derive(Clone)]
pub struct NodeAdministration {
    pub(super) node: Arc<StorageNode>,
    /// The newest format of the stores that all processes which use them read and write.
    pub(super) format: Arc<dyn Fn() -> u32 + Send + Sync>,
    /// Whether this process has a repository.
    pub(super) owns: Arc<dyn Fn(&RepositoryName) -> bool + Send + Sync>,
    /// Whether the process serves clients and runs jobs, and does not only execute one command.
    pub(super) is_running: bool,
    notes: Arc<PeerNotes>,
}

impl NodeAdministration {
    /// For a process that serves clients.
    pub fn new(node: &Arc<StorageNode>, roles: Arc<dyn ProcessRoles>) -> Self {
        let owner = Arc::clone(node);
        Self {
            node: Arc::clone(node),
            format: Arc::new(move || roles.format()),
            owns: Arc::new(move |name| owner.owns(name)),
            is_running: true,
            notes: Arc::default(),
        }
    }

    /// For a process that has opened the stores for one command.
    pub(super) fn for_command(node: Arc<StorageNode>, format: u32) -> Self {
        Self {
            node,
            format: Arc::new(move || format),
            owns: Arc::new(|_| true),
            is_running: false,
            notes: Arc::default(),
        }
    }

    /// Executes an operation. It may be cancelled at any `await`.
    pub(super) async fn run(
        self,
        call: AdminCall,
        responses: AdminResponses,
    ) -> Result<(), BoxError> {
        use AdminOperation as O;
        if call.operation.is_change() {
            // Operations use the stores directly, so no gate holds them back.
            self.node.first_quorum().expect_seen().await?;
        }
        let responses = &responses;
        let user = call.user.as_deref();
        match call.operation {
            O::PlanCollection => self.plan_collection(responses).await,
            O::ShowCollection => self.show_collection(call.node, responses).await,
            O::CollectGarbage => self.collect_garbage(responses).await,
            O::PlanRetention { repository } => self.plan_retention(repository, responses).await,
            O::ConfirmRetention { repository } => {
                self.confirm_retention(repository, responses).await
            }
            O::Scrub => self.scrub(responses).await,
            O::ListEarlierTags { repository, tag } => {
                self.list_earlier_tags(&repository, tag, responses).await
            }
            O::RestoreTag { repository, tag, digest } => {
                self.restore_tag(user, &repository, &tag, digest, responses).await
            }
            O::RestoreTags { repository, removed_since_unix_ms } => {
                self.restore_tags(user, repository, removed_since_unix_ms, responses).await
            }
            O::ScanImage { image } => self.scan_image(&image, responses).await,
            O::ListCopies => self.list_copies(call.node.is_some(), responses).await,
            O::CopyImages { images } => self.copy_images(&images, responses).await,
            O::AcceptImages { images } => self.accept_images(&images, responses).await,
            O::ShowReplication => self.show_replication(responses).await,
            O::Migrate => self.migrate(responses).await,
            O::ReleaseAdopted(request) => self.release_adopted(request, responses).await,
            O::ListContent => self.list_content(responses).await,
            O::Restore(request) => self.restore(&request, responses).await,
            O::RecordBackup => {
                let default = self.node.stores().first().ok_or("no store is open")?;
                Ok(zot_backup::record_backup(&default.engine.content).await?)
            }
            O::ReportHealth => {
                RequestFlow::EXEMPT.scope(health::report(&self.node, &self.notes, responses)).await
            }
            O::NoteGateway(report) => {
                self.notes.note_gateway(*report);
                Ok(())
            }
            O::NoteRestart { node, is_stopping } => {
                self.notes.note_restart(node, is_stopping);
                Ok(())
            }
            // The listener takes the connection before. Without a process, there is none.
            O::OpenRegistry => Err("no registry runs".into()),
            O::CheckRules { .. }
            | O::ListRefusedImages
            | O::Diagnose
            | O::DiagnoseWithConfiguration
            | O::ShowCluster
            | O::JoinNode { .. }
            | O::DrainNode { .. }
            | O::UndrainNode { .. }
            | O::RemoveNode { .. } => Err("only a gateway executes this operation".into()),
        }
    }
}

impl AdminExecutor for NodeAdministration {
    fn execute(&self, call: AdminCall) -> AdminStream {
        start_operation(|responses| self.clone().run(call, responses).boxed())
    }
}

impl fmt::Debug for NodeAdministration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeAdministration").field("node", &self.node).finish_non_exhaustive()
    }
}
