//! Lets commands read the registry of the running process as gateways of a cluster do: over the
//! internal plane, whose connections lead through the socket.

use std::{io, path::PathBuf, sync::Arc, time::Duration};

use futures::stream;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::UnixStream,
    sync::mpsc,
};
use zot_admin::{AdminEvent, AdminOperation};
use zot_config::Config;
use zot_contract::Registry;
use zot_macros::boxed;
use zot_rpc::{
    NodeDialer, PlaneConnection, PlaneNetwork, PlaneServices, RemoteRegistry, serve_connections,
};
use zot_runtime::{tasks::BackgroundTasks, telemetry::chain};

use super::{
    ControlError, client, here, socket,
    wire::{self, LINE_BYTES_MAX, SocketResponse},
};

/// The name of the process in the errors of its connections. Nothing looks it up.
const ADDRESS: &str = "registry:1";

/// The most connections that wait to be served.
const WAITING_MAX: usize = 16;

/// Serves the registry of this process to commands.
#[derive(Debug, Clone)]
pub(super) struct RegistryConnections(mpsc::Sender<PlaneConnection>);

impl RegistryConnections {
    /// Serves connections among `tasks`, until the process stops.
    pub(super) fn serve(registry: Arc<dyn Registry>, tasks: &BackgroundTasks) -> Self {
        let (sender, receiver) = mpsc::channel(WAITING_MAX);
        let connections = stream::unfold(receiver, async |mut receiver| {
            let connection: PlaneConnection = receiver.recv().await?;
            Some((Ok(connection), receiver))
        });
        let services = PlaneServices { registry, cluster: None };
        let stop = tasks.stop();
        tasks.spawn("serve-commands", async move {
            let served = serve_connections(connections, services, || Duration::ZERO, stop).await;
            if let Err(error) = served {
                tracing::warn!(error = %chain(&error), "`zot rules` will work only while this process is stopped");
            }
        });
        Self(sender)
    }

    /// Serves the registry over a connection that a command has made.
    pub(super) async fn take(&self, mut stream: UnixStream) -> io::Result<()> {
        let done = wire::line(&SocketResponse::Done).map_err(io::Error::other)?;
        stream.write_all(&done).await?;
        self.0
            .send(PlaneConnection::new(stream))
            .await
            .map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

/// The socket of a running process.
#[derive(Debug)]
struct ControlNetwork {
    directory: PathBuf,
}

#[boxed]
impl PlaneNetwork for ControlNetwork {
    async fn connect(&self, _: &str) -> io::Result<PlaneConnection> {
        let stream = socket::connect(&self.directory).await?;
        let mut stream = stream.ok_or(io::ErrorKind::ConnectionRefused)?;
        let request = wire::call(&AdminOperation::OpenRegistry).map_err(io::Error::other)?;
        stream.write_all(&request).await?;
        // One byte at a time: what follows the line belongs to the plane.
        let mut line = Vec::new();
        while line.last() != Some(&b'\n') && line.len() < LINE_BYTES_MAX {
            line.push(stream.read_u8().await?);
        }
        match serde_json::from_slice(&line)? {
            SocketResponse::Failed(reason) => Err(io::Error::other(reason)),
            SocketResponse::Done | SocketResponse::Working | SocketResponse::Answer(_) => {
                Ok(PlaneConnection::new(stream))
            }
        }
    }
}

/// Lets `work` use the registry of a configuration: that of the process that runs with it on this
/// host, or the stores themselves if there is none. `take` gets the progress of opening them.
///
/// # Errors
/// The registry cannot be reached, or its stores cannot be opened.
pub async fn with_registry<T>(
    config: &Config,
    take: &mut (dyn FnMut(AdminEvent) + Send),
    work: impl AsyncFnOnce(Arc<dyn Registry>) -> T,
) -> Result<T, ControlError> {
    let Some((directory, _)) = client::connect(config).await? else {
        return here::with_registry(config, take, work).await;
    };
    let dialer = NodeDialer::over(Arc::new(ControlNetwork { directory }));
    let registry = RemoteRegistry::dial(&dialer, ADDRESS)
        .map_err(|error| ControlError::Failed(error.into()))?;
    Ok(work(Arc::new(registry)).await)
}
