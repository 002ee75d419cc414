//! The commands of `zot-gateway`.

mod command;

use std::process::ExitCode;

use anyhow::Context as _;
use clap::{CommandFactory, Parser};
use zot_process::{ConfigFindings, ServerProcess, ServerProgram, output};

use self::command::{GatewayArguments, GatewayCommand};
use crate::{GatewayServer, server::DrainResult};

/// Runs the command that the arguments of the process name.
pub fn run_program() -> ExitCode {
    let arguments = match GatewayArguments::try_parse() {
        Ok(arguments) => arguments,
        Err(error) => return output::usage(&error),
    };
    match arguments.command {
        _ if arguments.version => output::version("gateway"),
        Some(GatewayCommand::Serve { config }) => {
            zot_process::serve(ServerProgram::Gateway, &config, run)
        }
        Some(GatewayCommand::Verify(arguments)) => {
            let check = async |config: &_, answering: &_| {
                ConfigFindings::from(crate::check(config))
                    .and(crate::check_logins(config, answering).await.into())
                    .and(crate::check_nodes(config, arguments.offline).await)
            };
            zot_process::verify(&arguments, ServerProgram::Gateway, check)
        }
        Some(GatewayCommand::Ready { config }) => {
            zot_process::ready(&config, async |config| crate::ready(&config.http).await)
        }
        Some(GatewayCommand::Reference(command)) => command.run(GatewayArguments::command()),
        None => output::help(&mut GatewayArguments::command()),
    }
}

async fn run(process: &ServerProcess) -> anyhow::Result<()> {
    let served = serve(process).await;
    // Background tasks that are merely dropped would log errors.
    let unfinished = process.end_tasks().await;
    let drained = served?;
    tracing::info!(cut = drained.cut, ?unfinished, "stopped");
    Ok(())
}

async fn serve(process: &ServerProcess) -> anyhow::Result<DrainResult> {
    let cluster = process.config.cluster.as_ref();
    let cluster = cluster.context(
        "find `cluster` in the configuration: a gateway needs its `nodes` and `hashKey`",
    )?;
    let front = GatewayServer::listen(process).await?;
    let served = crate::served_cluster(process, crate::cluster(process, cluster, None)?)?;
    let opened = process.unless_signalled(front.open(process, served)).await;
    if opened.transpose()?.is_some() {
        process.signal().await;
    }
    front.drain().await
}
