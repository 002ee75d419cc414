//! Accepts connections on the internal plane.

use std::{future, net::SocketAddr, sync::Arc, time::Duration};

use futures::{Stream, StreamExt as _, stream};
use tokio::{
    net::{TcpListener, TcpStream},
    time::{sleep, timeout},
};
use zot_runtime::{telemetry::chain, tls::TlsSource};

use super::connection::PlaneConnection;

/// The most TLS handshakes at a time. More callers wait.
const HANDSHAKES_MAX: usize = 256;
/// How long a handshake may take.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(5);
/// The pause after the system could not accept a connection, usually because too many files are
/// open.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Returns the accepted connections. With TLS, callers must have a certificate of the configured
/// CA.
pub(crate) fn incoming(
    listener: Arc<TcpListener>,
    tls: Option<Arc<TlsSource>>,
) -> impl Stream<Item = std::io::Result<PlaneConnection>> {
    let sockets =
        stream::unfold(listener, async |listener| Some((accepted(&listener).await, listener)));
    let secured = sockets
        .map(move |(socket, peer)| secured(socket, peer, tls.clone()))
        .buffer_unordered(HANDSHAKES_MAX);
    secured.filter_map(future::ready).map(Ok)
}

async fn accepted(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            Err(error) => {
                tracing::warn!(%error, "could not accept a connection to the internal plane")
            }
        }
        sleep(ACCEPT_PAUSE).await;
    }
}

/// Returns the connection, unless the handshake fails.
async fn secured(
    socket: TcpStream,
    peer: SocketAddr,
    tls: Option<Arc<TlsSource>>,
) -> Option<PlaneConnection> {
    // Without this option the connection is only slower.
    let _ = socket.set_nodelay(true);
    let Some(tls) = tls else {
        return Some(PlaneConnection::plain(socket).made_by(Some(peer)));
    };
    match timeout(HANDSHAKE_WITHIN, tls.acceptor().accept(socket)).await {
        Ok(Ok(connection)) => return Some(PlaneConnection::new(connection).made_by(Some(peer))),
        Ok(Err(error)) => {
            tracing::warn!(%peer, error = %chain(&error), "refused a connection to the internal plane")
        }
        Err(_) => {
            tracing::warn!(%peer, "a handshake on the internal plane timed out")
        }
    }
    None
}
