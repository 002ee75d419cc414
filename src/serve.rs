//! `zot serve`: listens, opens the storage, serves, drains and closes; alone or as a member of a
//! cluster.

use std::{path::Path, process::ExitCode, sync::Arc};

use anyhow::Context as _;
use futures::FutureExt as _;
use zot_config::cluster::ClusterConfig;
use zot_gateway::{GatewayServer, ServedRegistry, StorageOverview, cluster_registry::OwnNode};
use zot_node::{
    ClusteredNode, NodeAdministration, RepositoryOwnership, StartingPlane, StorageNode,
};
use zot_process::{ServerProcess, ServerProgram, ShutdownStep};
use zot_runtime::schedule::StandaloneRoles;

/// Serves until a signal to stop.
pub(crate) fn serve(path: &Path) -> ExitCode {
    serve_with(path, &|| {}, |error| error)
}

/// Like [`serve`]. Calls `introduce` once the log is open, and lets `explain` add advice to a failure.
pub(crate) fn serve_with(
    path: &Path,
    introduce: &dyn Fn(),
    explain: fn(anyhow::Error) -> anyhow::Error,
) -> ExitCode {
    zot_process::serve(ServerProgram::AllInOne, path, async |process| {
        introduce();
        let served = match &process.config.cluster {
            None => alone(process).await,
            Some(cluster) => together(process, cluster).await,
        };
        served.map_err(explain)
    })
}

/// Opens the storage, while `/readyz` shows the progress. Returns `None` if a signal comes first. A
/// member of a cluster also notifies the others.
async fn open(
    process: &ServerProcess,
    front: &GatewayServer,
    member: Option<(&StartingPlane, &RepositoryOwnership)>,
) -> anyhow::Result<Option<Arc<StorageNode>>> {
    front.is_doing("opening the storage");
    let (starting, ownership) = member.unzip();
    let report = |doing: String| {
        if let Some(starting) = starting {
            starting.is_doing(doing.clone());
        }
        front.is_doing(doing);
    };
    let progress = |done, all| report(zot_node::reading_layouts(done, all));
    let opened = process
        .unless_signalled(StorageNode::open(&process.config, ownership, &progress, &process.tasks))
        .await;
    let Some(node) = opened.transpose()? else { return Ok(None) };
    let adopted = process.unless_signalled(node.adopt_distribution(&process.config, &report)).await;
    if let Some(Ok(())) = adopted {
        return Ok(Some(Arc::new(node)));
    }
    let closed = node.close(process.ending.left_for(ShutdownStep::Storage)).await;
    adopted.transpose()?;
    closed.context("close the storage").map(|()| None)
}

async fn alone(process: &ServerProcess) -> anyhow::Result<()> {
    let front = GatewayServer::listen(process).await?;
    let Some(node) = open(process, &front, None).await? else {
        return give_up(process, front).await;
    };
    node.run_jobs(
        &process.config,
        process.configurations(),
        &process.tasks,
        Arc::new(StandaloneRoles),
    );
    let served = serve_clients(process, front, &node).await;
    close(process, &node, served).await
}

async fn serve_clients(
    process: &ServerProcess,
    front: GatewayServer,
    node: &Arc<StorageNode>,
) -> anyhow::Result<()> {
    let described = Arc::clone(node);
    let served = ServedRegistry {
        registry: node.registry_for_others(),
        nodes: Arc::new(NodeAdministration::new(node, Arc::new(StandaloneRoles))),
        cluster: None,
        changes: Box::new(node.changes()),
        lacks: Box::new(|| None),
        storage_overview: Arc::new(move || {
            Arc::clone(&described).activity().map(StorageOverview::from).boxed()
        }),
    };
    let opened = process.unless_signalled(front.open(process, served)).await;
    let ended = match opened.transpose()? {
        Some(()) => tokio::select! {
            () = process.signal() => Ok(()),
            refusal = node.refused() => Err(refusal.into()),
        },
        None => Ok(()),
    };
    front.drain().await.and(ended)
}

/// Runs a gateway and a node of a cluster in one process.
async fn together(process: &ServerProcess, cluster: &ClusterConfig) -> anyhow::Result<()> {
    let (front, starting) =
        (GatewayServer::listen(process).await?, ClusteredNode::bind(process, cluster).await?);
    let ownership = RepositoryOwnership::default();
    let Some(node) = open(process, &front, Some((&starting, &ownership))).await? else {
        return give_up(process, front).await;
    };
    let served = serve_members(process, cluster, (front, starting), &node, &ownership).await;
    close(process, &node, served).await
}

async fn serve_members(
    process: &ServerProcess,
    cluster: &ClusterConfig,
    (front, starting): (GatewayServer, StartingPlane),
    node: &Arc<StorageNode>,
    ownership: &RepositoryOwnership,
) -> anyhow::Result<()> {
    front.is_doing("opening the cluster state");
    let opened = process
        .unless_signalled(ClusteredNode::open(process, cluster, starting, node, ownership))
        .await;
    let Some(plane) = opened.transpose()? else { return front.drain().await.map(drop) };
    node.run_jobs(
        &process.config,
        process.configurations(),
        &process.tasks,
        plane.roles(ownership),
    );
    let own = OwnNode { id: plane.node(), registry: plane.registry() };
    let registry = zot_gateway::cluster(process, cluster, Some(own))?;
    let (asked, is_removed) = (registry.clone(), plane.is_removed());
    let removed = move || is_removed().then_some("this node was removed from its cluster".into());
    let served = ServedRegistry {
        lacks: Box::new(move || asked.lacks().or_else(&removed)),
        ..zot_gateway::served_cluster(process, registry)?
    };
    let opened = process.unless_signalled(front.open(process, served)).await;
    let ended = match opened.transpose()? {
        Some(()) => tokio::select! {
            () = process.signal() => Ok(()),
            error = plane.ended() => Err(error),
        },
        None => Ok(()),
    };
    // Requests of clients may need the node of this process, so it serves until they are finished.
    let (drained, ()) = tokio::join!(front.drain(), plane.step_aside(process));
    let stopped = plane.drain(process).await;
    drained.and(stopped)?;
    ended
}

/// Stops after a signal that came before the first request.
async fn give_up(process: &ServerProcess, front: GatewayServer) -> anyhow::Result<()> {
    front.drain().await?;
    let unfinished = process.end_tasks().await;
    tracing::info!(?unfinished, "stopped");
    Ok(())
}

/// Stops the background tasks, which would log errors without their storage, and closes the
/// storage.
async fn close(
    process: &ServerProcess,
    node: &StorageNode,
    served: anyhow::Result<()>,
) -> anyhow::Result<()> {
    let unfinished = process.end_tasks().await;
    // Uploads in progress are saved even if serving failed.
    let closed = node
        .close(process.ending.left_for(ShutdownStep::Storage))
        .await
        .context("close the storage");
    served.and(closed)?;
    tracing::info!(?unfinished, "stopped");
    Ok(())
}
