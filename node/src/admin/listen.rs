//! Executes the requests that arrive on the control socket.

use std::{io, path::Path, sync::Arc, time::Duration};

use futures::StreamExt as _;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, BufReader},
    net::{UnixStream, unix::OwnedWriteHalf},
    sync::Semaphore,
};
use zot_admin::{AdminExecutor as _, AdminOperation};
use zot_config::Config;
use zot_runtime::{tasks::BackgroundTasks, telemetry::chain};

use super::{
    NodeAdministration,
    registry::RegistryConnections,
    socket::{self, ControlSocket},
    wire::{self, SocketResponse},
};

/// The most requests in progress. Further callers wait.
const REQUESTS_MAX: usize = 16;

/// The pause after a connection could not be accepted, mostly because the process has too many open
/// files.
const ACCEPT_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Listens for commands among `tasks`, if other processes cannot open the stores themselves.
pub(crate) fn start(executor: NodeAdministration, config: &Config, tasks: &BackgroundTasks) {
    let Some(directory) = socket::directory(config) else { return };
    match ControlSocket::listen(&directory) {
        Ok(socket) => {
            let stop = tasks.stop();
            let connections = tasks.clone();
            let registry = RegistryConnections::serve(executor.node.registry_for_others(), tasks);
            let taking = take_commands(socket, executor, registry, connections);
            tasks.spawn("take-commands", async move {
                stop.run_until_cancelled(taking).await;
            });
        }
        Err(error) => refuse(&directory, &error),
    }
}

fn refuse(directory: &Path, error: &io::Error) {
    tracing::warn!(
        directory = %directory.display(), error = %chain(error),
        "could not listen for commands: `zot gc`, `zot tags` and others will work only while this process is stopped"
    );
}

async fn take_commands(
    socket: ControlSocket,
    executor: NodeAdministration,
    registry: RegistryConnections,
    tasks: BackgroundTasks,
) {
    let requests = Arc::new(Semaphore::new(REQUESTS_MAX));
    while let Ok(permit) = Arc::clone(&requests).acquire_owned().await {
        match socket.accept().await {
            Ok(stream) => {
                let executor = executor.clone();
                let registry = registry.clone();
                let stop = tasks.stop();
                tasks.spawn("command", async move {
                    let _permit = permit;
                    if let Some(Err(error)) =
                        stop.run_until_cancelled(serve(stream, &executor, &registry)).await
                    {
                        tracing::debug!(error = %chain(&error), "a command ended early");
                    }
                });
            }
            Err(error) => {
                tracing::warn!(error = %chain(&error), "could not accept a command, next try in {ACCEPT_AGAIN_AFTER:?}");
                tokio::time::sleep(ACCEPT_AGAIN_AFTER).await;
            }
        }
    }
}

/// Executes the request of one caller, unless the caller ends first.
async fn serve(
    stream: UnixStream,
    executor: &NodeAdministration,
    registry: &RegistryConnections,
) -> io::Result<()> {
    let (reader, mut writer) = stream.into_split();
    let mut reader = BufReader::new(reader);
    let Some(line) = wire::receive_line(&mut reader).await? else { return Ok(()) };
    let request = match wire::read_call(&line) {
        Ok(request) => request,
        Err(reason) => return reply(&mut writer, &SocketResponse::Failed(reason)).await,
    };
    if request == AdminOperation::OpenRegistry {
        let stream = reader.into_inner().reunite(writer).map_err(io::Error::other)?;
        return registry.take(stream).await;
    }
    tracing::info!(?request, "received a command");
    let mut messages = executor.execute(request.into());
    let working = async {
        while let Some(message) = messages.next().await {
            reply(&mut writer, &message.into()).await?;
        }
        Ok(())
    };
    tokio::select! {
        done = working => done,
        _ = gone(&mut reader) => Ok(()),
    }
}

async fn reply(writer: &mut OwnedWriteHalf, reply: &SocketResponse) -> io::Result<()> {
    wire::send(writer, &wire::line(reply).map_err(io::Error::other)?).await
}

/// Waits until the caller has ended.
async fn gone(reader: &mut (impl AsyncRead + Unpin)) {
    let mut more = [0; 64];
    while reader.read(&mut more).await.is_ok_and(|bytes| bytes > 0) {}
}
