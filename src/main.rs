//! The all-in-one registry: one process, one command, one configuration file.

mod command;
mod control;
mod distribution_command;
mod downgrade;
mod help;
mod mirror_config;
mod pair;
mod preview;
mod progress;
mod rebuild;
mod serve;
mod setup;
mod users;

use std::{
    env,
    ffi::OsStr,
    io::{self, Write as _},
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::CommandFactory;

use command::{ZotArguments, ZotCommand};
use zot_config::Config;
use zot_macros::commit;
use zot_node::StoreRepair;
use zot_process::{ConfigFindings, ReachableServices, ServerProgram, output};
use zot_runtime::version;
use zot_timing::readable;

/// mimalloc needs less memory than the system's allocator for the many small objects of a registry.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    version::built_from(commit!());
    // Images and packages have links under the names of the other binaries.
    let name = env::args_os().next().map(PathBuf::from);
    match name.as_deref().and_then(Path::file_name).and_then(OsStr::to_str) {
        Some("zot-gateway") => zot_gateway::run_program(),
        Some("zot-node") => zot_node::run_program(),
        // Debian installs Distribution under the second name.
        Some("registry" | "docker-registry") => distribution_command::run(),
        _ => run_program(),
    }
}

fn run_program() -> ExitCode {
    let arguments = match ZotArguments::of_process() {
        Ok(arguments) => arguments,
        Err(error) => return output::usage(&error),
    };
    match arguments.command {
        _ if arguments.version => output::version("all-in-one"),
        Some(ZotCommand::Serve { config: Some(config), .. }) => setup::serve_file(&config),
        Some(ZotCommand::Serve { config: None, flags, .. }) => setup::serve(&flags),
        Some(ZotCommand::Init(arguments)) => setup::init(&arguments),
        Some(ZotCommand::User { command }) => users::run(&command),
        Some(ZotCommand::Verify(arguments)) => {
            zot_process::verify(&arguments, ServerProgram::AllInOne, async |config, answering| {
                check(config, answering)
                    .await
                    .and(zot_gateway::check_nodes(config, arguments.offline).await)
            })
        }
        Some(ZotCommand::Doctor(arguments)) => control::doctor::run(&arguments),
        Some(ZotCommand::Schema) => print_schema(),
        Some(ZotCommand::Ready { config }) => {
            zot_process::ready(&config, async |config| zot_gateway::ready(&config.http).await)
        }
        Some(ZotCommand::Cluster { command }) => control::cluster::run(command),
        Some(ZotCommand::Rebuild { config, dry_run: true }) => {
            preview::preview(&config, StoreRepair::Rebuild)
        }
        Some(ZotCommand::Rebuild { config, dry_run: false }) => rebuild::rebuild(&config),
        Some(ZotCommand::Downgrade { config }) => downgrade::downgrade(&config),
        Some(ZotCommand::Pair { config, dry_run: true }) => {
            preview::preview(&config, StoreRepair::Pair)
        }
        Some(ZotCommand::Pair { config, dry_run: false }) => pair::pair(&config),
        Some(ZotCommand::Backup(arguments)) => control::backup::run(arguments),
        Some(ZotCommand::Restore(arguments)) => control::restore::run(arguments),
        Some(ZotCommand::Export(arguments)) => control::export::run(&arguments),
        Some(ZotCommand::Import(arguments)) => control::import::run(&arguments),
        Some(ZotCommand::Migrate(arguments)) => control::migrate::run(&arguments),
        Some(ZotCommand::Gc { command }) => control::garbage::run(command),
        Some(ZotCommand::Retention { command }) => control::retention::run(command),
        Some(ZotCommand::VerifyFeature { feature }) => control::verify_feature::run(feature),
        Some(ZotCommand::Sync { command }) => control::sync::run(command),
        Some(ZotCommand::Replication { command }) => control::replication::run(command),
        Some(ZotCommand::MirrorConfig(arguments)) => mirror_config::run(&arguments),
        Some(ZotCommand::Tags { command }) => control::tags::run(command),
        Some(ZotCommand::Rules { command }) => control::rules::run(command),
        Some(ZotCommand::Scan(arguments)) => control::scan::run(&arguments),
        Some(ZotCommand::Scrub(arguments)) => control::scrub::run(&arguments),
        Some(ZotCommand::Manage(command)) => command.run(),
        Some(ZotCommand::Reference(command)) => command.run(ZotArguments::command()),
        None => output::help(&mut ZotArguments::command()),
    }
}

fn print_schema() -> ExitCode {
    match writeln!(io::stdout(), "{:#}", Config::json_schema()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            output::print_stderr(format_args!("write the schema: {error}"));
            ExitCode::FAILURE
        }
    }
}

/// Checks a configuration by the rules of the gateway and of the node.
async fn check(config: &Config, answering: &ReachableServices) -> ConfigFindings {
    ConfigFindings::from(zot_gateway::check(config))
        .and(zot_gateway::check_logins(config, answering).await.into())
        .and(zot_node::check(config))
        .and(zot_node::check_stores(config, answering).await)
}
