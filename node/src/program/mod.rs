//! The commands of `zot-node`.

mod command;

use std::{process::ExitCode, sync::Arc};

use anyhow::Context as _;
use clap::{CommandFactory, Parser};
use zot_config::{Config, cluster::ClusterConfig};
use zot_process::{ConfigFindings, ServerProcess, ServerProgram, ShutdownStep, output};
use zot_rpc::ServeOutcome;

use self::command::{NodeArguments, NodeCommand, PlaceArguments};
use crate::{ClusteredNode, RepositoryOwnership, StartingPlane, StorageNode};

/// Runs the command that the arguments of the process name.
pub fn run_program() -> ExitCode {
    let arguments = match NodeArguments::try_parse() {
        Ok(arguments) => arguments,
        Err(error) => return output::usage(&error),
    };
    match arguments.command {
        _ if arguments.version => output::version("node"),
        Some(NodeCommand::Serve { config, place }) => {
            zot_process::serve(ServerProgram::Node, &config, async |process| {
                run(process, place).await
            })
        }
        Some(NodeCommand::Verify { arguments, place }) => {
            zot_process::verify(&arguments, ServerProgram::Node, async |config, answering| {
                let findings =
                    check(config.clone(), place).and(crate::check_stores(config, answering).await);
                findings.and(crate::check_nodes(config, arguments.offline).await)
            })
        }
        Some(NodeCommand::Reference(command)) => command.run(NodeArguments::command()),
        None => output::help(&mut NodeArguments::command()),
    }
}

fn check(config: Config, place: PlaceArguments) -> ConfigFindings {
    let cluster = config.cluster.map(|cluster| place.applied(cluster));
    crate::check(&Config { cluster, ..config })
}

async fn run(process: &ServerProcess, place: PlaceArguments) -> anyhow::Result<()> {
    let cluster = process.config.cluster.clone();
    let cluster =
        place.applied(cluster.context(
            "find `cluster` in the configuration: a node needs its `nodes` and `hashKey`",
        )?);
    let ownership = RepositoryOwnership::default();
    let starting = ClusteredNode::bind(process, &cluster).await?;
    let progress = |done, all| starting.is_doing(crate::reading_layouts(done, all));
    let opened = process
        .unless_signalled(StorageNode::open(
            &process.config,
            Some(&ownership),
            &progress,
            &process.tasks,
        ))
        .await;
    let Some(node) = opened.transpose()?.map(Arc::new) else {
        let unfinished = process.end_tasks().await;
        tracing::info!(?unfinished, "stopped");
        return Ok(());
    };
    let served = serve(process, &cluster, starting, &node, &ownership).await;
    // Tasks that are cut off instead of ended would log errors.
    let unfinished = process.end_tasks().await;
    // Close the stores even if serving failed: they may work, and still have to save the uploads in
    // memory.
    let closed = node
        .close(process.ending.left_for(ShutdownStep::Storage))
        .await
        .context("close the storage");
    let stopped = served?;
    closed?;
    tracing::info!(?stopped, ?unfinished, "stopped");
    Ok(())
}

/// Serves the cluster until a signal arrives or the node can no longer take part. Returns how
/// serving ended; nothing if it had not begun.
async fn serve(
    process: &ServerProcess,
    cluster: &ClusterConfig,
    starting: StartingPlane,
    node: &Arc<StorageNode>,
    ownership: &RepositoryOwnership,
) -> anyhow::Result<Option<ServeOutcome>> {
    let doing = |step: String| starting.is_doing(step);
    let adopted = process.unless_signalled(node.adopt_distribution(&process.config, &doing)).await;
    if adopted.transpose()?.is_none() {
        return Ok(None);
    }
    let opened = process
        .unless_signalled(ClusteredNode::open(process, cluster, starting, node, ownership))
        .await;
    let Some(plane) = opened.transpose()? else { return Ok(None) };
    node.run_jobs(
        &process.config,
        process.configurations(),
        &process.tasks,
        plane.roles(ownership),
    );
    let ended = tokio::select! {
        () = process.signal() => Ok(()),
        error = plane.ended() => Err(error),
    };
    plane.step_aside(process).await;
    let stopped = plane.drain(process).await?;
    ended.map(|()| Some(stopped))
}
