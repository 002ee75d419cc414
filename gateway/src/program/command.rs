//! The command line of a gateway.

use std::path::PathBuf;

use clap::{Parser, Subcommand};
use zot_process::{ReferenceCommand, VerifyArguments};

/// The gateway of a clustered registry: serves clients, and forwards their requests to the storage
/// nodes.
#[derive(Debug, Parser)]
#[command(name = "zot-gateway", disable_version_flag = true)]
pub(crate) struct GatewayArguments {
    /// Show the versions of this binary and of the OCI distribution specification.
    #[arg(short = 'v', long, global = true)]
    pub(crate) version: bool,
    #[command(subcommand)]
    pub(crate) command: Option<GatewayCommand>,
}

/// The command.
#[derive(Debug, Subcommand)]
pub(crate) enum GatewayCommand {
    /// Start the gateway.
    Serve {
        /// The configuration file: JSON, YAML or TOML.
        config: PathBuf,
    },
    /// Validate a configuration file, and the files and services that it names. Changes nothing.
    Verify(VerifyArguments),
    /// Exit with 0 if the gateway on this host is ready for requests. For exec health checks.
    Ready {
        /// The configuration file that the gateway was started with.
        config: PathBuf,
    },
    #[command(flatten)]
    Reference(ReferenceCommand),
}
