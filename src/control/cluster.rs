//! `zot cluster`: shows the nodes of a cluster, and adds, drains or removes them.

use std::{path::Path, process::ExitCode, time::SystemTime};

use anyhow::Context as _;
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use zot_admin::{AdminOperation, ChangedNode};
use zot_config::Config;
use zot_gateway::ClusterMembership;
use zot_process::output;

use super::{cluster_table, run_remotely, target_arguments::TargetArguments};

/// The commands on a cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Show the nodes with their state and share of the repositories, the leader, the
    /// background jobs, and the stores that a node cannot read from.
    Status {
        #[command(flatten)]
        cluster: ClusterArguments,
        /// Fail unless the responding node is up and in contact with the leader. For health checks.
        #[arg(long)]
        ready: bool,
    },
    /// Add a node that is not in a cluster yet.
    Join {
        #[command(flatten)]
        cluster: ClusterArguments,
        /// The host:port at which the node listens for other nodes.
        address: String,
    },
    /// Move the repositories of a node to the others, for example before an upgrade. Needs shared
    /// storage.
    Drain {
        #[command(flatten)]
        cluster: ClusterArguments,
        /// The node's name, ID or address, as `zot cluster status` shows them.
        node: String,
    },
    /// Give a drained node its repositories back.
    Undrain {
        #[command(flatten)]
        cluster: ClusterArguments,
        /// The node's name, ID or address, as `zot cluster status` shows them.
        node: String,
    },
    /// Remove a node from the cluster.
    Remove {
        #[command(flatten)]
        cluster: ClusterArguments,
        /// The node's name, ID or address, as `zot cluster status` shows them.
        node: String,
        /// Remove the node even if its disk has the only copy of its repositories. The cluster
        /// loses them.
        #[arg(long)]
        lose_repositories: bool,
    },
}

/// The cluster, and the node to ask.
#[derive(Debug, Args)]
pub(crate) struct ClusterArguments {
    #[command(flatten)]
    target: TargetArguments,
    /// Connect to the node at this host:port instead of those in the configuration file.
    #[arg(long = "node", value_name = "HOST:PORT")]
    asked: Option<String>,
}

/// Runs a command.
pub(crate) fn run(command: ClusterCommand) -> ExitCode {
    let Some(_logs) = output::logs() else { return ExitCode::FAILURE };
    let must_be_ready = matches!(command, ClusterCommand::Status { ready: true, .. });
    let (arguments, operation) = command.into_operation();
    let ClusterArguments { target: TargetArguments { config, connection }, asked } = arguments;
    let item = match config {
        Some(path) => run_with_file(&path, asked, &operation, must_be_ready),
        None if must_be_ready || asked.is_some() => {
            Err(anyhow::anyhow!("`--ready` and `--node` need the configuration file"))
        }
        None => run_remotely(&connection, &operation)
            .and_then(|mut items| items.pop().context("the registry sent no result")),
    };
    let printed = item.and_then(|item| {
        // If standard output is closed, there is no place to complain.
        if connection.json {
            output::print_json(&format!("{item:#}\n")).ok();
        } else {
            output::print(&draw(&operation, item)?).ok();
        }
        Ok(())
    });
    printed.map_or_else(|error| output::failed(&error), |()| ExitCode::SUCCESS)
}

impl ClusterCommand {
    fn into_operation(self) -> (ClusterArguments, AdminOperation) {
        match self {
            Self::Status { cluster, .. } => (cluster, AdminOperation::ShowCluster),
            Self::Join { cluster, address } => (cluster, AdminOperation::JoinNode { address }),
            Self::Drain { cluster, node } => (cluster, AdminOperation::DrainNode { node }),
            Self::Undrain { cluster, node } => (cluster, AdminOperation::UndrainNode { node }),
            Self::Remove { cluster, node, lose_repositories } => {
                (cluster, AdminOperation::RemoveNode { node, lose_repositories })
            }
        }
    }
}

fn run_with_file(
    path: &Path,
    node: Option<String>,
    operation: &AdminOperation,
    must_be_ready: bool,
) -> anyhow::Result<Value> {
    let source = path.display().to_string();
    let cluster = Config::load(path)?.config.cluster;
    let cluster = cluster.with_context(|| format!("{source} has no section `cluster`"))?;
    let members = ClusterMembership { cluster: &cluster, source, node };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("could not start a runtime")?.block_on(async {
        if must_be_ready {
            Ok(json!(members.expect_ready().await?))
        } else {
            members.execute(operation).await
        }
    })
}

fn draw(operation: &AdminOperation, item: Value) -> anyhow::Result<String> {
    if *operation == AdminOperation::ShowCluster {
        return Ok(cluster_table::draw(&serde_json::from_value(item)?, SystemTime::now()));
    }
    let ChangedNode { node } = serde_json::from_value(item)?;
    Ok(match operation {
        AdminOperation::JoinNode { .. } => {
            format!("{node} is joining; `zot cluster status` shows when it is up\n")
        }
        AdminOperation::DrainNode { .. } => {
            format!("{node} is draining: the other nodes take over its repositories\n")
        }
        AdminOperation::UndrainNode { .. } => {
            format!("{node} gets its share of the repositories again\n")
        }
        _ => format!("removed {node} from the cluster\n"),
    })
}
