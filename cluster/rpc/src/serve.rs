//! Serves a node's internal plane.

use std::{io, sync::Arc, time::Duration};

use futures::{Stream, StreamExt as _, future, stream::BoxStream};
use tokio::{net::TcpListener, sync::mpsc, time::sleep};
use tokio_util::sync::CancellationToken;
use tower::util::MapRequest;
use zot_macros::boxed;
use zot_runtime::tls::TlsSource;

use crate::{
    PlaneConnection, lanes, legacy_paths,
    server::{self, PlaneServices},
    transport,
};

/// The most lanes that wait to be served. Starting one takes little time.
const LANES_WAITING_MAX: usize = 64;

/// Serving ended by itself.
#[derive(Debug, thiserror::Error)]
#[error("serve the internal plane")]
pub struct ServeError(#[source] tonic::transport::Error);

/// How serving ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServeOutcome {
    /// Every call got a response.
    Drained,
    /// Some calls were cut off when their time was over.
    CutOff,
}

/// Serves until `stop` is cancelled. Calls and transfers in progress may then finish for as long as
/// `drain_within` says. Callers learn that they must make new calls elsewhere, or over a new
/// connection.
pub async fn serve(
    listener: impl Into<Arc<TcpListener>>,
    tls: Option<Arc<TlsSource>>,
    services: PlaneServices,
    drain_within: impl FnOnce() -> Duration + Send,
    stop: CancellationToken,
) -> Result<ServeOutcome, ServeError> {
    serve_connections(transport::incoming(listener.into(), tls), services, drain_within, stop).await
}

/// Serves connections that the caller provides: those of a [`PlaneNetwork`](crate::PlaneNetwork).
pub async fn serve_connections(
    incoming: impl Stream<Item = io::Result<PlaneConnection>> + Send,
    services: PlaneServices,
    drain_within: impl FnOnce() -> Duration + Send,
    stop: CancellationToken,
) -> Result<ServeOutcome, ServeError> {
    serve_boxed(incoming.boxed(), services, Box::new(drain_within), stop).await
}

#[boxed]
async fn serve_boxed(
    incoming: BoxStream<'_, io::Result<PlaneConnection>>,
    services: PlaneServices,
    drain_within: Box<dyn FnOnce() -> Duration + Send + '_>,
    stop: CancellationToken,
) -> Result<ServeOutcome, ServeError> {
    let (lanes, carried) = mpsc::channel(LANES_WAITING_MAX);
    let carrying = lanes::serve_all(carried, Arc::clone(&services.registry), stop.clone());
    let incoming = transport::sorted(incoming, lanes);
    let routes =
        MapRequest::new(server::routes(services, &stop).prepare(), legacy_paths::to_current);
    let answering =
        transport::server().serve_with_incoming_shutdown(routes, incoming, stop.cancelled());
    let overdue = async {
        stop.cancelled().await;
        sleep(drain_within()).await;
    };
    tokio::select! {
        (answered, ()) = future::join(answering, carrying) => answered.map(|()| ServeOutcome::Drained).map_err(ServeError),
        () = overdue => Ok(ServeOutcome::CutOff),
    }
}
