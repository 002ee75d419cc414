//! `zot cluster`: shows the nodes of a cluster, and adds, drains or removes them.

#[cfg(test)]
mod example;
mod json;
mod newest_status;
mod table;

use std::{path::PathBuf, process::ExitCode, time::SystemTime};

use anyhow::Context as _;
use clap::{Args, Subcommand};
use newest_status::NewestStatus;
use serde::Serialize;
use zot_cluster::ContentLossPolicy;
use zot_process::output;

/// The commands on a cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Show the nodes with their state and share of the repositories, the leader, the
    /// background jobs, and the stores that a node cannot read from.
    Status {
        #[command(flatten)]
        cluster: ClusterArguments,
        /// Print JSON instead of tables.
        #[arg(long)]
        json: bool,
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
    /// The configuration file of any node or gateway of the cluster.
    config: PathBuf,
    /// Connect to the node at this host:port instead of those in the file.
    #[arg(long = "node", value_name = "HOST:PORT")]
    asked: Option<String>,
}

/// Runs a command.
pub(crate) fn run(command: ClusterCommand) -> ExitCode {
    let Some(_logs) = output::logs() else { return ExitCode::FAILURE };
    let is_json = matches!(command, ClusterCommand::Status { json: true, .. });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let done = runtime
        .context("could not start a runtime")
        .and_then(|runtime| runtime.block_on(command.run()));
    match done {
        Ok(text) => {
            // If standard output is closed, there is no place to complain.
            if is_json { output::print_json(&text) } else { output::print(&text) }.ok();
            ExitCode::SUCCESS
        }
        Err(error) => output::failed(&error),
    }
}

impl ClusterCommand {
    /// Runs the command and returns the text to print.
    async fn run(self) -> anyhow::Result<String> {
        match self {
            Self::Status { cluster, json, ready } => {
                let mut asked = NewestStatus::find(&cluster).await?;
                if ready {
                    asked.expect_up()?;
                } else {
                    asked.probe_stores().await;
                }
                let details = asked.details();
                if json {
                    Ok(json::write(&asked.status, &details, &asked.refusals)?)
                } else {
                    Ok(table::draw(&asked.status, &details, SystemTime::now())
                        + &table::complain(&asked.refusals))
                }
            }
            Self::Join { cluster, address } => {
                let asked = NewestStatus::find(&cluster).await?;
                asked
                    .client
                    .join(&address)
                    .await
                    .with_context(|| format!("could not add {address}"))?;
                Ok(format!("{address} is joining; `zot cluster status` shows when it is up\n"))
            }
            Self::Drain { cluster, node } => {
                let (asked, id, name) = NewestStatus::about(&cluster, &node).await?;
                asked.client.drain(id).await.with_context(|| format!("could not drain {name}"))?;
                Ok(format!("{name} is draining: the other nodes take over its repositories\n"))
            }
            Self::Undrain { cluster, node } => {
                let (asked, id, name) = NewestStatus::about(&cluster, &node).await?;
                asked
                    .client
                    .undrain(id)
                    .await
                    .with_context(|| format!("could not undrain {name}"))?;
                Ok(format!("{name} gets its share of the repositories again\n"))
            }
            Self::Remove { cluster, node, lose_repositories } => {
                let (asked, id, name) = NewestStatus::about(&cluster, &node).await?;
                let loss = if lose_repositories {
                    ContentLossPolicy::Accepted
                } else {
                    ContentLossPolicy::Refused
                };
                asked
                    .client
                    .remove(id, loss)
                    .await
                    .with_context(|| format!("could not remove {name}"))?;
                Ok(format!("removed {name} from the cluster\n"))
            }
        }
    }
}

/// Facts about a member that are not part of the cluster's state.
#[derive(Debug, Clone, Default)]
struct MemberDetails {
    /// Its share of all repositories, in 1/1000; nothing if it owns none.
    share: Option<u64>,
    /// Its version and commit, if it reported them.
    version: Option<String>,
    /// The newest secret of the configuration that it knows, if that names an old one too.
    secret: Option<SecretAge>,
    /// Why it cannot read from its stores.
    store_failures: Vec<String>,
}

/// One of the two secrets that a configuration names while the cluster changes from one to the
/// other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum SecretAge {
    New,
    Old,
}

/// A node that refuses this command, because it does not recognise it as one of its cluster.
#[derive(Debug, Clone, Serialize)]
struct RefusingNode {
    /// The node's address.
    address: String,
    /// Why, in a sentence that names the node.
    reason: String,
    /// Whether the node takes no part in the cluster.
    #[serde(skip)]
    is_outside: bool,
}
