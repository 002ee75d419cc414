//! Distribution's command line, which this binary has under the name `registry`.

use std::{
    env,
    ffi::OsString,
    io::{self, Write as _},
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Command, ExitCode},
};

use clap::{Args, CommandFactory as _, Parser, Subcommand, builder::BoolishValueParser};
use zot_config::distribution;
use zot_process::output;
use zot_runtime::version::VERSION;

use crate::serve;

/// The zot registry, with the command line of Distribution. `zot --help` lists its other commands.
#[derive(Debug, Parser)]
#[command(name = "registry", disable_version_flag = true)]
struct RegistryArguments {
    /// Show the version.
    #[arg(short = 'v', long)]
    version: bool,
    /// The script that has this binary as its interpreter. The image's `/entrypoint.sh` does,
    /// because a shell would drop the variables with a hyphen in their name.
    #[arg(long = "interpret", hide = true)]
    _script: Option<PathBuf>,
    #[command(subcommand)]
    command: Option<RegistryCommand>,
}

#[derive(Debug, Subcommand)]
enum RegistryCommand {
    /// Start the registry.
    Serve {
        /// The configuration file; `REGISTRY_CONFIGURATION_PATH` if absent.
        config: Option<PathBuf>,
    },
    /// Do nothing: the running registry collects garbage itself.
    GarbageCollect(CollectArguments),
    /// A configuration file or another command, as the entry point of Distribution's image takes
    /// them.
    #[command(external_subcommand)]
    Other(Vec<OsString>),
}

#[derive(Debug, Args)]
struct CollectArguments {
    /// The configuration file. It is not read.
    config: Option<PathBuf>,
    /// Has no effect.
    #[arg(short = 'd', long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = BoolishValueParser::new())]
    dry_run: Option<bool>,
    /// Explain how to remove untagged images.
    #[arg(short = 'm', long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = BoolishValueParser::new())]
    delete_untagged: Option<bool>,
    /// Print only warnings.
    #[arg(short = 'q', long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = BoolishValueParser::new())]
    quiet: Option<bool>,
}

/// Runs the command of this process.
pub(crate) fn run() -> ExitCode {
    let arguments = match RegistryArguments::try_parse_from(env::args_os()) {
        Ok(arguments) => arguments,
        Err(error) => return output::usage(&error),
    };
    match arguments.command {
        _ if arguments.version => print_version(),
        Some(RegistryCommand::Serve { config }) => {
            let Some(config) = config.or_else(distribution::configuration_path) else {
                output::print_stderr(
                    "no configuration file: name one, or set REGISTRY_CONFIGURATION_PATH",
                );
                return ExitCode::FAILURE;
            };
            serve::serve(&config)
        }
        Some(RegistryCommand::GarbageCollect(arguments)) => explain_collection(&arguments),
        Some(RegistryCommand::Other(words)) => run_other(&words),
        None => output::help(&mut RegistryArguments::command()),
    }
}

/// Prints the command, the project and the version, as Distribution does.
fn print_version() -> ExitCode {
    output::print(&format!("registry zot {VERSION}\n"))
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

/// Old cron jobs still run the command, so it succeeds. It must not touch the storage: by the rules
/// of Distribution, content that this registry needs is garbage.
fn explain_collection(arguments: &CollectArguments) -> ExitCode {
    // Even with `--quiet`, and where cron reports it: the job would stay green while the disk fills.
    if arguments.delete_untagged == Some(true) {
        output::print_stderr(
            "warning: --delete-untagged has no effect, and untagged images stay unless a retention policy removes them. \
             Add this to the configuration, restart the registry, and remove this job:\n  \
             zot: {storage: {retention: {policies: [{repositories: [\"**\"], deleteUntagged: true}]}}}",
        );
    }
    if arguments.quiet == Some(true) {
        return ExitCode::SUCCESS;
    }
    let config = arguments.config.as_deref().unwrap_or(Path::new("CONFIG")).display();
    let text = format!(
        "Nothing was removed: this is zot, which collects garbage while it serves. You can remove this job.\n\
         `zot gc plan {config}` shows what the next collection removes.\n"
    );
    // A closed output is no reason for a cron job to fail.
    io::stdout().write_all(text.as_bytes()).ok();
    ExitCode::SUCCESS
}

/// Serves a YAML file, or replaces this process by another program. A shell script in this place
/// would drop the variables with a hyphen in their name, which set headers.
fn run_other(words: &[OsString]) -> ExitCode {
    let Some((first, rest)) = words.split_first() else { return ExitCode::FAILURE };
    let first = Path::new(first);
    if rest.is_empty() && first.extension().is_some_and(|end| end == "yml" || end == "yaml") {
        return serve::serve(first);
    }
    let error = Command::new(first).args(rest).exec();
    output::print_stderr(format_args!(
        "`{}` is neither `serve`, `garbage-collect`, a YAML file nor an executable command: {error}",
        first.display()
    ));
    ExitCode::FAILURE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_well_formed() {
        RegistryArguments::command().debug_assert();
    }
}
