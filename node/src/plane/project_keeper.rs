//! Reaches the node that has the projects of a cluster with local storage.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;
use zot_cluster::{ClaimKeys, ClaimSealer, GrantedRights, NodeId, RepositoryPlacement};
use zot_contract::{
    CallContext, ListPage, ProjectRow, ProjectRowRange, ProjectRowWrite, ProjectStorage, Registry,
    RegistryError, Result, SealedClaim, UserName,
};
use zot_macros::boxed;
use zot_projects::wait_for_projects;
use zot_rpc::{NodeDialer, RemoteRegistry};
use zot_runtime::tasks::BackgroundTasks;

use super::ownership::RepositoryOwnership;
use crate::{StorageNode, errors::UnenforcedProjects};

/// The member that has the records of users, and with them the projects.
pub(super) struct ProjectKeeper {
    own: (NodeId, Arc<dyn Registry>),
    dialer: NodeDialer,
    placement: watch::Receiver<Arc<RepositoryPlacement>>,
    /// The last other keeper, with its address.
    dialed: Mutex<Option<(String, Arc<dyn Registry>)>>,
}

impl ProjectKeeper {
    /// The keeper, as the node `id` reaches it.
    pub(super) fn new(
        node: &StorageNode,
        id: NodeId,
        dialer: NodeDialer,
        ownership: &RepositoryOwnership,
    ) -> Self {
        let (own, placement) = ((id, node.registry()), ownership.placement());
        Self { own, dialer, placement, dialed: Mutex::default() }
    }

    /// Lets a node read its projects here. If it has them off, `refused` gets the reason for its end
    /// once there is one.
    pub(super) fn connect(
        self,
        node: &StorageNode,
        keys: ClaimKeys,
        refused: watch::Sender<Option<String>>,
        tasks: &BackgroundTasks,
    ) {
        let sealer = ClaimSealer::new(keys);
        let context = Arc::new(move || {
            CallContext::internal().claimed(SealedClaim::new(sealer.seal("", GrantedRights::Users)))
        });
        if !node.expects_no_projects {
            return node.projects().connect(Arc::new(self), context);
        }
        let (stored, stop) = (wait_for_projects(Arc::new(self), context), tasks.stop());
        tasks.spawn("wait-for-projects", async move {
            if stop.run_until_cancelled(stored).await.is_some() {
                refused.send_replace(Some(UnenforcedProjects::Off.to_string()));
            }
        });
    }

    fn registry(&self) -> Result<Arc<dyn Registry>> {
        let placement = Arc::clone(&self.placement.borrow());
        let keeper = placement.view().keeper_of_users().ok_or_else(|| {
            let (retry_after, source) = (Duration::from_secs(1), "no view names it yet".into());
            RegistryError::Unavailable { what: "the node with the projects", retry_after, source }
        })?;
        if keeper.id == self.own.0 {
            return Ok(Arc::clone(&self.own.1));
        }
        let mut dialed = self.dialed.lock();
        if let Some((_, registry)) = dialed.as_ref().filter(|it| it.0 == keeper.address) {
            return Ok(Arc::clone(registry));
        }
        let remote = RemoteRegistry::dial(&self.dialer, &keeper.address);
        let registry: Arc<dyn Registry> = Arc::new(remote.map_err(RegistryError::internal)?);
        *dialed = Some((keeper.address.clone(), Arc::clone(&registry)));
        Ok(registry)
    }
}

#[boxed]
impl ProjectStorage for ProjectKeeper {
    async fn get_project_rows(
        &self,
        cx: &CallContext,
        keeper: &UserName,
        keys: &[String],
    ) -> Result<Vec<Option<Bytes>>> {
        self.registry()?.get_project_rows(cx, keeper, keys).await
    }

    async fn list_project_rows(
        &self,
        cx: &CallContext,
        keeper: &UserName,
        range: &ProjectRowRange,
    ) -> Result<ListPage<ProjectRow>> {
        self.registry()?.list_project_rows(cx, keeper, range).await
    }

    async fn write_project_rows(
        &self,
        cx: &CallContext,
        keeper: &UserName,
        writes: &[ProjectRowWrite],
    ) -> Result<bool> {
        self.registry()?.write_project_rows(cx, keeper, writes).await
    }
}
