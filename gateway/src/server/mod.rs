//! The server loop: accepts connections up to a limit, serves HTTP/1.1 and HTTP/2 over TCP or TLS,
//! and drains at the end.

mod activity;
mod connection;
mod eviction;
mod exchange;
mod options;
mod plain_io;
mod slots;
mod watched_io;
mod watched_request_body;

use std::{io, net::SocketAddr, os::fd::AsFd as _, sync::Arc, time::Duration};

use tokio::{
    net::{TcpListener, TcpStream},
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout, timeout_at},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use zot_runtime::{listening, tls::TlsSource};

use crate::http::{Gateway, HealthStage};

use self::{connection::ConnectionHandler, eviction::OpenConnections};

pub use self::options::ServerOptions;

/// The pause before the next attempt to accept if the system is out of file descriptors or memory.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The pause between rounds of eviction.
const EVICTION_PAUSE: Duration = Duration::from_millis(50);
/// The most connections with send queues as long as the kernel likes.
const UNLIMITED_QUEUES_MAX: usize = 128;

/// A server that listens. Clients that connect before [`HttpServer::serve`] wait.
pub struct HttpServer {
    listener: TcpListener,
    address: SocketAddr,
    connections: Arc<ConnectionHandler>,
    /// A permit for each open connection, with or without a slot.
    sockets: Arc<Semaphore>,
    connections_max: usize,
    open: Arc<OpenConnections>,
    next_eviction: Instant,
    drain_timeout: Duration,
}

/// The server cannot listen.
#[derive(Debug, thiserror::Error)]
#[error("listen on {address}")]
pub struct ListenError {
    /// The configured address.
    address: String,
    /// The error of the system.
    #[source]
    source: io::Error,
}

/// The result of draining.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DrainResult {
    /// The number of connections that were cut, because their requests did not end within the drain
    /// timeout.
    pub cut: usize,
}

impl HttpServer {
    /// Listens on `address`, which is `host:port`. If the port is 0, the system chooses one. With
    /// `tls`, every connection is encrypted.
    pub async fn bind(
        address: &str,
        tls: Option<Arc<TlsSource>>,
        gateway: Arc<Gateway>,
        options: &ServerOptions,
    ) -> Result<Self, ListenError> {
        let failed = |source| ListenError { address: address.to_owned(), source };
        let listener = listening::bind(address)
            .await
            .and_then(|socket| socket.listen(listening::BACKLOG))
            .map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        let sockets = options.connections_max.saturating_add(options.extra_connections_max);
        Ok(Self {
            listener,
            address,
            connections: Arc::new(ConnectionHandler::new(gateway, tls, options)),
            sockets: Arc::new(Semaphore::new(sockets.min(Semaphore::MAX_PERMITS))),
            connections_max: options.connections_max,
            open: Arc::default(),
            next_eviction: Instant::now(),
            drain_timeout: options.drain_timeout,
        })
    }

    /// The address on which the server listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Serves until `stop` is cancelled. Then requests in progress may finish within the drain
    /// timeout; the rest is cut.
    pub async fn serve(mut self, stop: CancellationToken) -> DrainResult {
        let (tasks, mut number) = (TaskTracker::new(), 0);
        while let Some(Some((stream, peer, socket))) = stop.run_until_cancelled(self.accept()).await
        {
            let connections = Arc::clone(&self.connections);
            if self.open.count() >= UNLIMITED_QUEUES_MAX {
                zot_os::current().limit_unsent_bytes(stream.as_fd());
            }
            let (activity, tracked) = (connections.begin(peer), tasks.token());
            self.open.spawn(number, Arc::clone(&activity), async move {
                connections.serve(stream, peer, activity).await;
                drop((socket, tracked));
            });
            number += 1;
        }
        self.connections.health().enter(HealthStage::Draining);
        drop(self.listener);
        drain(&self.connections, &tasks, self.drain_timeout).await
    }

    /// Accepts the next connection, and meanwhile evicts connections if there are more than slots.
    /// Returns `None` only if the server is gone.
    async fn accept(&mut self) -> Option<(TcpStream, SocketAddr, OwnedSemaphorePermit)> {
        while self.open.count() > self.connections_max {
            if Instant::now() >= self.next_eviction {
                self.open.make_room(self.connections_max, self.sockets.available_permits() == 0);
                self.next_eviction = Instant::now() + EVICTION_PAUSE;
            }
            if let Ok(accepted) = timeout_at(self.next_eviction, self.next()).await {
                return accepted;
            }
        }
        self.next().await
    }

    async fn next(&self) -> Option<(TcpStream, SocketAddr, OwnedSemaphorePermit)> {
        let socket = Arc::clone(&self.sockets).acquire_owned().await.ok()?;
        loop {
            match self.listener.accept().await {
                Ok((stream, mut peer)) => {
                    // A socket for both families shows IPv4 addresses in the form of IPv6, which
                    // logs and rules would not recognise.
                    peer.set_ip(peer.ip().to_canonical());
                    return Some((stream, peer, socket));
                }
                Err(error) if is_of_one_connection(&error) => {}
                Err(error) => {
                    tracing::warn!(%error, "could not accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }
}

fn is_of_one_connection(error: &io::Error) -> bool {
    use io::ErrorKind as Kind;
    matches!(
        error.kind(),
        Kind::ConnectionAborted
            | Kind::ConnectionReset
            | Kind::ConnectionRefused
            | Kind::Interrupted
    )
}

async fn drain(
    connections: &ConnectionHandler,
    tasks: &TaskTracker,
    time: Duration,
) -> DrainResult {
    tasks.close();
    connections.drain();
    if timeout(time, tasks.wait()).await.is_ok() {
        return DrainResult { cut: 0 };
    }
    let cut = tasks.len();
    tracing::warn!(
        connections = cut,
        "closed connections whose requests did not finish within `http.limits.drainTimeout`"
    );
    connections.cut();
    DrainResult { cut }
}

impl std::fmt::Debug for HttpServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HttpServer").field("address", &self.address).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
