//! The client of the management API, and the commands that manage projects with it. They run on any
//! host and have the permissions of their login.

mod apply;
mod audit;
mod client;
mod confirm;
mod in_use;
mod member;
mod operation;
mod project;
mod report;
mod robot;
mod role;
mod webhook;
mod yaml;

use std::process::ExitCode;

use anyhow::Context as _;
use clap::Subcommand;
use zot_process::output;

pub use crate::client::{ApiClient, ConnectionArguments};
pub use crate::in_use::fuzz_image_lists;
use crate::report::{CommandReport, print_warnings};

/// The commands that manage a running registry.
#[derive(Debug, Subcommand)]
pub enum ManagementCommand {
    /// Make projects, members, robots and roles match a YAML or JSON file. Safe to repeat.
    Apply {
        /// The command's own arguments.
        #[command(flatten)]
        arguments: apply::ApplyArguments,
        /// The registry and the login.
        #[command(flatten)]
        connection: ConnectionArguments,
    },
    /// Create, show, change, export and delete projects.
    Project {
        /// The subcommand.
        #[command(subcommand)]
        command: project::ProjectCommand,
        /// The registry and the login.
        #[command(flatten)]
        connection: ConnectionArguments,
    },
    /// List, add and remove the members of a project.
    Member {
        /// The subcommand.
        #[command(subcommand)]
        command: member::MemberCommand,
        /// The registry and the login.
        #[command(flatten)]
        connection: ConnectionArguments,
    },
    /// Manage the robot accounts of a project, and rotate their secrets.
    Robot {
        /// The subcommand.
        #[command(subcommand)]
        command: robot::RobotCommand,
        /// The registry and the login.
        #[command(flatten)]
        connection: ConnectionArguments,
    },
    /// List and define roles.
    Role {
        /// The subcommand.
        #[command(subcommand)]
        command: role::RoleCommand,
        /// The registry and the login.
        #[command(flatten)]
        connection: ConnectionArguments,
    },
    /// Manage and test the webhooks of a project.
    Webhook {
        /// The subcommand.
        #[command(subcommand)]
        command: webhook::WebhookCommand,
        /// The registry and the login.
        #[command(flatten)]
        connection: ConnectionArguments,
    },
    /// List and test the event sinks of the configuration file.
    Sink {
        /// The subcommand.
        #[command(subcommand)]
        command: webhook::SinkCommand,
        /// The registry and the login.
        #[command(flatten)]
        connection: ConnectionArguments,
    },
    /// Report which images are in use, so that they are kept, and show where they run.
    InUse {
        /// The subcommand.
        #[command(subcommand)]
        command: in_use::InUseCommand,
        /// The registry and the login.
        #[command(flatten)]
        connection: ConnectionArguments,
    },
    /// Show the changes to projects, members, robots and roles, the newest first.
    Audit {
        /// The command's own arguments.
        #[command(flatten)]
        arguments: audit::AuditArguments,
        /// The registry and the login.
        #[command(flatten)]
        connection: ConnectionArguments,
    },
}

/// A command that calls the API.
trait ApiCommand {
    fn run(&self, client: &ApiClient) -> anyhow::Result<CommandReport>;
}

impl ManagementCommand {
    /// Runs the command, and prints its result.
    pub fn run(&self) -> ExitCode {
        let (command, connection): (&dyn ApiCommand, _) = match self {
            Self::Apply { arguments, connection } => (arguments, connection),
            Self::Project { command, connection } => (command, connection),
            Self::Member { command, connection } => (command, connection),
            Self::Robot { command, connection } => (command, connection),
            Self::Role { command, connection } => (command, connection),
            Self::Webhook { command, connection } => (command, connection),
            Self::Sink { command, connection } => (command, connection),
            Self::InUse { command, connection } => (command, connection),
            Self::Audit { arguments, connection } => (arguments, connection),
        };
        match execute(command, connection) {
            Ok(true) => ExitCode::SUCCESS,
            Ok(false) => ExitCode::FAILURE,
            Err(error) => output::failed(&error),
        }
    }
}

fn execute(command: &dyn ApiCommand, connection: &ConnectionArguments) -> anyhow::Result<bool> {
    let report = command.run(&ApiClient::connect(connection)?)?;
    print_warnings(&report.json);
    let written = if connection.json {
        output::print_json(&format!("{:#}\n", report.json))
    } else {
        output::print(&report.text)
    };
    written.context("write the result")?;
    Ok(report.is_good)
}
