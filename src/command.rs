//! The command line. Commands that zot has too have the same arguments.

use std::{env, path::PathBuf};

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use zot_config::ClientVariables;
use zot_process::{ReferenceCommand, VerifyArguments};
use zot_project_commands::ManagementCommand;

use crate::{
    control::{
        self,
        target_arguments::{is_remote, without_config},
    },
    help,
    mirror_config::MirrorArguments,
    setup::{InitArguments, ServeFlags},
    users::UserCommand,
};

/// A registry for container images and other OCI artifacts.
#[derive(Debug, Parser)]
#[command(name = "zot", disable_version_flag = true, help_template = help::template::<ZotCommand>())]
pub(crate) struct ZotArguments {
    /// Show the versions of this binary and of the OCI distribution specification.
    #[arg(short = 'v', long, global = true)]
    pub(crate) version: bool,
    #[command(subcommand)]
    pub(crate) command: Option<ZotCommand>,
}

impl ZotArguments {
    /// Parses the arguments of this process.
    pub(crate) fn of_process() -> Result<Self, clap::Error> {
        let arguments: Vec<_> = env::args_os().collect();
        let mut program = Self::command();
        if is_remote(&program, &arguments, ClientVariables::of_process().registry.is_some()) {
            program = without_config(program);
        }
        Self::from_arg_matches(&program.try_get_matches_from(arguments)?)
    }
}

/// The commands.
#[derive(Debug, Subcommand)]
pub(crate) enum ZotCommand {
    /// Start the registry. Without a configuration file, it serves this machine, with the web UI and
    /// without a login.
    Serve {
        /// The configuration file: JSON, YAML or TOML.
        #[arg(conflicts_with_all = ["dir", "port", "address", "mirror"])]
        config: Option<PathBuf>,
        #[command(flatten)]
        flags: ServeFlags,
        /// Accepted for compatibility with zot; this registry never walks the storage at startup.
        #[arg(long, hide = true)]
        force_reparse: bool,
    },
    /// Write a configuration with an administrator, projects and optionally TLS. Overwrites nothing.
    Init(InitArguments),
    /// List, add and remove the users of the htpasswd file, and change their passwords.
    User {
        #[command(subcommand)]
        command: UserCommand,
    },
    /// Validate a configuration file, and the files and services that it names. Changes nothing.
    Verify(VerifyArguments),
    /// Check the health of a running registry, and say what to do. Exits with 1 on a problem, and with
    /// 0 on mere warnings.
    Doctor(control::doctor::DoctorArguments),
    /// Print the JSON Schema of the configuration file, for completion and validation in editors.
    Schema,
    /// Exit with 0 if the registry on this host is ready for requests. For exec health checks.
    Ready {
        /// The configuration file that the registry was started with.
        config: PathBuf,
    },
    /// Show the nodes of a cluster, and add, drain or remove them.
    Cluster {
        #[command(subcommand)]
        command: control::cluster::ClusterCommand,
    },
    /// Delete the metadata and rebuild it from the image layouts in the storage. Stop the registry
    /// first.
    Rebuild {
        /// The configuration file: JSON, YAML or TOML.
        config: PathBuf,
        /// Show what would be done, and change nothing. The registry may be running.
        #[arg(long)]
        dry_run: bool,
    },
    /// Lower the format of the stores, so that the previous release can open them. Stop the registry
    /// first.
    Downgrade {
        /// The configuration file: JSON, YAML or TOML.
        config: PathBuf,
    },
    /// Pair a bucket with its metadata after one of them was moved, copied or restored. Stop the
    /// registry first.
    Pair {
        /// The configuration file: JSON, YAML or TOML.
        config: PathBuf,
        /// Show what would be done, and change nothing. The registry may be running.
        #[arg(long)]
        dry_run: bool,
    },
    /// Back up all images and users to a directory, incrementally. Works whether the registry is
    /// running or stopped.
    Backup(control::backup::BackupArguments),
    /// Restore missing images and users from a backup. Works whether the registry is running or
    /// stopped.
    Restore(control::restore::RestoreArguments),
    /// Export images with their signatures and SBOMs to a tar archive, for an air-gapped registry.
    /// skopeo, oras and `docker load` read it too.
    Export(control::export::ExportArguments),
    /// Import the images of a `zot export` archive. Resumes after an interruption, and is safe to
    /// repeat.
    Import(control::import::ImportArguments),
    /// Adopt the storage of Distribution (`registry:2`, `registry:3`), or copy any registry. Compares
    /// every tag and digest, resumes after an interruption, and is safe to repeat.
    Migrate(control::migrate::MigrateArguments),
    /// Show what garbage collection will remove, or run it now. Works whether the registry is
    /// running or stopped.
    Gc {
        #[command(subcommand)]
        command: control::garbage::GarbageCommand,
    },
    /// Show what the retention policies (`storage.retention`) keep. Works whether the registry is
    /// running or stopped.
    Retention {
        #[command(subcommand)]
        command: control::retention::RetentionCommand,
    },
    /// Log what a feature would do with the stored images, without changing them.
    VerifyFeature {
        #[command(subcommand)]
        feature: control::verify_feature::VerifyFeature,
    },
    /// Show the known vulnerabilities of an image. Works whether the registry is running or
    /// stopped.
    Scan(control::scan::ScanArguments),
    /// Show which images the pull policies in `http.accessControl` allow, and why. Works whether
    /// the registry is running or stopped.
    Rules {
        #[command(subcommand)]
        command: control::rules::RulesCommand,
    },
    /// Verify all stored content, and show which images are damaged. Works whether the registry is
    /// running or stopped.
    Scrub(control::target_arguments::TargetArguments),
    /// Show the status of the pull-through cache and scheduled sync, or sync images now.
    Sync {
        #[command(subcommand)]
        command: control::sync::SyncCommand,
    },
    /// Show the status of replication to other sites and targets (`extensions.replication`).
    Replication {
        #[command(subcommand)]
        command: control::replication::ReplicationCommand,
    },
    /// Print the configuration that makes a container runtime use this registry as its mirror.
    MirrorConfig(MirrorArguments),
    /// Show the history of tags, and restore earlier values. Works whether the registry is running
    /// or stopped.
    Tags {
        #[command(subcommand)]
        command: control::tags::TagsCommand,
    },
    #[command(flatten)]
    Manage(ManagementCommand),
    #[command(flatten)]
    Reference(ReferenceCommand),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_well_formed() {
        ZotArguments::command().debug_assert();
        without_config(ZotArguments::command()).debug_assert();
    }

    #[test]
    fn every_command_is_in_exactly_one_group() {
        let program = ZotArguments::command();
        let visible = program.get_subcommands().filter(|command| !command.is_hide_set());
        let mut commands: Vec<&str> = visible.map(clap::Command::get_name).collect();
        let mut grouped: Vec<&str> =
            help::GROUPS.iter().flat_map(|(_, names)| *names).copied().collect();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
    }
}
