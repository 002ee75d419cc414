//! The command line of a storage node.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};
use zot_config::cluster::ClusterConfig;
use zot_process::{ReferenceCommand, VerifyArguments};

/// The storage node of a clustered registry: stores images and serves them to gateways.
#[derive(Debug, Parser)]
#[command(name = "zot-node", disable_version_flag = true)]
pub(crate) struct NodeArguments {
    /// Show the versions of this binary and of the OCI distribution specification.
    #[arg(short = 'v', long, global = true)]
    pub(crate) version: bool,
    #[command(subcommand)]
    pub(crate) command: Option<NodeCommand>,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// Start the node.
    Serve {
        /// The configuration file: JSON, YAML or TOML.
        config: PathBuf,
        #[command(flatten)]
        place: PlaceArguments,
    },
    /// Validate a configuration file, and the files and services that it names. Changes nothing.
    Verify {
        #[command(flatten)]
        arguments: VerifyArguments,
        #[command(flatten)]
        place: PlaceArguments,
    },
    #[command(flatten)]
    Reference(ReferenceCommand),
}

/// The settings that differ from node to node, so that all nodes can share one file.
#[derive(Debug, Args)]
pub(crate) struct PlaceArguments {
    /// The node's name in logs and in `zot cluster status`; overrides cluster.name.
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// The host:port at which other nodes and gateways reach this node; overrides
    /// cluster.advertise.
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) advertise: Option<String>,
    /// The address:port to listen on for other nodes and gateways; overrides cluster.listen.
    #[arg(long, value_name = "ADDRESS:PORT")]
    pub(crate) listen: Option<String>,
}

impl PlaceArguments {
    /// The configured cluster, with the values from the command line.
    pub(crate) fn applied(self, cluster: ClusterConfig) -> ClusterConfig {
        let Self { name, advertise, listen } = self;
        ClusterConfig {
            name: name.or(cluster.name),
            advertise: advertise.or(cluster.advertise),
            listen: listen.or(cluster.listen),
            ..cluster
        }
    }
}
